//! Parses Java's `.properties` syntax, which `zoo.cfg` uses.
//!
//! Unlike Java, the parser reads valid UTF-8 as UTF-8 (Java assumes Latin-1), accepts UTF-16, and skips and reports a
//! byte order mark (Java makes it part of the first key).

pub(crate) use quorate_core::config::java_trim as trim;
use quorate_support::encoding::{self, Encoding};

use crate::problem::Problem;

/// One `key = value` entry of a file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// The key, unescaped and trimmed.
    pub key: String,
    /// The value, unescaped and trimmed.
    pub value: String,
    /// The text after the separator, with its spaces and escapes.
    pub written: String,
    /// The 1-based line on which the key appears.
    pub line: usize,
    /// The value as Java decodes it, if that differs. Java reads each UTF-8 byte as one character.
    pub(crate) in_java: Option<String>,
}

/// A parsed properties file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Properties {
    /// The entries in file order, including duplicates.
    pub entries: Vec<Entry>,
    /// Whether the file began with a byte order mark.
    pub(crate) byte_order_mark: bool,
    /// The detected encoding of the file.
    pub encoding: Encoding,
    /// Whether the file ends without a line break. Editors add one, so its absence suggests an interrupted copy.
    pub breaks_off: bool,
}

/// Parses the bytes of a file and reports every malformed escape. `file` is the name used in messages.
pub fn parse(file: &str, bytes: &[u8]) -> Result<Properties, Vec<Problem>> {
    let encoding::Text { text, encoding, mark } = encoding::decode(bytes);
    let breaks_off = !text.is_empty() && !text.ends_with(['\n', '\r']);
    let mut out = Properties { entries: Vec::new(), byte_order_mark: mark, encoding, breaks_off };
    let mut problems = Vec::new();
    let mut lines = natural_lines(&text).enumerate();
    while let Some((at, line)) = lines.next() {
        let line = line.trim_start_matches(is_blank);
        if line.is_empty() || line.starts_with(['#', '!']) {
            continue;
        }
        let mut logical = String::from(line);
        let mut last = line;
        while continues(last) {
            logical.pop();
            let Some((_, next)) = lines.next() else { break };
            last = next.trim_start_matches(is_blank);
            logical.push_str(last);
        }
        match split(&logical) {
            Ok((key, value)) => {
                let in_java = if encoding == Encoding::Utf8 && !logical.is_ascii() {
                    split(&encoding::latin1(logical.as_bytes())).ok().map(|(_, value)| value).filter(|v| *v != value)
                } else {
                    None
                };
                let written = split_escaped(&logical).1.to_owned();
                out.entries.push(Entry { key, value, written, line: at + 1, in_java });
            }
            Err(what) => problems.push(Problem::new(what).at(file, at + 1)),
        }
    }
    if problems.is_empty() { Ok(out) } else { Err(problems) }
}

/// Describes the first character that looks like a space but is none to Java, such as a no-break space.
pub(crate) fn wide_space(text: &str) -> Option<String> {
    let found = text.chars().find(|c| *c > ' ' && c.is_whitespace())?;
    Some(format!("the invisible character U+{:04X}, which ZooKeeper does not treat as a space", u32::from(found)))
}

pub(super) fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\u{c}')
}

/// Splits `text` into lines at LF, CR or CR LF.
pub(super) fn natural_lines(text: &str) -> impl Iterator<Item = &str> {
    let mut rest = Some(text);
    std::iter::from_fn(move || {
        let text = rest?;
        let Some(end) = text.find(['\n', '\r']) else {
            rest = None;
            return Some(text);
        };
        let ending = if text[end..].starts_with("\r\n") { 2 } else { 1 };
        rest = Some(&text[end + ending..]);
        Some(&text[..end])
    })
}

/// Whether the line ends with an odd number of backslashes.
pub(super) fn continues(line: &str) -> bool {
    line.bytes().rev().take_while(|&b| b == b'\\').count() % 2 == 1
}

/// Returns the lines of `text` without the entries whose key `is_dropped` selects. Comments and blank lines are kept.
pub fn without_keys(text: &str, is_dropped: impl Fn(&str) -> bool) -> Vec<&str> {
    let (mut is_continuation, mut dropping) = (false, false);
    let keep = |line: &&str| {
        let start = line.trim_start_matches(is_blank);
        if !is_continuation {
            if start.is_empty() || start.starts_with(['#', '!']) {
                return true;
            }
            dropping = is_dropped(split_escaped(start).0);
        }
        is_continuation = continues(line);
        !dropping
    };
    natural_lines(text).filter(keep).collect()
}

pub(super) fn split(line: &str) -> Result<(String, String), String> {
    let (key, value) = split_escaped(line);
    Ok((trim(&unescape(key)?).to_owned(), trim(&unescape(value)?).to_owned()))
}

fn split_escaped(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let mut key_end = line.len();
    for (i, c) in line.char_indices() {
        if escaped {
            escaped = false;
        } else if c == '\\' {
            escaped = true;
        } else if c == '=' || c == ':' || is_blank(c) {
            key_end = i;
            break;
        }
    }
    let (key, rest) = line.split_at(key_end);
    (key, rest.trim_start_matches(is_blank).strip_prefix(['=', ':']).unwrap_or(rest))
}

