//! Parses JAAS files (`java.security.auth.login.config`), which configure SASL authentication.
//!
//! ```text
//! Server {
//!     org.apache.zookeeper.server.auth.DigestLoginModule required
//!     user_super="adminsecret"
//!     user_bob="bobsecret";
//! };
//! ```
//!
//! A file that Java accepts has the same meaning here. A file that Java refuses gets a second, lenient reading, which
//! allows any value without quotes, comments after `#`, and a section without its final semicolon. Errors name the
//! line, never a value, which may be a password.

use std::collections::BTreeMap;

use quorate_support::encoding;

use crate::problem::Problem;
use crate::system_properties::SystemProperties;

/// A named section of a JAAS file.
#[derive(Clone, Debug, Default)]
pub struct Section {
    /// The 1-based line on which the section starts.
    pub line: usize,
    /// The login modules, in order. There is at least one.
    pub modules: Vec<Module>,
    /// Set if a value needs a property that only a JVM has, such as `java.version`. That is an error only if the
    /// section is used.
    pub unusable: Option<Problem>,
}

/// A login module and its options.
#[derive(Clone, Debug)]
pub struct Module {
    /// The name of the Java class.
    pub class: String,
    /// The 1-based line on which the module starts.
    pub line: usize,
    /// Whether the module's control flag is `required` or `requisite`.
    pub is_required: bool,
    options: Vec<(String, Value)>,
}

/// The value of an option. It may be a password, so `Debug` hides it.
#[derive(Clone)]
struct Value(String);

impl std::fmt::Debug for Value {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("…")
    }
}

impl Module {
    /// Returns the value of an option. If the option is repeated, the last value wins.
    #[must_use]
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.iter().rev().find(|(key, _)| key == name).map(|(_, value)| value.0.as_str())
    }

    /// Returns the user names and passwords from the `user_NAME` options.
    pub fn users(&self) -> impl Iterator<Item = (&str, &str)> {
        self.options.iter().filter_map(|(key, value)| Some((key.strip_prefix("user_")?, value.0.as_str())))
    }
}

/// Converts a value of `java.security.auth.login.config` to a path. Java also accepts a `file:` URL, and a leading `=`
/// that means "use only this file".
#[must_use]
pub fn path(named: &str) -> &str {
    let path = named.strip_prefix('=').unwrap_or(named);
    path.strip_prefix("file://").or_else(|| path.strip_prefix("file:")).unwrap_or(path)
}

/// Like [`path`], but also expands `${name}`, and decodes `%20` and the like in a URL.
pub fn locate(named: &str, properties: &mut SystemProperties) -> Result<String, String> {
    let named = properties.expand(named).map_err(|why| format!("{named}: {why}"))?;
    let plain = path(&named);
    if !named.trim_start_matches('=').starts_with("file:") {
        return Ok(plain.to_owned());
    }
    let plain = if named.contains("file://localhost/") { plain.trim_start_matches("localhost") } else { plain };
    let decoded = percent_decoded(plain).filter(|decoded| std::path::Path::new(decoded).exists());
    Ok(decoded.unwrap_or_else(|| plain.to_owned()))
}

fn percent_decoded(text: &str) -> Option<String> {
    let mut pieces = text.split('%');
    let mut bytes = pieces.next()?.as_bytes().to_vec();
    for piece in pieces {
        let (digits, rest) = piece.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend(rest.as_bytes());
    }
    String::from_utf8(bytes).ok()
}

/// Like [`parse_with`], with only the properties that every JVM has.
pub fn parse(file: &str, bytes: &[u8]) -> Result<BTreeMap<String, Section>, Problem> {
    parse_with(file, bytes, &mut SystemProperties::default())
}

