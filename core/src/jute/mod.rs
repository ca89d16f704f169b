//! Jute, ZooKeeper's record encoding, which is big-endian and length-prefixed. Decoding is bounds-checked and never
//! panics (docs/protocol/client.md 1.1).

use alloc::borrow::Cow;
use alloc::string::String;
use alloc::vec::Vec;

use crate::error::DecodeError;

/// A decoded string. It is borrowed if it is valid UTF-8; otherwise it is a copy with U+FFFD in place of the invalid
/// bytes.
pub type JStr<'a> = Cow<'a, str>;

pub(crate) const ENDS_EARLY: &str = "record ends early";

#[cold]
fn replace_invalid(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Reads fields in order from one record.
#[derive(Clone, Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
    /// The length of the whole record.
    len: usize,
}

// A call costs more than reading a field, and passing a `Result` through memory stalls the caller, so the methods for
// single fields are always inlined.
impl<'a> Reader<'a> {
    /// Creates a reader at the start of `buf`.
    #[must_use]
    pub const fn new(buf: &'a [u8]) -> Self {
        Self { rest: buf, len: buf.len() }
    }
    /// Returns the number of bytes read so far.
    #[must_use]
    pub const fn position(&self) -> usize {
        self.len - self.rest.len()
    }
    /// Returns the number of unread bytes.
    #[must_use]
    pub const fn remaining(&self) -> usize {
        self.rest.len()
    }
    /// Returns the unread bytes without consuming them.
    #[must_use]
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }
    /// Creates a decoding error at the current position.
    #[must_use]
    pub const fn error(&self, what: &'static str) -> DecodeError {
        DecodeError { offset: self.position(), what }
    }
    /// Reads the next `n` bytes.
    #[inline(always)]
    pub fn take(&mut self, n: usize) -> Result<&'a [u8], DecodeError> {
        let Some((bytes, rest)) = self.rest.split_at_checked(n) else { return Err(self.error(ENDS_EARLY)) };
        self.rest = rest;
        Ok(bytes)
    }
    #[inline(always)]
    fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let Some((bytes, rest)) = self.rest.split_first_chunk() else { return Err(self.error(ENDS_EARLY)) };
        self.rest = rest;
        Ok(*bytes)
    }
    /// Reads a 32-bit int.
    #[inline(always)]
    pub fn i32(&mut self) -> Result<i32, DecodeError> {
        self.array().map(i32::from_be_bytes)
    }
    /// Reads a 64-bit long.
    #[inline(always)]
    pub fn i64(&mut self) -> Result<i64, DecodeError> {
        self.array().map(i64::from_be_bytes)
    }
    /// Reads a boolean. Any non-zero byte is true.
    #[inline(always)]
    pub fn bool(&mut self) -> Result<bool, DecodeError> {
        self.array().map(|[byte]| byte != 0)
    }
    /// Reads a buffer. Returns `None` for a null buffer (length -1).
    #[inline(always)]
    pub fn buffer(&mut self) -> Result<Option<&'a [u8]>, DecodeError> {
        let len = self.i32()?;
        match usize::try_from(len) {
            Ok(n) => self.take(n).map(Some),
            Err(_) if len == -1 => Ok(None),
            Err(_) => Err(self.error("negative length")),
        }
    }
    /// Reads a string. Returns `None` for a null string (length -1).
    #[inline(always)]
    pub fn string(&mut self) -> Result<Option<JStr<'a>>, DecodeError> {
        let Some(bytes) = self.buffer()? else { return Ok(None) };
        // Lossy conversion is slower than validation, and most strings are valid UTF-8.
        Ok(Some(match core::str::from_utf8(bytes) {
            Ok(text) => Cow::Borrowed(text),
            Err(_) => Cow::Owned(replace_invalid(bytes)),
        }))
    }
    /// Reads the element count of a vector. Returns `None` for -1 (null) and 0 for any other negative count. The count
    /// is untrusted, so do not size an allocation by it.
    pub fn count(&mut self) -> Result<Option<usize>, DecodeError> {
        let n = self.i32()?;
        if n == -1 {
            return Ok(None);
        }
        Ok(Some(usize::try_from(n).unwrap_or(0)))
    }
    /// Reads a vector of strings. Null elements become empty strings.
    pub fn strings(&mut self) -> Result<Option<Vec<JStr<'a>>>, DecodeError> {
        let Some(n) = self.count()? else { return Ok(None) };
        let mut out = Vec::with_capacity(n.min(self.remaining() / 4));
        for _ in 0..n {
            out.push(self.string()?.unwrap_or_default());
        }
        Ok(Some(out))
    }
}

/// Appends fields to a buffer.
pub trait Put {
    /// Appends a 32-bit int.
    fn put_i32(&mut self, v: i32);
    /// Appends a 64-bit long.
    fn put_i64(&mut self, v: i64);
    /// Appends a boolean.
    fn put_bool(&mut self, v: bool);
    /// Appends a buffer. `None` is encoded as length -1.
    fn put_buffer(&mut self, v: Option<&[u8]>);
    /// Appends a string.
    fn put_string(&mut self, v: &str);
    /// Appends a length or the element count of a vector.
    fn put_len(&mut self, n: usize);
}

impl Put for Vec<u8> {
    #[inline]
    fn put_i32(&mut self, v: i32) {
        self.extend_from_slice(&v.to_be_bytes());
    }
    #[inline]
    fn put_i64(&mut self, v: i64) {
        self.extend_from_slice(&v.to_be_bytes());
    }
    #[inline]
    fn put_bool(&mut self, v: bool) {
        self.push(u8::from(v));
    }
    #[inline]
    fn put_buffer(&mut self, v: Option<&[u8]>) {
        match v {
            None => self.put_i32(-1),
            Some(bytes) => {
                self.put_len(bytes.len());
                self.extend_from_slice(bytes);
            }
        }
    }
    #[inline]
    fn put_string(&mut self, v: &str) {
        self.put_buffer(Some(v.as_bytes()));
    }
    #[inline]
    fn put_len(&mut self, n: usize) {
        self.put_i32(i32::try_from(n).expect("a record element is shorter than 2 GiB"));
    }
}

/// Appends fields that are `N` bytes long in total. Unlike a call of [`Put`] for each, this checks the capacity once.
#[inline(always)]
pub(crate) fn put_fixed<const N: usize>(out: &mut Vec<u8>, fill: impl FnOnce(&mut Fixed<N>)) {
    let mut fields = Fixed { bytes: [0; N], len: 0 };
    fill(&mut fields);
    assert!(fields.len == N, "the fields must have the stated length");
    out.extend_from_slice(&fields.bytes);
}

/// The fields that [`put_fixed`] appends.
pub(crate) struct Fixed<const N: usize> {
    bytes: [u8; N],
    len: usize,
}

impl<const N: usize> Fixed<N> {
    #[inline(always)]
    pub(crate) fn put_i32(&mut self, v: i32) {
        self.bytes[self.len..][..4].copy_from_slice(&v.to_be_bytes());
        self.len += 4;
    }
    #[inline(always)]
    pub(crate) fn put_i64(&mut self, v: i64) {
        self.bytes[self.len..][..8].copy_from_slice(&v.to_be_bytes());
        self.len += 8;
    }
}

/// Appends a length-prefixed frame whose content `fill` appends.
pub fn frame(out: &mut Vec<u8>, fill: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.put_i32(0);
    fill(out);
    let len = i32::try_from(out.len() - start - 4).expect("a frame is shorter than 2 GiB");
    out[start..start + 4].copy_from_slice(&len.to_be_bytes());
}
