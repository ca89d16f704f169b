//! Formats X.500 names exactly as Java does, because `x509` ACLs store that text and compare it byte by byte.

use std::fmt::Write as _;

use x509_parser::x509::{AttributeTypeAndValue, RelativeDistinguishedName, X509Name};

use crate::der;

/// The attributes that Java writes by keyword (RFC 2253). It writes all others as an OID with a hexadecimal value.
const KEYWORDS: &[(&str, &str)] = &[
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("2.5.4.9", "STREET"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("0.9.2342.19200300.100.1.1", "UID"),
];
const ESCAPED: &str = ",=+<>#;\"\\";

/// Formats a distinguished name with its most specific component first.
pub(super) fn text(name: &X509Name<'_>) -> String {
    let parts: Vec<_> = name.iter_rdn().map(|part| part.iter().map(attribute).collect::<Vec<_>>().join("+")).collect();
    parts.into_iter().rev().collect::<Vec<_>>().join(",")
}

/// A name in the form in which names are compared: its components in DER, with normalised and sorted attributes.
pub(super) type Canonical = Vec<u8>;

/// Normalises a name as Java does: case, repeated spaces, control characters at either end and the choice between
/// UTF8String and PrintableString do not matter.
pub(super) fn canonical(name: &X509Name<'_>) -> Canonical {
    let normalise = |attribute: &AttributeTypeAndValue<'_>| {
        let tag = u8::try_from(attribute.attr_value().tag().0).unwrap_or(0);
        let value = match str::from_utf8(attribute.as_slice()).ok().filter(|_| matches!(tag, 12 | 19)) {
            Some(text) => {
                let words = quorate_core::config::java_trim(text).split(' ').filter(|word| !word.is_empty());
                der::value(12, &[words.collect::<Vec<_>>().join(" ").to_lowercase().as_bytes()])
            }
            None => der::value(tag, &[attribute.as_slice()]),
        };
        der::value(der::SEQUENCE, &[&der::value(der::OID, &[attribute.attr_type().as_bytes()]), &value])
    };
    let component = |part: &RelativeDistinguishedName<'_>| {
        let mut attributes: Vec<_> = part.iter().map(normalise).collect();
        attributes.sort();
        der::value(der::SET, &[&attributes.concat()])
    };
    name.iter_rdn().flat_map(component).collect()
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let number = attribute.attr_type().to_id_string();
    let keyword = KEYWORDS.iter().find(|(oid, _)| *oid == number).map(|(_, keyword)| *keyword);
    if let (Some(keyword), Some(value)) = (keyword, string(attribute)) {
        return format!("{keyword}={}", escaped(&value));
    }
    let value = attribute.attr_value();
    let tag = u8::try_from(value.tag().0).unwrap_or(0);
    let mut out = format!("{number}=#");
    for byte in der::value(tag, &[value.as_bytes()]) {
        let _ = write!(out, "{byte:02x}");
    }
    out
}

/// Returns the value of an attribute if it has a string type.
pub(super) fn string(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    const BMP: u32 = 30;
    let bytes = attribute.as_slice();
    match attribute.attr_value().tag().0 {
        // UTF8String, PrintableString, TeletexString, IA5String and GeneralString.
        12 | 19 | 20 | 22 | 27 => Some(String::from_utf8_lossy(bytes).into_owned()),
        // Java decodes a BMPString byte by byte, which garbles it. Quorate decodes it as UTF-16.
        BMP => {
            let units = bytes.chunks(2).map(|pair| u16::from_be_bytes([pair[0], pair.get(1).copied().unwrap_or(0)]));
            Some(char::decode_utf16(units).map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER)).collect())
        }
        _ => None,
    }
}

fn escaped(value: &str) -> String {
    let inner = value.trim_matches([' ', '\r']);
    let start = value.len() - value.trim_start_matches([' ', '\r']).len();
    let end = start + inner.len();
    let mut out = String::with_capacity(value.len());
    for (at, c) in value.char_indices() {
        if at < start || at >= end || ESCAPED.contains(c) {
            out.push('\\');
        }
        out.push(c);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::escaped;

    #[test]
    fn leading_and_trailing_spaces_are_escaped() {
        assert_eq!(escaped("  two  spaces  "), "\\ \\ two  spaces\\ \\ ");
        assert_eq!(escaped(" "), "\\ ");
        assert_eq!(escaped("a=#b"), "a\\=\\#b");
        assert_eq!(escaped(""), "");
    }
}
