//! Reduces JSON with comments and trailing commas to plain JSON.

/// Replaces comments and trailing commas with spaces, so that everything else keeps its line and column.
///
/// # Errors
/// Returns the byte offset of a block comment that is never closed.
pub(in crate::scenario) fn blank(text: &str) -> Result<String, usize> {
    let mut bytes = text.as_bytes().to_vec();
    // `comma` is a comma after a value that nothing has followed yet, and `last` is the last significant byte.
    let (mut at, mut comma, mut last) = (0, None, b'[');
    while let Some(&byte) = bytes.get(at) {
        let comment_end = match (byte, bytes.get(at + 1)) {
            (b'/', Some(b'/')) => Some(text[at..].find(['\n', '\r']).map_or(text.len(), |length| at + length)),
            (b'/', Some(b'*')) => Some(at + 4 + text[at + 2..].find("*/").ok_or(at)?),
            _ => None,
        };
        if let Some(end) = comment_end {
            bytes[at..end].iter_mut().filter(|byte| **byte != b'\n').for_each(|byte| *byte = b' ');
            at = end;
            continue;
        }
        if !byte.is_ascii_whitespace() {
            if let (Some(comma), b'}' | b']') = (comma, byte) {
                bytes[comma] = b' ';
            }
            comma = (byte == b',' && !b"[{,:".contains(&last)).then_some(at);
            last = byte;
        }
        at += 1;
        if byte == b'"' {
            while bytes.get(at).is_some_and(|byte| !b"\"\n".contains(byte)) {
                at += if bytes[at] == b'\\' { 2 } else { 1 };
            }
            at += 1;
        }
    }
    // Only whole characters were replaced, so nothing is lost.
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
