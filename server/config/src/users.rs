//! Quorate's credential files: lines `USER=PASSWORD` in the syntax of `zoo.cfg`, plus quotes and trailing comments.

use crate::problem::Problem;
use crate::properties::{self, Entry};

/// The users of a file, in order.
#[derive(Default)]
pub struct UserFile {
    /// The user names and passwords. No password is empty.
    pub users: Vec<(String, String)>,
    /// Warnings about lines whose password differs from their literal text, or that look like a mistake.
    pub warnings: Vec<String>,
}

/// Parses the bytes of `file`. No message shows a password.
pub fn parse(file: &str, bytes: &[u8]) -> Result<UserFile, Problem> {
    // The parser's own messages quote the text around the error.
    let properties = properties::parse(file, bytes).map_err(|problems| {
        let problem = problems.into_iter().next().unwrap_or_else(|| Problem::new(""));
        problem.reworded("malformed \\u escape; write a backslash as \\\\")
    })?;
    let mut out = UserFile::default();
    for Entry { key, written, line, .. } in properties.entries {
        // Unlike ZooKeeper's formats, this one ignores every kind of white space around a name or a password.
        let key = key.trim();
        if key.is_empty() && written.trim().is_empty() || key.starts_with("//") || key.starts_with(';') {
            continue;
        }
        let user = quoted(key).unwrap_or(key);
        let (password, warning) = password(&written);
        let password = properties::unescape(password).unwrap_or_default();
        let password = if quoted(written.trim_start()).is_some() { &password } else { password.trim() };
        if password.is_empty() {
            let what = format!("the user {user} has no password; expected USER=PASSWORD, with \\# for a leading #");
            return Err(Problem::new(what).at(file, line));
        }
        out.warnings.extend(warning.map(|warning| format!("{file}:{line}: {warning}")));
        out.users.push((user.to_owned(), password.to_owned()));
    }
    Ok(out)
}

/// Takes the password, still escaped, out of the text after `=`. Earlier releases took all of that text, hence the
/// warnings.
fn password(written: &str) -> (&str, Option<&'static str>) {
    if let Some(inner) = quoted(written.trim_start()) {
        return (inner, Some("the quotes are not part of the password; remove them, or escape the first one with \\"));
    }
    let mut blanks = unescaped(written).filter(|(_, c)| c.is_whitespace());
    // Only the first of several blanks is examined, because `is_comment` skips the others.
    let mut run_end = None;
    let mut begins_run = |at: usize, c: char| run_end.replace(at + c.len_utf8()) != Some(at);
    if let Some((at, _)) = blanks.find(|(at, c)| begins_run(*at, *c) && is_comment(&written[*at..])) {
        let warning = "the comment is not part of the password; move it to a line of its own, or escape it with \\";
        return (&written[..at], Some(warning));
    }
    let warning = "the password starts with a quote, which is part of it; escape the quote with \\ to confirm that";
    (written, written.trim_start().starts_with(['"', '\'']).then_some(warning))
}

/// Returns the text between quotes, if at most a semicolon and a comment follow them.
fn quoted(text: &str) -> Option<&str> {
    let quote = text.chars().next().filter(|c| matches!(c, '"' | '\''))?;
    let (end, _) = unescaped(text).skip(1).find(|(_, c)| *c == quote)?;
    let rest = text[end + 1..].trim_start().trim_start_matches(';');
    (rest.trim().is_empty() || is_comment(rest)).then(|| &text[1..end])
}

fn is_comment(text: &str) -> bool {
    ["#", "//"].iter().any(|start| text.trim_start().starts_with(start))
}

/// Returns the characters that are not escaped by a backslash, with their offsets.
fn unescaped(text: &str) -> impl Iterator<Item = (usize, char)> {
    let mut escaped = false;
    text.char_indices().filter(move |(_, c)| {
        let is_plain = !escaped && *c != '\\';
        escaped = !escaped && *c == '\\';
        is_plain
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_and_comments_are_not_part_of_a_password() {
        for (line, password, warns) in [
            ("bob=pw", "pw", false),
            ("bob = p w ", "p w", false),
            ("bob=p#w//x\"y\"", "p#w//x\"y\"", false),
            ("bob=#pw", "#pw", false),
            ("bob=pw \\# 1", "pw # 1", false),
            ("bob=\\\"pw\"", "\"pw\"", false),
            ("// eve=old\n//eve=old\n; eve=old\n# eve=old\nbob=pw", "pw", false),
            ("bob=\"pw\"", "pw", true),
            ("\"bob\" = ' p # w '; // since May", " p # w ", true),
            ("bob=\"p\\\"w\" # since May", "p\"w", true),
            ("bob=pw # since May", "pw", true),
            ("bob=pw\t// since May", "pw", true),
            ("bob=\"pw", "\"pw", true),
        ] {
            let read = parse("users", line.as_bytes()).unwrap();
            assert_eq!(read.users, [("bob".to_owned(), password.to_owned())], "{line}");
            assert_eq!(read.warnings.len(), usize::from(warns), "{line}");
        }
    }

    #[test]
    fn errors_name_the_line_and_no_password() {
        for text in ["a=b\nbob= # secret", "a=b\nbob=\"\"", "a=b\nbob=\\usecret"] {
            let error = parse("users", text.as_bytes()).err().unwrap().to_string();
            assert!(error.starts_with("users:2: ") && !error.contains("secr"), "{error}");
        }
    }
}
