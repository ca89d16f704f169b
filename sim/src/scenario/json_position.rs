//! Finds the position of a value in JSON text, so that a validation error can name its line and column.

use std::collections::BTreeMap;

/// The length in bytes from which an [`Index`] lists the entries of an array or object. Shorter ones are scanned.
const INDEXED_BYTES: usize = 1024;
/// The deepest nesting that the JSON parser accepts.
const DEPTH_MAX: usize = 128;

/// One step of a path into a JSON value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Step {
    /// A key of an object.
    Key(String),
    /// An index of an array.
    Index(usize),
}

/// A position in a text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Position {
    /// The line number, starting at 1.
    pub(crate) line: usize,
    /// The column in bytes, starting at 1.
    pub(crate) column: usize,
}

/// Splits a path such as `a.b[2].c` into keys and indexes.
#[must_use]
pub(crate) fn steps(path: &str) -> Vec<Step> {
    let mut out = Vec::new();
    for part in path.split('.').filter(|p| !p.is_empty()) {
        let mut pieces = part.split('[');
        if let Some(key) = pieces.next().filter(|k| !k.is_empty()) {
            out.push(Step::Key(key.to_string()));
        }
        out.extend(pieces.filter_map(|p| p.trim_end_matches(']').parse().ok().map(Step::Index)));
    }
    out
}

/// Returns the byte offset of the value at `path`, or of the innermost enclosing value if the path does not exist. With
/// `key`, it is the offset of the value's key. `text` must be valid JSON.
pub(crate) fn offset_of(text: &str, path: &[Step], key: bool) -> usize {
    Index::default().offset_of(text, path, key)
}

/// The entries of the long arrays and objects in one text, so that finding many values does not read it many times.
#[derive(Clone, Debug, Default)]
pub(crate) struct Index {
    /// The offsets of each array's items, by the array's offset.
    arrays: BTreeMap<usize, Vec<usize>>,
    /// The offsets of each object's keys, by the object's offset.
    objects: BTreeMap<usize, BTreeMap<String, usize>>,
}

impl Index {
    /// Reads `text` once. It need not be valid JSON.
    pub(crate) fn new(text: &str) -> Self {
        let (mut index, mut scan) = (Self::default(), Scan { bytes: text.as_bytes(), at: 0 });
        let mut open: Vec<(usize, Vec<usize>)> = Vec::new();
        let mut begins_entry = false;
        while open.len() <= DEPTH_MAX {
            scan.skip_whitespace();
            let (at, byte) = (scan.at, scan.peek());
            if let Some((_, entries)) = open.last_mut().filter(|_| begins_entry && !matches!(byte, b'}' | b']')) {
                entries.push(at);
            }
            begins_entry = matches!(byte, b'{' | b'[' | b',');
            match byte {
                0 => break,
                b'{' | b'[' => open.push((at, Vec::new())),
                b'}' | b']' => match open.pop().filter(|(start, _)| at - start >= INDEXED_BYTES) {
                    Some((start, items)) if scan.bytes[start] == b'[' => _ = index.arrays.insert(start, items),
                    Some((start, keys)) => {
                        // Of duplicate keys, the first one counts.
                        let keys = keys.into_iter().rev().map(|at| (Scan { at, ..scan }.string(), at));
                        index.objects.insert(start, keys.collect());
                    }
                    None => {}
                },
                _ => {}
            }
            if byte == b'"' { scan.skip_string() } else { scan.at += 1 }
        }
        index
    }

    /// Returns the offset and the length of the first array with more than `max` items.
    pub(crate) fn array_longer_than(&self, max: usize) -> Option<(usize, usize)> {
        self.arrays.iter().map(|(at, items)| (*at, items.len())).find(|(_, length)| *length > max)
    }

    /// Like [`offset_of`]. `text` must be the one that was indexed.
    pub(crate) fn offset_of(&self, text: &str, path: &[Step], key: bool) -> usize {
        let mut scan = Scan { bytes: text.as_bytes(), at: 0 };
        scan.skip_whitespace();
        let mut entry = scan.at;
        for step in path {
            let here = scan.at;
            let indexed = match step {
                Step::Key(key) => self.objects.get(&here).map(|keys| keys.get(key)),
                Step::Index(i) => self.arrays.get(&here).map(|items| items.get(*i)),
            };
            let found = match indexed {
                None => scan.enter(step),
                Some(found) => found.copied().inspect(|at| {
                    scan.at = *at;
                    if matches!(step, Step::Key(_)) {
                        scan.key();
                    }
                }),
            };
            let Some(found) = found else { return here };
            entry = found;
        }
        if key { entry } else { scan.at }
    }
}

/// Converts a byte offset to a line and column.
#[must_use]
pub(crate) fn position(text: &str, byte: usize) -> Position {
    let before = &text.as_bytes()[..byte.min(text.len())];
    let line = before.iter().filter(|b| **b == b'\n').count() + 1;
    let column = before.len() - before.iter().rposition(|b| *b == b'\n').map_or(0, |i| i + 1) + 1;
    Position { line, column }
}

