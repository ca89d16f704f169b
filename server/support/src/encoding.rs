//! Decodes hand-written files as text, in whichever encoding an editor or shell saved them.

/// The detected encoding of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Encoding {
    /// UTF-8, which includes ASCII.
    #[default]
    Utf8,
    /// Latin-1, the fallback for invalid UTF-8. Each byte is one character, as in Java.
    Latin1,
    /// UTF-16, which Windows calls "Unicode" and which `>` writes in older versions of PowerShell.
    Utf16,
}

/// The decoded text of a file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Text {
    /// The text, without a byte order mark.
    pub text: String,
    /// The detected encoding.
    pub encoding: Encoding,
    /// Whether the file began with a byte order mark.
    pub mark: bool,
}

/// Detects the encoding of a file's bytes and decodes them.
#[must_use]
pub fn decode(bytes: &[u8]) -> Text {
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16, mark| {
        let units = bytes.chunks(2).map(|pair| unit([pair[0], pair.get(1).copied().unwrap_or(0)]));
        let text = char::decode_utf16(units).map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER)).collect();
        Text { text, encoding: Encoding::Utf16, mark }
    };
    match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes, true),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes, true),
        [first, 0, ..] if *first != 0 && looks_like_utf16(bytes, 1) => utf16(bytes, u16::from_le_bytes, false),
        [0, second, ..] if *second != 0 && looks_like_utf16(bytes, 0) => utf16(bytes, u16::from_be_bytes, false),
        _ => {
            let (rest, mark) = match bytes.strip_prefix(b"\xef\xbb\xbf") {
                Some(rest) => (rest, true),
                None => (bytes, false),
            };
            match std::str::from_utf8(rest) {
                Ok(text) => Text { text: text.to_owned(), encoding: Encoding::Utf8, mark },
                Err(_) => Text { text: latin1(rest), encoding: Encoding::Latin1, mark },
            }
        }
    }
}

/// Converts UTF-16 to UTF-8 and removes a byte order mark. Any other content is returned unchanged.
#[must_use]
pub fn as_utf8(bytes: Vec<u8>) -> Vec<u8> {
    // Avoid decoding recordings, which are large and binary.
    if !matches!(bytes[..], [0xff | 0xfe | 0xef, ..] | [_, 0, ..] | [0, ..]) {
        return bytes;
    }
    let Text { text, encoding, mark } = decode(&bytes);
    if mark || encoding == Encoding::Utf16 { text.into_bytes() } else { bytes }
}

/// Decodes Latin-1, in which each byte is one character.
#[must_use]
pub fn latin1(bytes: &[u8]) -> String {
    bytes.iter().map(|&b| char::from(b)).collect()
}

/// Detects UTF-16 without a byte order mark: at least 90% of the first 64 code units must have a single zero byte, at
/// offset `zero_at`.
fn looks_like_utf16(bytes: &[u8], zero_at: usize) -> bool {
    let units = bytes.as_chunks::<2>().0.iter().take(64);
    let count = units.len();
    let ascii = units.filter(|pair| pair[zero_at] == 0 && pair[1 - zero_at] != 0).count();
    ascii * 10 >= count * 9
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> (String, Encoding, bool) {
        let Text { text, encoding, mark } = decode(bytes);
        (text, encoding, mark)
    }

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn encodings() {
        let text = "dataDir=/dätä\r\n";
        let same = |encoding, mark| (text.to_owned(), encoding, mark);
        assert_eq!(read(text.as_bytes()), same(Encoding::Utf8, false));
        assert_eq!(read(format!("\u{feff}{text}").as_bytes()), same(Encoding::Utf8, true));
        assert_eq!(read(b"dataDir=/d\xe4t\xe4\r\n"), same(Encoding::Latin1, false));
        for bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            assert_eq!(read(&utf16(&format!("\u{feff}{text}"), bytes)), same(Encoding::Utf16, true));
            assert_eq!(read(&utf16(text, bytes)), same(Encoding::Utf16, false));
        }
    }

    #[test]
    fn as_utf8_converts_utf16_and_strips_bom() {
        assert_eq!(as_utf8("\u{feff}{}".as_bytes().to_vec()), b"{}");
        assert_eq!(as_utf8(utf16("{}\n", u16::to_le_bytes)), b"{}\n");
        assert_eq!(as_utf8(b"{\xe4}".to_vec()), b"{\xe4}");
    }

    #[test]
    fn decodes_unusual_input() {
        assert_eq!(read(b""), (String::new(), Encoding::Utf8, false));
        assert_eq!(read(b"1\n"), ("1\n".to_owned(), Encoding::Utf8, false));
        assert_eq!(read(b"\xff\xfe1").0, "1");
        assert_eq!(read(b"1\0").0, "1");
        // The zero bytes of a lost disk block must not be taken for UTF-16.
        assert_eq!(read(&[0; 4]).0, "\0\0\0\0");
        let any = |bytes: Vec<u8>| decode(&bytes).text.len() <= 3 * bytes.len() + 3;
        quickcheck::quickcheck(any as fn(Vec<u8>) -> bool);
    }
}
