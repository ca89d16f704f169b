//! Finds duplicate keys, of which the JSON parser silently keeps the last.

/// Returns the byte offsets and paths of the first `limit` duplicate keys. `text` must be valid JSON.
pub(super) fn duplicate_keys(text: &str, limit: usize) -> Vec<(usize, String)> {
    let mut scan = KeyScanner { text, at: 0, path: String::new(), limit, found: Vec::new() };
    scan.value();
    scan.found
}

/// Scans valid JSON for duplicate keys.
struct KeyScanner<'a> {
    text: &'a str,
    at: usize,
    /// The path of the current value.
    path: String,
    limit: usize,
    found: Vec<(usize, String)>,
}

impl KeyScanner<'_> {
    fn peek(&mut self) -> u8 {
        let bytes = self.text.as_bytes();
        while bytes.get(self.at).is_some_and(u8::is_ascii_whitespace) {
            self.at += 1;
        }
        bytes.get(self.at).copied().unwrap_or(b'}')
    }

    /// Returns a string as it is written, with its quotes.
    fn string(&mut self) -> &str {
        let bytes = self.text.as_bytes();
        let start = self.at + 1;
        let mut end = start;
        while bytes.get(end).is_some_and(|b| *b != b'"') {
            end += if bytes[end] == b'\\' { 2 } else { 1 };
        }
        self.at = end + 1;
        self.text.get(start - 1..=end).unwrap_or("")
    }

    fn value(&mut self) {
        let parent = self.path.len();
        match self.peek() {
            b'{' => {
                let mut seen = std::collections::BTreeSet::new();
                self.at += 1;
                while self.peek() != b'}' {
                    let begins = self.at;
                    let key: String = serde_json::from_str(self.string()).unwrap_or_default();
                    self.path.truncate(parent);
                    self.path += &format!("{}{}", if parent == 0 { "" } else { "." }, key.escape_debug());
                    if !seen.insert(key) && self.found.len() < self.limit {
                        self.found.push((begins, self.path.clone()));
                    }
                    self.peek();
                    self.at += 1;
                    self.value();
                    if self.peek() == b',' {
                        self.at += 1;
                        self.peek();
                    }
                }
                self.at += 1;
            }
            b'[' => {
                self.at += 1;
                let mut i = 0;
                while self.peek() != b']' {
                    self.path.truncate(parent);
                    self.path += &format!("[{i}]");
                    self.value();
                    if self.peek() == b',' {
                        self.at += 1;
                    }
                    i += 1;
                }
                self.at += 1;
            }
            b'"' => drop(self.string().len()),
            _ => {
                let rest = &self.text[self.at..];
                self.at += rest.find([',', '}', ']']).unwrap_or(rest.len()).max(1);
            }
        }
    }
}
