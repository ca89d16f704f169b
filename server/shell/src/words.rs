//! Splits a typed line into words, and parses the words into options and arguments, by the same rules as zkCli.

/// An option of a command.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flag {
    /// The option's name, without the leading dash.
    pub(super) name: &'static str,
    /// Whether the option takes a value.
    pub(super) has_value: bool,
    /// The description that `help` shows.
    pub(super) about: &'static str,
}

/// Defines an option without a value.
pub(super) const fn flag(name: &'static str, about: &'static str) -> Flag {
    Flag { name, has_value: false, about }
}

/// Defines an option that takes a value.
pub(super) const fn valued(name: &'static str, about: &'static str) -> Flag {
    Flag { name, has_value: true, about }
}

/// Whether a character separates words. As in Java's `\s`, a no-break or ideographic space is part of a value.
const fn is_space(c: char) -> bool {
    matches!(c, ' ' | '\t'..='\r')
}

/// Splits a line at white space. Quoted text is one word, and an unmatched quotation mark is dropped.
pub(super) fn split(line: &str) -> Vec<String> {
    split_checked(line).0
}

/// Like [`split`], and reports quoting that probably does not yield the words that the user meant.
pub(super) fn split_checked(line: &str) -> (Vec<String>, Option<&'static str>) {
    let (mut words, mut mistake) = (Vec::new(), None);
    let mut rest = line.trim_start_matches(is_space);
    while let Some(first) = rest.chars().next() {
        let end = if matches!(first, '"' | '\'') {
            let Some(len) = rest[1..].find(first) else {
                mistake = Some("a quotation mark is not closed");
                rest = rest[1..].trim_start_matches(is_space);
                continue;
            };
            words.push(rest[1..=len].to_owned());
            if rest[len + 2..].starts_with(|c| !is_space(c)) {
                mistake = Some("text follows a closing quotation mark without a space");
            }
            len + 2
        } else {
            let end = rest.find(is_space).unwrap_or(rest.len());
            words.push(rest[..end].to_owned());
            end
        };
        rest = rest[end..].trim_start_matches(is_space);
    }
    (words, mistake)
}

/// Returns the byte offset at which the last word of an unfinished line starts, and that word without its quotation
/// marks.
pub(super) fn last_word(line: &str) -> (usize, String) {
    let (mut start, mut word, mut open) = (0, String::new(), None);
    for (at, c) in line.char_indices() {
        if open == Some(c) {
            open = None;
        } else if at == start && matches!(c, '"' | '\'') {
            open = Some(c);
        } else if open.is_none() && is_space(c) {
            start = at + c.len_utf8();
            word.clear();
        } else {
            word.push(c);
        }
    }
    (start, word)
}

/// Quotes a path if necessary, so that it is read as one word. Returns `None` if it has a space and both kinds of
/// quotation marks.
pub(super) fn quote(path: &str) -> Option<String> {
    if !path.contains(is_space) {
        return Some(path.to_owned());
    }
    ['"', '\''].into_iter().find(|mark| !path.contains(*mark)).map(|mark| format!("{mark}{path}{mark}"))
}

/// The parsed options and arguments of a command.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct ParsedArgs {
    /// The positional arguments.
    pub(super) args: Vec<String>,
    options: Vec<(&'static str, String)>,
}

impl ParsedArgs {
    /// Parses the words after the command name. Options may appear anywhere and may be combined (`-sw`), and `--` ends
    /// them.
    pub(super) fn parse(words: &[String], flags: &[Flag]) -> Result<Self, String> {
        let mut found = Self::default();
        let mut words = words.iter();
        while let Some(word) = words.next() {
            if word == "--" {
                found.args.extend(words.cloned());
                break;
            }
            let Some(name) = word.strip_prefix('-').filter(|name| !name.is_empty()) else {
                found.args.push(word.clone());
                continue;
            };
            let unknown = || {
                let number = word.parse::<f64>().is_ok();
                format!(
                    "Unrecognized option: {word}{}",
                    if number { " (write -- before a value that begins with -)" } else { "" }
                )
            };
            // A long option may have one dash or two: `-members` or `--members`.
            let long = name.strip_prefix('-').unwrap_or(name);
            let (long, given) = long.split_once('=').map_or((long, None), |(name, value)| (name, Some(value)));
            if let Some(flag) = flags.iter().find(|flag| flag.name == long) {
                let value = match given {
                    Some(_) if !flag.has_value => return Err(unknown()),
                    Some(value) => value.to_owned(),
                    None if flag.has_value => value_of(flag, &mut words)?,
                    None => String::new(),
                };
                found.options.push((flag.name, value));
                continue;
            }
            for (at, letter) in name.char_indices() {
                let rest = &name[at + letter.len_utf8()..];
                let matches_letter = |flag: &&Flag| flag.name.chars().eq([letter]);
                let flag = flags.iter().find(matches_letter).ok_or_else(unknown)?;
                if flag.has_value {
                    let value = if rest.is_empty() { value_of(flag, &mut words)? } else { rest.to_owned() };
                    found.options.push((flag.name, value));
                    break;
                }
                found.options.push((flag.name, String::new()));
            }
        }
        Ok(found)
    }

