//! Listings of watches and ephemeral znodes. The text of a listing can be many times larger than what it lists, so
//! each path is copied once, and the text is produced piece by piece.

use std::borrow::Cow;

use quorate_core::ids::SessionId;
use quorate_core::peer::Peer;
use quorate_support::logging::escaped;

/// The number of bytes of a path or a text that are formatted at a time.
const PIECE_BYTES: usize = 8 << 10;
/// The memory that a copied path takes besides its text, in bytes.
const PATH_OVERHEAD: usize = 40;

/// What a listing lists.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Subject {
    Ephemerals,
    WatchesBySession,
    WatchesByPath,
}

/// The format of a listing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Format {
    /// The lines of a four-letter word.
    Lines,
    /// The members of a JSON object in the response to an admin command.
    Json,
}

/// Pairs of a session and a path, in output order.
pub(crate) struct Rows {
    subject: Subject,
    paths: Vec<Box<str>>,
    /// Each session with an index into `paths`.
    pairs: Vec<(SessionId, usize)>,
}

impl Rows {
    /// Creates the rows from groups that are already in output order.
    pub(crate) fn new(subject: Subject, groups: impl IntoIterator<Item = (String, Vec<SessionId>)>) -> Self {
        let mut rows = Self { subject, paths: Vec::new(), pairs: Vec::new() };
        groups.into_iter().for_each(|(path, sessions)| rows.push(path.into(), sessions));
        rows
    }

    /// Returns an upper bound on the memory that [`Rows::of`] takes. It is a close one if it exceeds `enough` bytes.
    pub(crate) fn bytes_of(subject: Subject, peer: &Peer, enough: usize) -> usize {
        let (tree, watches, pair) = (peer.tree(), peer.watches(), size_of::<(SessionId, usize)>());
        if subject != Subject::Ephemerals {
            // The paths are sorted before they are copied.
            let paths = || watches.data_watches().map(|(path, _)| path.len() + 2 * PATH_OVERHEAD).sum::<usize>();
            let most = 2 * watches.bytes();
            return if most <= enough { most } else { paths() + watches.count() * pair };
        }
        let fixed = tree.ephemeral_count() * (PATH_OVERHEAD + pair);
        let paths = tree.ephemeral_sessions().flat_map(|session| tree.ephemerals_of(session));
        fixed + if fixed + tree.data_size() <= enough { tree.data_size() } else { paths.map(|path| path.len()).sum() }
    }

    /// Copies a server's watches or ephemeral znodes whose paths are `visible`.
    pub(crate) fn of(subject: Subject, peer: &Peer, visible: impl Fn(&str) -> bool) -> Self {
        let (tree, mut rows) = (peer.tree(), Self::new(subject, []));
        if subject == Subject::Ephemerals {
            for session in tree.ephemeral_sessions() {
                let paths = tree.ephemerals_of(session).filter(|path| visible(path));
                paths.for_each(|path| rows.push(path.into(), [session]));
            }
            return rows;
        }
        let mut watched: Vec<_> = peer.watches().data_watches().filter(|(path, _)| visible(path)).collect();
        watched.sort_unstable_by_key(|(path, _)| *path);
        rows.pairs.reserve_exact(peer.watches().count());
        for (path, links) in watched {
            let mut sessions = links.filter_map(|link| peer.front().session_of(link)).peekable();
            if sessions.peek().is_some() {
                rows.push(path.into(), sessions);
            }
        }
        if subject == Subject::WatchesByPath {
            rows.pairs.sort_unstable_by_key(|(session, path)| (*path, *session));
        } else {
            rows.pairs.sort_unstable();
        }
        rows.pairs.shrink_to_fit();
        rows
    }

    fn push(&mut self, path: Box<str>, sessions: impl IntoIterator<Item = SessionId>) {
        let index = self.paths.len();
        self.paths.push(path);
        self.pairs.extend(sessions.into_iter().map(|session| (session, index)));
    }

    /// Returns the number of sessions or paths by which the rows are grouped.
    pub(crate) fn groups(&self) -> usize {
        (0..self.pairs.len()).filter(|at| self.begins_group(*at)).count()
    }

    fn begins_group(&self, at: usize) -> bool {
        let Some((session, path)) = at.checked_sub(1).map(|previous| self.pairs[previous]) else { return true };
        if self.subject == Subject::WatchesByPath { self.pairs[at].1 != path } else { self.pairs[at].0 != session }
    }