/// Parses the bytes of `file` and expands `${name}` in its values. An empty section is left out: Java treats it as
/// absent.
pub fn parse_with(
    file: &str,
    bytes: &[u8],
    properties: &mut SystemProperties,
) -> Result<BTreeMap<String, Section>, Problem> {
    let text = encoding::decode(bytes).text.replace("\r\n", "\n").replace('\r', "\n");
    let read = |lenient| Parser { tokens: Tokens { rest: &text, line: 1, lenient }, next: None }.file();
    let mut sections = read(false).or_else(|_| read(true)).map_err(|(line, what)| Problem::new(what).at(file, line))?;
    sections.retain(|_, section| !section.modules.is_empty());
    for (name, section) in &mut sections {
        for module in &mut section.modules {
            for (key, Value(value)) in &mut module.options {
                let problem = |what: &str| Problem::new(format!("section {name}: {key}: {what}")).at(file, module.line);
                match properties.expand(value) {
                    Ok(expanded) if expanded.is_empty() && !value.is_empty() => {
                        return Err(problem("the value is empty after ${…} is replaced; give the property a value"));
                    }
                    Ok(expanded) => *value = expanded,
                    Err(why) if why.is_defined_by_java() => {
                        section.unusable.get_or_insert_with(|| problem(&why.to_string()));
                    }
                    Err(why) => return Err(problem(&why.to_string())),
                }
            }
        }
    }
    Ok(sections)
}

type SyntaxError = (usize, String);

#[derive(Clone, PartialEq, Eq)]
enum Token {
    Word(String),
    /// `{`, `}`, `=` or `;`.
    Mark(char),
    End,
}

struct Tokens<'a> {
    /// The remaining input, with line ends normalised to `\n`.
    rest: &'a str,
    line: usize,
    /// Whether to tokenise leniently. If false, the rules of Java's `StreamTokenizer` apply as JAAS configures it.
    lenient: bool,
}

/// Whether Java allows this character in a word.
fn is_word_character(c: char) -> bool {
    c.is_ascii_alphanumeric() || "$_-*.".contains(c) || c >= '\u{a0}'
}

impl Tokens<'_> {
    fn take(&mut self, bytes: usize) {
        self.line += self.rest[..bytes].matches('\n').count();
        self.rest = &self.rest[bytes..];
    }

    fn skip_spaces_and_comments(&mut self) -> Result<(), SyntaxError> {
        let lenient = self.lenient;
        loop {
            let rest = self.rest.trim_start_matches(|c: char| c <= ' ' || (lenient && c.is_whitespace()));
            self.take(self.rest.len() - rest.len());
            // In Java a single slash starts a comment too.
            let line_comments: &[&str] = if lenient { &["//", "#"] } else { &["/"] };
            let skipped = if let Some(comment) = rest.strip_prefix("/*") {
                match comment.find("*/") {
                    Some(end) => end + 4,
                    None if lenient => return Err((self.line, "unterminated comment: */ is missing".into())),
                    None => rest.len(),
                }
            } else if line_comments.iter().any(|start| rest.starts_with(start)) {
                rest.find('\n').unwrap_or(rest.len())
            } else {
                return Ok(());
            };
            self.take(skipped);
        }
    }

    /// Returns the next token and its line number.
    fn next(&mut self) -> Result<(usize, Token), SyntaxError> {
        self.skip_spaces_and_comments()?;
        let (line, rest) = (self.line, self.rest);
        let Some(first) = rest.chars().next() else { return Ok((line, Token::End)) };
        if matches!(first, '{' | '}' | '=' | ';') {
            self.take(1);
            return Ok((line, Token::Mark(first)));
        }
        if matches!(first, '"' | '\'') {
            return Ok((line, Token::Word(self.quoted(first)?)));
        }
        let ends_word = |(at, c): &(usize, char)| {
            if !self.lenient {
                return !is_word_character(*c);
            }
            let is_comment = rest[*at..].starts_with("//") || rest[*at..].starts_with("/*");
            is_comment || c.is_whitespace() || matches!(c, '{' | '}' | '=' | ';' | '"')
        };
        let end = rest.char_indices().find(ends_word).map_or(rest.len(), |(at, _)| at);
        if end == 0 {
            return Err((line, "unexpected character".to_owned()));
        }
        self.take(end);
        Ok((line, Token::Word(rest[..end].to_owned())))
    }

    fn quoted(&mut self, mark: char) -> Result<String, SyntaxError> {
        let mut out = String::new();
        let mut chars = self.rest.char_indices().skip(1);
        while let Some((at, c)) = chars.next() {
            match c {
                // In Java the end of the line closes a string.
                c if c == mark || (c == '\n' && !self.lenient) => {
                    self.take(at + 1);
                    return Ok(out);
                }
                '\n' => break,
                '\\' => match chars.next().map(|(_, c)| c) {
                    Some('a') => out.push('\u{7}'),
                    Some('b') => out.push('\u{8}'),
                    Some('n') => out.push('\n'),
                    Some('t') => out.push('\t'),
                    Some('r') => out.push('\r'),
                    Some('f') => out.push('\u{c}'),
                    Some('v') => out.push('\u{b}'),
                    Some(c @ '0'..='7') => out.push(octal(c, &mut chars)),
                    Some(c) => out.push(c),
                    None => break,
                },
                c => out.push(c),
            }
        }
        Err((self.line, format!("unterminated quoted value: the closing {mark} is missing on this line")))
    }
}