/// Returns the path, such as `a.b[2].c`, of the field at this position, for errors that only have a position. `text`
/// need not be valid JSON.
#[must_use]
pub(crate) fn field_at(text: &str, line: usize, column: usize) -> String {
    let start: usize = text.split_inclusive('\n').take(line.saturating_sub(1)).map(str::len).sum();
    let end = (start + column).min(text.len());
    let mut scan = Scan { bytes: text.as_bytes(), at: 0 };
    let mut open: Vec<Step> = Vec::new();
    let mut key = true;
    loop {
        scan.skip_whitespace();
        if scan.at >= end {
            break;
        }
        match scan.peek() {
            b'{' => {
                open.push(Step::Key(String::new()));
                key = true;
                scan.at += 1;
            }
            b'[' => {
                open.push(Step::Index(0));
                key = false;
                scan.at += 1;
            }
            b'}' | b']' => {
                scan.at += 1;
                if scan.at < end {
                    open.pop();
                }
            }
            b'"' => {
                let text = scan.string();
                if let (Some(Step::Key(k)), true) = (open.last_mut(), key) {
                    *k = text;
                    key = false;
                }
            }
            b',' => {
                scan.at += 1;
                match open.last_mut() {
                    Some(Step::Index(i)) if scan.at < end => *i += 1,
                    Some(Step::Key(_)) => key = true,
                    _ => {}
                }
            }
            _ => scan.at += 1,
        }
    }
    let mut out = String::new();
    for step in open {
        match step {
            Step::Key(k) if out.is_empty() || k.is_empty() => out.push_str(&k),
            Step::Key(k) => out = format!("{out}.{k}"),
            Step::Index(i) => out = format!("{out}[{i}]"),
        }
    }
    out
}

struct Scan<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl Scan<'_> {
    fn peek(&self) -> u8 {
        self.bytes.get(self.at).copied().unwrap_or(0)
    }
    fn skip_whitespace(&mut self) {
        while self.peek().is_ascii_whitespace() {
            self.at += 1;
        }
    }
    fn skip_string(&mut self) {
        self.at += 1;
        while self.at < self.bytes.len() && self.peek() != b'"' {
            self.at += if self.peek() == b'\\' { 2 } else { 1 };
        }
        self.at += 1;
    }
    fn string(&mut self) -> String {
        let start = self.at + 1;
        self.skip_string();
        String::from_utf8_lossy(self.bytes.get(start..self.at - 1).unwrap_or_default()).into_owned()
    }
    /// Reads a key, and moves to its value.
    fn key(&mut self) -> String {
        let key = self.string();
        self.skip_whitespace();
        self.at += 1;
        self.skip_whitespace();
        key
    }
    /// Skips one value of any type.
    fn skip(&mut self) {
        let mut depth = 0_usize;
        loop {
            self.skip_whitespace();
            match self.peek() {
                0 => return,
                b'"' => self.skip_string(),
                b'{' | b'[' => {
                    depth += 1;
                    self.at += 1;
                }
                b'}' | b']' => {
                    depth = depth.saturating_sub(1);
                    self.at += 1;
                }
                b',' | b':' => self.at += 1,
                _ => {
                    while !matches!(self.peek(), 0 | b',' | b'}' | b']') && !self.peek().is_ascii_whitespace() {
                        self.at += 1;
                    }
                }
            }
            if depth == 0 {
                return;
            }
        }
    }
    /// Moves to the value at this key or index. Returns the offset at which its entry begins, if there is one.
    fn enter(&mut self, step: &Step) -> Option<usize> {
        let open = if matches!(step, Step::Key(_)) { b'{' } else { b'[' };
        if self.peek() != open {
            return None;
        }
        self.at += 1;
        let mut i = 0;
        loop {
            self.skip_whitespace();
            if matches!(self.peek(), 0 | b'}' | b']') {
                return None;
            }
            let entry = self.at;
            let found = match step {
                Step::Key(key) => self.key() == *key,
                Step::Index(n) => i == *n,
            };
            if found {
                return Some(entry);
            }
            self.skip();
            self.skip_whitespace();
            if self.peek() == b',' {
                self.at += 1;
            }
            i += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn index_finds_what_a_scan_finds() {
        let items: Vec<String> = (0..200).map(|i| format!(r#"{{"k": [{i}, "],\"{{"], "e": {{}}}}"#)).collect();
        let keys: Vec<String> = (0..200).map(|i| format!(r#""n{}" : [{i}]"#, i % 150)).collect();
        let text = format!(" {{\"list\": [{}],\n\"map\": {{ {} }}}}", items.join(" ,\n"), keys.join(", "));
        let index = Index::new(&text);
        assert_eq!((index.arrays.len(), index.objects.len()), (1, 2));
        assert_eq!((index.array_longer_than(199), index.array_longer_than(200)), (Some((10, 200)), None));
        for i in 0..=200 {
            for path in [format!("list[{i}].k[1]"), format!("map.n{i}[0]"), format!("map.n{i}"), format!("map[{i}]")] {
                for key in [false, true] {
                    assert_eq!(index.offset_of(&text, &steps(&path), key), offset_of(&text, &steps(&path), key));
                }
            }
        }
    }

    #[test]
    fn values_are_found() {
        let text = "{\n  \"a\": [1, {\"b\\\"\": \"}\"}, [2]],\n  \"c\": {\"d\": null,\n    \"e\": -3}\n}";
        let at = |path: &str| {
            let p = position(text, offset_of(text, &steps(path), false));
            (p.line, p.column)
        };
        assert_eq!(at(""), (1, 1));
        assert_eq!(at("a"), (2, 8));
        assert_eq!(at("a[2][0]"), (2, 27));
        assert_eq!(at("c.e"), (4, 10));
        assert_eq!(at("c.f"), (3, 8), "a missing key resolves to its enclosing object");
        assert_eq!(at("a[9].x"), (2, 8));
    }
}
