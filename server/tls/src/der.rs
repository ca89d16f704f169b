//! The ASN.1 encoding of keys and key stores. Bouncy Castle writes BER, with indefinite lengths and strings in chunks.

use x509_parser::der_parser::Oid;

/// The ASN.1 tag of an INTEGER. The other tags in use follow.
pub(super) const INTEGER: u8 = 0x02;
pub(super) const BITS: u8 = 0x03;
pub(super) const OCTETS: u8 = 0x04;
pub(super) const NULL: u8 = 0x05;
pub(super) const OID: u8 = 0x06;
pub(super) const SEQUENCE: u8 = 0x30;
pub(super) const SET: u8 = 0x31;
/// The tag `[0]`, which wraps another value.
pub(super) const CONTEXT_0: u8 = 0xa0;
pub(super) const CONTEXT_1: u8 = 0xa1;
/// The tag bit that marks the content as a series of values.
const CONSTRUCTED: u8 = 0x20;
/// The length byte of an indefinite-length value, which ends with two zero bytes.
const INDEFINITE: u8 = 0x80;
/// The maximum nesting depth of indefinite-length values and string chunks.
const DEPTH_MAX: usize = 32;

/// One BER value.
#[derive(Clone, Copy)]
pub(super) struct Value<'a> {
    pub(super) tag: u8,
    pub(super) content: &'a [u8],
    /// The whole value, with its tag and length.
    pub(super) encoded: &'a [u8],
}

impl<'a> Value<'a> {
    /// Reads the value at the start of `bytes`.
    pub(super) fn read(bytes: &'a [u8]) -> Option<Self> {
        Self::read_at_depth(bytes, 0)
    }

    fn read_at_depth(bytes: &'a [u8], depth: usize) -> Option<Self> {
        let &[tag, length, ..] = bytes else { return None };
        if length != INDEFINITE {
            let (content, rest) = take(tag, bytes)?;
            return Some(Self { tag, content, encoded: &bytes[..bytes.len() - rest.len()] });
        }
        if tag & CONSTRUCTED == 0 || depth == DEPTH_MAX {
            return None;
        }
        let mut end = 2;
        while !bytes[end..].starts_with(&[0, 0]) {
            end += Self::read_at_depth(&bytes[end..], depth + 1)?.encoded.len();
        }
        Some(Self { tag, content: &bytes[2..end], encoded: &bytes[..end + 2] })
    }

    /// Returns the values inside a constructed value.
    pub(super) fn children(&self) -> Option<Vec<Self>> {
        let (mut children, mut rest) = (Vec::new(), (self.tag & CONSTRUCTED != 0).then_some(self.content)?);
        while !rest.is_empty() {
            let child = Self::read(rest)?;
            rest = &rest[child.encoded.len()..];
            children.push(child);
        }
        Some(children)
    }

    /// Returns the children of a constructed value if there are exactly `N`.
    pub(super) fn fields<const N: usize>(&self) -> Option<[Self; N]> {
        self.children()?.try_into().ok()
    }

    /// Returns the bytes of a string, with its chunks joined.
    pub(super) fn octets(&self) -> Option<Vec<u8>> {
        self.octets_at_depth(0)
    }

    fn octets_at_depth(&self, depth: usize) -> Option<Vec<u8>> {
        if self.tag & CONSTRUCTED == 0 {
            return Some(self.content.to_vec());
        }
        let chunks = self.children().filter(|_| depth < DEPTH_MAX)?;
        Some(chunks.iter().map(|chunk| chunk.octets_at_depth(depth + 1)).collect::<Option<Vec<_>>>()?.concat())
    }

    /// Returns an object identifier in dotted form.
    pub(super) fn oid(&self) -> Option<String> {
        (self.tag == OID && (1..=64).contains(&self.content.len()))
            .then(|| Oid::new(self.content.into()).to_id_string())
    }

    /// Returns a non-negative integer.
    pub(super) fn number(&self) -> Option<u32> {
        let digits = (self.tag == INTEGER).then_some(self.content)?;
        digits.iter().try_fold(0_u32, |number, digit| number.checked_mul(256)?.checked_add(u32::from(*digit)))
    }
}

/// Encodes a DER value with the given tag, whose content is the concatenation of `parts`.
pub(super) fn value(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let len: usize = parts.iter().map(|part| part.len()).sum();
    let mut out = vec![tag];
    if let Ok(short @ 0..0x80) = u8::try_from(len) {
        out.push(short);
    } else {
        let bytes = len.to_be_bytes();
        let zeros = bytes.iter().take_while(|b| **b == 0).count();
        out.push(0x80 | (bytes.len() - zeros) as u8);
        out.extend_from_slice(&bytes[zeros..]);
    }
    parts.iter().for_each(|part| out.extend_from_slice(part));
    out
}

/// Splits off the first value if it has the given tag. Returns its content and the remaining bytes.
pub(super) fn take(tag: u8, bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (&found, rest) = bytes.split_first()?;
    let (&first, mut rest) = rest.split_first()?;
    let mut len = usize::from(first);
    if first >= 0x80 {
        let (digits, tail) = rest.split_at_checked(usize::from(first & 0x7f))?;
        if digits.len() > 4 {
            return None;
        }
        len = digits.iter().fold(0, |len, digit| len << 8 | usize::from(*digit));
        rest = tail;
    }
    rest.split_at_checked(len).filter(|_| found == tag)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_of_indefinite_length_are_joined() {
        let bytes = [0x24, 0x80, OCTETS, 1, 7, 0x24, 0x80, OCTETS, 2, 0, 0, 0, 0, 0, 0];
        assert_eq!(Value::read(&bytes).unwrap().octets().unwrap(), [7, 0, 0]);
        assert!((0..bytes.len()).all(|len| Value::read(&bytes[..len]).is_none()));
        assert!(Value::read(&[[SEQUENCE, 0x80].repeat(100_000), vec![0; 200_000]].concat()).is_none());
    }

    #[test]
    fn values_round_trip() {
        for len in [0, 1, 127, 128, 255, 256, 70_000] {
            let content = vec![7; len];
            let bytes = [value(OCTETS, &[&content[..len / 2], &content[len / 2..]]), vec![1, 2]].concat();
            assert_eq!(take(OCTETS, &bytes), Some((&content[..], &[1, 2][..])), "{len}");
            assert_eq!(take(SEQUENCE, &bytes), None);
            assert_eq!(take(OCTETS, &bytes[..len]), None);
        }
        assert_eq!(take(OCTETS, &[OCTETS, 0x85, 0, 0, 0, 0, 0]), None);
    }
}