pub(super) fn unescape(text: &str) -> Result<String, String> {
    if !text.contains('\\') {
        return Ok(text.to_owned());
    }
    let mut out = String::with_capacity(text.len());
    // \u escapes are UTF-16 code units, so consecutive ones are collected to decode surrogate pairs.
    let mut units: Vec<u16> = Vec::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        if c != '\\' {
            flush(&mut units, &mut out);
            out.push(c);
            continue;
        }
        match chars.next() {
            Some('u') => {
                let digits: String = chars.by_ref().take(4).collect();
                let unit = if digits.len() == 4 && digits.bytes().all(|b| b.is_ascii_hexdigit()) {
                    u16::from_str_radix(&digits, 16).ok()
                } else {
                    None
                };
                units.push(
                    unit.ok_or_else(|| format!("malformed \\u escape \"\\u{digits}\": expected four hex digits"))?,
                );
            }
            Some(other) => {
                flush(&mut units, &mut out);
                out.push(match other {
                    't' => '\t',
                    'n' => '\n',
                    'r' => '\r',
                    'f' => '\u{c}',
                    other => other,
                });
            }
            None => {}
        }
    }
    flush(&mut units, &mut out);
    Ok(out)
}

fn flush(units: &mut Vec<u16>, out: &mut String) {
    if !units.is_empty() {
        out.extend(char::decode_utf16(units.drain(..)).map(|r| r.unwrap_or(char::REPLACEMENT_CHARACTER)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<(String, String, usize)> {
        parse("f", text.as_bytes()).unwrap().entries.into_iter().map(|e| (e.key, e.value, e.line)).collect()
    }

    fn one(text: &str) -> (String, String) {
        let mut all = pairs(text);
        assert_eq!(all.len(), 1, "{all:?}");
        let (key, value, _) = all.remove(0);
        (key, value)
    }

    #[test]
    fn separators_comments_and_blanks() {
        let text = "# c\n! c\n\n  a=1\nb : 2\r\nc 3\rd\t=\t4 \ne\nf==x\n g = a=b:c\n";
        let want = [
            ("a", "1", 4),
            ("b", "2", 5),
            ("c", "3", 6),
            ("d", "4", 7),
            ("e", "", 8),
            ("f", "=x", 9),
            ("g", "a=b:c", 10),
        ];
        let got = pairs(text);
        assert_eq!(got.iter().map(|(k, v, l)| (k.as_str(), v.as_str(), *l)).collect::<Vec<_>>(), want);
    }

    #[test]
    fn only_ascii_is_white_space() {
        assert_eq!(one("\u{a0}a\u{3000}=\u{2003}1\u{a0} \u{1}"), ("\u{a0}a\u{3000}".into(), "\u{2003}1\u{a0}".into()));
        // The second byte of this letter is a no-break space in Latin-1.
        assert_eq!(parse("f", "a=voilà".as_bytes()).unwrap().entries[0].in_java.as_deref(), Some("voilÃ\u{a0}"));
    }

    #[test]
    fn continuation_lines() {
        assert_eq!(one("a=1,\\\n   2,\\\r\n 3"), ("a".into(), "1,2,3".into()));
        assert_eq!(one("a=1\\"), ("a".into(), "1".into()));
        // An even number of backslashes ends the line.
        assert_eq!(pairs("a=x\\\\\nb=y").len(), 2);
        // A comment is never continued.
        assert_eq!(one("# a \\\nb=1"), ("b".into(), "1".into()));
        // The next line keeps its number.
        assert_eq!(pairs("a=\\\n1\nb=2")[1].2, 3);
    }

    #[test]
    fn escapes() {
        assert_eq!(one(r"a\=b\ c=\ttab\\x"), ("a=b c".into(), "tab\\x".into()));
        assert_eq!(one(r"a=\u0041\u00e9"), ("a".into(), "Aé".into()));
        assert_eq!(one(r"a=\ud83d\ude00!"), ("a".into(), "😀!".into()));
        assert_eq!(one(r"a=\ud83d"), ("a".into(), "\u{fffd}".into()));
        assert_eq!(one(r"a=C\:\\data"), ("a".into(), r"C:\data".into()));
        let problems = parse("zoo.cfg", b"a=1\nb=\\u12g4\n").unwrap_err();
        assert_eq!(problems[0].to_string(), "zoo.cfg:2: malformed \\u escape \"\\u12g4\": expected four hex digits");
    }

    #[test]
    fn bytes_that_are_not_utf8_are_latin1() {
        let entries = parse("f", b"a=\xe9").unwrap().entries;
        assert_eq!((entries[0].value.as_str(), &entries[0].in_java), ("é", &None));
        let entries = parse("f", "a=é\nb=\\u00e9".as_bytes()).unwrap().entries;
        assert_eq!((entries[0].value.as_str(), entries[0].in_java.as_deref()), ("é", Some("Ã©")));
        assert_eq!((entries[1].value.as_str(), &entries[1].in_java), ("é", &None));
    }

    #[test]
    fn byte_order_mark_is_skipped_and_reported() {
        let got = parse("f", "\u{feff}a=1".as_bytes()).unwrap();
        assert!(got.byte_order_mark);
        assert_eq!(got.entries[0].key, "a");
    }

    #[test]
    fn arbitrary_input_does_not_panic() {
        fn prop(bytes: Vec<u8>) -> bool {
            let _ = parse("f", &bytes);
            true
        }
        quickcheck::quickcheck(prop as fn(Vec<u8>) -> bool);
        fn awkward(picks: Vec<u8>) -> bool {
            let alphabet = b"\\u=: \t\n\r#!0aF\xc3\xa9";
            let bytes: Vec<u8> = picks.iter().map(|p| alphabet[usize::from(*p) % alphabet.len()]).collect();
            let _ = parse("f", &bytes);
            true
        }
        quickcheck::quickcheck(awkward as fn(Vec<u8>) -> bool);
    }
}
