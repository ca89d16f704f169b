//! Splits a shell file into commands and words. Whatever needs a shell to evaluate it is kept as opaque text.

/// The reserved words that open a block, besides `{`, and those that close one.
const OPENING: [&str; 5] = ["if", "case", "for", "while", "until"];
const CLOSING: [&str; 4] = ["fi", "esac", "done", "}"];

#[derive(Clone, Debug)]
pub(super) enum Part<'a> {
    Text(String),
    /// A variable, and the text that stands for it if it is unset or empty.
    Variable(&'a str, Option<&'a str>),
    Opaque(&'a str),
}

/// A simple command.
#[derive(Debug)]
pub(super) struct Command<'a> {
    /// The 1-based number of its first line.
    pub(super) line: usize,
    pub(super) source: &'a str,
    pub(super) words: Vec<Vec<Part<'a>>>,
    /// Whether it is inside a block, or follows `&&` or `||`.
    pub(super) is_conditional: bool,
}

/// Returns the text of a word that has no expansion.
pub(super) fn literal<'a>(word: &'a [Part<'_>]) -> Option<&'a str> {
    if let [Part::Text(text)] = word { Some(text) } else { None }
}

pub(super) fn is_name(text: &str) -> bool {
    !text.is_empty() && name_len(text) == text.len()
}

fn name_len(text: &str) -> usize {
    text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len())
}

/// Iterates over the commands of a file.
pub(super) struct Commands<'a> {
    rest: &'a str,
    line: usize,
    depth: usize,
}

impl<'a> Iterator for Commands<'a> {
    type Item = Command<'a>;

    fn next(&mut self) -> Option<Command<'a>> {
        let mut is_chained = false;
        loop {
            self.skip_blanks();
            match self.rest.chars().next()? {
                '#' => _ = self.take(self.rest.find('\n').unwrap_or(self.rest.len())),
                '\n' | ';' | ')' => _ = self.take(1),
                '&' | '|' | '(' => {
                    is_chained = true;
                    self.take(1);
                }
                _ => break,
            }
        }
        let (line, start, mut words) = (self.line, self.rest, Vec::new());
        while !self.rest.is_empty() && !self.rest.starts_with(['\n', ';', '&', '|', '(', ')', '#']) {
            let word = self.word();
            match literal(&word) {
                Some("{") => {
                    // It may follow `function NAME`.
                    words.clear();
                    self.depth += 1;
                }
                Some(first) if words.is_empty() && OPENING.contains(&first) => self.depth += 1,
                Some(first) if words.is_empty() && CLOSING.contains(&first) => {
                    self.depth = self.depth.saturating_sub(1)
                }
                Some("then" | "else" | "elif" | "do") if words.is_empty() => {}
                _ => words.push(word),
            }
            self.skip_blanks();
        }
        let source = &start[..start.len() - self.rest.len()];
        Some(Command { line, source, words, is_conditional: is_chained || self.depth > 0 })
    }
}

impl<'a> Commands<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self { rest: text, line: 1, depth: 0 }
    }

    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest;
        self.line += taken.matches('\n').count();
        taken
    }

    fn skip_blanks(&mut self) {
        loop {
            self.rest = self.rest.trim_start_matches([' ', '\t', '\r']);
            if !self.rest.starts_with("\\\n") {
                return;
            }
            self.take(2);
        }
    }

    /// Reads one word. A quote that is never closed takes the rest of the file, and makes the command conditional.
    fn word(&mut self) -> Vec<Part<'a>> {
        let (mut parts, mut text) = (Vec::new(), String::new());
        let mut quote = None;
        while let Some(c) = self.rest.chars().next() {
            let expansion = match (quote, c) {
                (None, '(') if text.ends_with('=') => Some(Part::Opaque(self.bracketed('(', ')'))),
                (None, ' ' | '\t' | '\r' | '\n' | ';' | '&' | '|' | '(' | ')') => break,
                (None | Some('"'), '$') => Some(self.dollar()),
                (None | Some('"'), '`') => {
                    Some(Part::Opaque(self.take(self.rest[1..].find('`').map_or(self.rest.len(), |end| end + 2))))
                }
                _ => None,
            };
            if let Some(expansion) = expansion {
                parts.extend((!text.is_empty()).then(|| Part::Text(std::mem::take(&mut text))));
                parts.push(expansion);
                continue;
            }
            self.take(c.len_utf8());
            match (quote, c, self.rest.chars().next()) {
                (None, '"' | '\'', _) => quote = Some(c),
                (Some(open), ..) if open == c => quote = None,
                (None | Some('"'), '\\', Some('\n')) => _ = self.take(1),
                (None, '\\', Some(next)) | (Some('"'), '\\', Some(next @ ('"' | '\\' | '$' | '`'))) => {
                    text.push_str(self.take(next.len_utf8()));
                }
                _ => text.push(c),
            }
        }
        self.depth += usize::from(quote.is_some());
        parts.extend((!text.is_empty()).then_some(Part::Text(text)));
        parts
    }

    /// Reads an expansion that starts with `$`.
    fn dollar(&mut self) -> Part<'a> {
        let after = &self.rest[1..];
        if after.starts_with('(') {
            return Part::Opaque(self.bracketed('(', ')'));
        }
        if !after.starts_with('{') {
            let source = self.take(1 + name_len(after));
            return if source.len() > 1 { Part::Variable(&source[1..], None) } else { Part::Opaque(source) };
        }
        let source = self.bracketed('{', '}');
        let inner = source[2..].strip_suffix('}').unwrap_or_default();
        let (name, operator) = inner.split_at(name_len(inner));
        let default = operator.trim_start_matches(':').strip_prefix('-');
        match default.filter(|default| !default.contains(['$', '`', '"', '\'', '\\'])) {
            default if !name.is_empty() && (default.is_some() || operator.is_empty()) => Part::Variable(name, default),
            _ => Part::Opaque(source),
        }
    }

    /// Reads up to the bracket that closes the first one, or to the end.
    fn bracketed(&mut self, open: char, close: char) -> &'a str {
        let mut depth = 0_usize;
        let end = self.rest.find(|c| {
            depth = (depth + usize::from(c == open)).saturating_sub(usize::from(c == close));
            c == close && depth == 0
        });
        self.take(end.map_or(self.rest.len(), |end| end + 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_text_is_split_into_commands_in_order() {
        fn is_ordered(picks: Vec<u8>) -> bool {
            let pieces = ["A=", "$", "{", "}", "(", ")", "\"", "'", "`", "\\", "\n", " ", "#", "&", "é", "if", ":-"];
            let text: String = picks.iter().map(|pick| pieces[usize::from(*pick) % pieces.len()]).collect();
            Commands::new(&text).map(|command| command.line).is_sorted()
        }
        quickcheck::quickcheck(is_ordered as fn(Vec<u8>) -> bool);
    }
}