    /// Returns whether the option was given.
    pub(super) fn has(&self, name: &str) -> bool {
        self.options.iter().any(|(n, _)| *n == name)
    }

    /// Returns an option that was given twice with different values, if any.
    pub(super) fn conflicting(&self) -> Option<&'static str> {
        self.options.iter().find(|(name, value)| self.value(name) != Some(value)).map(|(name, _)| *name)
    }

    /// Returns the value of an option. If it was given more than once, the first value is used.
    pub(super) fn value(&self, name: &str) -> Option<&str> {
        self.options.iter().find(|(n, _)| *n == name).map(|(_, value)| value.as_str())
    }

    /// Parses the value of an option as a number.
    pub(super) fn number<T: std::str::FromStr>(&self, name: &str) -> Result<Option<T>, String> {
        let parse = |text: &str| text.parse().map_err(|_| format!("-{name} argument must be a number, not {text:?}"));
        self.value(name).map(parse).transpose()
    }
}

fn value_of<'a>(flag: &Flag, words: &mut impl Iterator<Item = &'a String>) -> Result<String, String> {
    words.next().cloned().ok_or_else(|| format!("Missing argument for option: {}", flag.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<String> {
        split(line)
    }

    #[test]
    fn lines_are_split_into_words() {
        assert_eq!(words("  set /a 'x y'  \"\" "), ["set", "/a", "x y", ""]);
        assert_eq!(words("create /a \"it's\"b c\"d"), ["create", "/a", "it's", "b", "c\"d"]);
        assert_eq!(words("get '/a b"), ["get", "/a", "b"]);
        assert!(words(" \t").is_empty());
        for value in ["山田\u{3000}太郎", "10\u{202f}000", "\u{3000}本文", "v1\u{a0}", "a\u{85}b"] {
            assert_eq!(words(&format!("set\u{b}/a {value}\r")), ["set", "/a", value]);
        }
    }

    #[test]
    fn completed_paths_stay_one_word() {
        for path in ["/a", "/a b", "/it's here", "/say \"x\"", "/a\u{a0}b", "/a'\"b"] {
            let line = format!("deleteall {}", quote(path).unwrap());
            assert_eq!(split_checked(&line), (vec!["deleteall".to_owned(), path.to_owned()], None));
            assert_eq!(last_word(&line), (10, path.to_owned()));
        }
        assert_eq!(quote("/' \""), None);
        assert_eq!(last_word("ls '/a b"), (3, "/a b".to_owned()));
        assert_eq!(last_word("ls \"/a b\"/c"), (3, "/a b/c".to_owned()));
        assert_eq!(last_word("get /a\u{a0}b"), (4, "/a\u{a0}b".to_owned()));
    }

    #[test]
    fn options_are_parsed() {
        let flags = [flag("s", ""), flag("w", ""), valued("v", ""), valued("members", ""), flag("json", "")];
        let parse = |line: &str| ParsedArgs::parse(&words(line), &flags);
        let found = parse("/a -sw x -v 3 --json").unwrap();
        assert_eq!(
            (found.args.as_slice(), found.number("v")),
            (["/a".to_owned(), "x".to_owned()].as_slice(), Ok(Some(3)))
        );
        assert!(found.has("s") && found.has("w") && found.has("json") && !found.has("members"));
        assert_eq!(parse("-v3 -members=a=b").unwrap().value("members"), Some("a=b"));
        assert_eq!(parse("-- -5 -s").unwrap().args, ["-5", "-s"]);
        assert!(parse("-").unwrap().args == ["-"]);
        for (line, want) in [
            ("-z", "Unrecognized option: -z"),
            ("-sz", "Unrecognized option: -sz"),
            ("-5", "write -- before"),
            ("-v", "Missing argument for option: v"),
            ("-json=1", "Unrecognized"),
        ] {
            assert!(parse(line).unwrap_err().contains(want), "{line}");
        }
        assert!(parse("-v x").unwrap().number::<i32>("v").unwrap_err().contains("must be a number"));
    }
}