/// Decodes an octal escape such as `\101`. As in Java it has up to three digits, or two if the first is above 3.
fn octal(first: char, chars: &mut (impl Iterator<Item = (usize, char)> + Clone)) -> char {
    let mut code = first.to_digit(8).unwrap_or(0);
    for _ in 0..if first <= '3' { 2 } else { 1 } {
        let Some(digit) = chars.clone().next().and_then(|(_, c)| c.to_digit(8)) else { break };
        chars.next();
        code = code * 8 + digit;
    }
    char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER)
}

struct Parser<'a> {
    tokens: Tokens<'a>,
    next: Option<(usize, Token)>,
}

impl Parser<'_> {
    fn next(&mut self) -> Result<(usize, Token), SyntaxError> {
        match self.next.take() {
            Some(token) => Ok(token),
            None => self.tokens.next(),
        }
    }

    /// Consumes the next token if it is `mark`, and returns whether it did.
    fn eat(&mut self, mark: char) -> Result<bool, SyntaxError> {
        let token = self.next()?;
        let there = token.1 == Token::Mark(mark);
        if !there {
            self.next = Some(token);
        }
        Ok(there)
    }

    fn word(&mut self, what: &str) -> Result<(usize, String), SyntaxError> {
        match self.next()? {
            (line, Token::Word(word)) => Ok((line, word)),
            (line, Token::Mark(mark)) => Err((line, format!("expected {what}, found {mark}"))),
            (line, Token::End) => Err((line, format!("expected {what}, found the end of the file"))),
        }
    }

    fn file(&mut self) -> Result<BTreeMap<String, Section>, SyntaxError> {
        let mut sections = BTreeMap::new();
        loop {
            // Tolerate extra semicolons between sections.
            while self.eat(';')? {}
            let token = self.next()?;
            if token.1 == Token::End {
                return Ok(sections);
            }
            self.next = Some(token);
            let (line, name) = self.word("a section name")?;
            if !self.eat('{')? {
                return Err((line, format!("section {name}: expected {{ after the section name")));
            }
            let mut modules = Vec::new();
            while !self.eat('}')? {
                modules.push(self.module(&name)?);
            }
            if sections.insert(name.clone(), Section { line, modules, unusable: None }).is_some() {
                return Err((line, format!("section {name} is defined twice; remove or rename one")));
            }
        }
    }

    fn module(&mut self, section: &str) -> Result<Module, SyntaxError> {
        let (line, class) = self.word("a login module or }")?;
        let (at, flag) = self.word("required, requisite, sufficient or optional")?;
        if !["required", "requisite", "sufficient", "optional"].iter().any(|known| flag.eq_ignore_ascii_case(known)) {
            let what = format!("section {section}: expected required, requisite, sufficient or optional after {class}");
            return Err((at, what));
        }
        let mut options = Vec::new();
        while !self.eat(';')? {
            let (at, key) = self.word("an option, or ; after the last option")?;
            if !self.eat('=')? {
                return Err((at, format!("section {section}: expected = after {key}")));
            }
            let (_, value) = self.word("a value")?;
            options.push((key, Value(value)));
        }
        let is_required = flag.to_ascii_lowercase().starts_with("requi");
        Ok(Module { class, line, is_required, options })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn users(text: &str) -> Vec<(String, String)> {
        let sections = parse("jaas.conf", text.as_bytes()).unwrap();
        let modules = sections["Server"].modules.iter();
        modules.flat_map(|m| m.users().map(|(user, password)| (user.to_owned(), password.to_owned()))).collect()
    }

    fn parse_error(text: &str) -> String {
        parse("jaas.conf", text.as_bytes()).unwrap_err().to_string()
    }

    #[test]
    fn parses_real_world_syntax() {
        let bob = [("bob".to_owned(), "a b".to_owned())];
        for text in [
            "Server {\n  org.apache.zookeeper.server.auth.DigestLoginModule required\n  user_bob=\"a b\";\n};\n",
            "Server{x.DigestLoginModule REQUIRED user_bob=\"a b\";};",
            "// who\nServer { /* one\n module */ x.Digest required\r\n user_bob = \"a b\" ;\r\n}\r\n",
            "\u{feff}# ours\nServer {\n x.Digest required user_bob='a b';\n};;\nOther { y.Z optional; };",
            "Server { x.Digest required user_bob=\"a\\40b\"; };",
            "Server { x.Digest required// users\n user_bob/* his */=\"a b\"; };",
            "Server { x.Digest required / one slash\r user_bob=\"a b\n; }; /* to the end",
            "Client {\n // later\n};\nServer { x.Digest required user_bob=\"a b\"; };",
            "# lenient\nServer { x.Digest required// users\n keyTab=/etc/a user_bob=\"a b\"; };",
        ] {
            assert_eq!(users(text), bob, "{text}");
        }
        for comment in ["// old\n", "/* old */", "/old\n"] {
            let text = format!("Server {{ x.Digest required user_a=pw{comment}; }};");
            assert_eq!(users(&text), [("a".to_owned(), "pw".to_owned())], "{text}");
        }
        assert_eq!(users(r#"Server { x.Digest required user_a="\a\b\v\q"; };"#)[0].1, "\u{7}\u{8}\u{b}q");
        let odd = "Server { x.Digest required user_a=1 \"user_carol@EXAMPLE.TEST\"=\"p//w;\\\"\" \
            user_j\u{fc}rgen=gr\u{fc}n; };";
        let all = users(odd);
        assert_eq!(all[0], ("a".into(), "1".into()));
        assert_eq!(all[1], ("carol@EXAMPLE.TEST".into(), "p//w;\"".into()));
        assert_eq!(all[2], ("j\u{fc}rgen".into(), "gr\u{fc}n".into()));
        let text = "K { com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true \
            keyTab=\"/etc/zk.keytab\" principal=\"z/h@R\"; };";
        let module = &parse("f", text.as_bytes()).unwrap()["K"].modules[0];
        assert_eq!((module.option("keyTab"), module.option("useTicketCache")), (Some("/etc/zk.keytab"), None));
    }

    #[test]
    fn errors_name_the_line_and_no_password() {
        for (text, want) in [
            ("Server {\n x.Digest required\n user_bob=\"secret;\n};", "jaas.conf:3: unterminated quoted value"),
            (
                "Server {\n x.Digest required\n user_bob=\"secret\"\n};",
                "jaas.conf:4: expected an option, or ; after the last option, found }",
            ),
            (
                "Server {\n x.Digest\n user_bob=\"secret\";\n};",
                "jaas.conf:3: section Server: expected required, requisite",
            ),
            (
                "Server {\n x.Digest required\n user_bob \"secret\";\n};",
                "jaas.conf:3: section Server: expected = after user_bob",
            ),
            (
                "Server {\n x.Digest required user_bob=\"secret\";\n",
                "jaas.conf:3: expected a login module or }, found the end of the file",
            ),
            ("Server\n x.Digest required;", "jaas.conf:1: section Server: expected { after"),
            ("A { x.Y required; };\nA { x.Y required; };", "jaas.conf:2: section A is defined twice"),
            ("A { /* x.Y required; };", "jaas.conf:1: unterminated comment"),
            ("A { x.Y required a=\"${secret}\"; };", "jaas.conf:1: section A: a: ${…} names a system property"),
        ] {
            let got = parse_error(text);
            assert!(got.contains(want) && !got.contains("secret"), "{text}\n{got}");
        }
        let sections = parse("f", b"A { x.Y required user_a=secret; };").unwrap();
        assert!(!format!("{sections:?}").contains("secret"));
    }

    #[test]
    fn arbitrary_input_does_not_panic() {
        fn prop(bytes: Vec<u8>) -> bool {
            let _ = parse("f", &bytes);
            true
        }
        quickcheck::quickcheck(prop as fn(Vec<u8>) -> bool);
        fn awkward(picks: Vec<u8>) -> bool {
            let parts =
                ["A ", "{", "}", ";", "=", "\"", "\\", "\n", "required ", "//", "/*", "*/", "'", "\\7", "\u{e9}", "#"];
            let text: String = picks.iter().map(|p| parts[usize::from(*p) % parts.len()]).collect();
            let _ = parse("f", text.as_bytes());
            true
        }
        quickcheck::quickcheck(awkward as fn(Vec<u8>) -> bool);
    }
}