    /// Returns the text before the path of a row, the path if the row shows it, and the text after it.
    fn parts(&self, at: usize, format: Format) -> (Cow<'static, str>, &str, Cow<'static, str>) {
        let (session, path) = (self.pairs[at].0, &*self.paths[self.pairs[at].1]);
        let is_new = self.begins_group(at);
        let close = if at == 0 { "" } else { " ]," };
        match (format, self.subject == Subject::WatchesByPath, is_new) {
            (Format::Lines, true, true) => ("".into(), path, format!("\n\t{session}\n").into()),
            (Format::Lines, true, false) => ("".into(), "", format!("\t{session}\n").into()),
            (Format::Lines, false, true) => {
                let colon = if self.subject == Subject::Ephemerals { ":" } else { "" };
                (format!("{session}{colon}\n\t").into(), path, "\n".into())
            }
            (Format::Lines, false, false) => ("\t".into(), path, "\n".into()),
            (Format::Json, true, true) => {
                (format!("{close}\n    \"").into(), path, format!("\" : [ {}", session.0).into())
            }
            (Format::Json, true, false) => ("".into(), "", format!(", {}", session.0).into()),
            (Format::Json, false, true) => (format!("{close}\n    \"{}\" : [ \"", session.0).into(), path, "\"".into()),
            (Format::Json, false, false) => (", \"".into(), path, "\"".into()),
        }
    }
}

/// A response that consists of a text, rows and another text.
pub(crate) struct Listing {
    head: String,
    rows: Rows,
    format: Format,
    tail: String,
}

/// A position in the text of a [`Listing`].
#[derive(Clone, Copy, Default)]
pub(crate) struct Position {
    /// 0 is the head, and the rows and the tail follow.
    part: usize,
    /// The number of bytes of the part's text or path that have been formatted.
    offset: usize,
}

impl Listing {
    pub(crate) fn lines(head: String, rows: Rows, tail: String) -> Self {
        Self { head, rows, format: Format::Lines, tail }
    }

    /// Creates a listing without rows.
    pub(crate) fn text(text: String) -> Self {
        Self::lines(text, Rows::new(Subject::Ephemerals, []), String::new())
    }

    /// Fills the last empty object in the response to an admin command with the rows.
    pub(crate) fn json(mut response: String, rows: Rows) -> Self {
        let Some(at) = response.rfind("{ }").filter(|_| !rows.pairs.is_empty()) else { return Self::text(response) };
        let tail = format!(" ]\n {}", &response[at + 1..]);
        response.truncate(at + 1);
        Self { head: response, rows, format: Format::Json, tail }
    }

    /// Returns the memory that the listing takes, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        let paths: usize = self.rows.paths.iter().map(|path| path.len() + PATH_OVERHEAD).sum();
        self.head.capacity()
            + self.tail.capacity()
            + paths
            + self.rows.pairs.capacity() * size_of::<(SessionId, usize)>()
    }

    /// Appends the next piece of the text, which may be empty. Returns `false` at the end.
    pub(crate) fn write_piece(&self, position: &mut Position, out: &mut String) -> bool {
        let (Position { part, offset }, count) = (*position, self.rows.pairs.len());
        let ((before, whole, after), format) = match part {
            0 => (("".into(), &*self.head, "".into()), None),
            _ if part <= count => (self.rows.parts(part - 1, self.format), Some(self.format)),
            _ if part == count + 1 => (("".into(), &*self.tail, "".into()), None),
            _ => return false,
        };
        let end = (offset + PIECE_BYTES..whole.len()).find(|at| whole.is_char_boundary(*at)).unwrap_or(whole.len());
        let piece = &whole[offset..end];
        if offset == 0 {
            out.push_str(&before);
        }
        match format {
            None => out.push_str(piece),
            Some(Format::Lines) => out.push_str(&escaped(piece)),
            Some(Format::Json) => {
                let quoted = serde_json::to_string(piece).expect("a string can be serialised");
                out.push_str(&quoted[1..quoted.len() - 1]);
            }
        }
        *position = Position { part, offset: end };
        if end == whole.len() {
            out.push_str(&after);
            *position = Position { part: part + 1, offset: 0 };
        }
        true
    }

    /// Returns the whole text.
    pub(crate) fn to_text(&self) -> String {
        let (mut position, mut text) = (Position::default(), String::new());
        while self.write_piece(&mut position, &mut text) {}
        text
    }
}
