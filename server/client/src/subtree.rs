//! Reads a whole subtree: with one recursive list, or level by level with pipelined requests.

use std::collections::HashMap;

use quorate_core::error::ErrorCode;
use quorate_support::progress;

use crate::failure::{At as _, Outcome};
use crate::{Client, Error, paths};

/// Counts the znodes that a long-running command has processed, and reports progress on standard error.
pub struct Progress {
    verb: &'static str,
    done: usize,
    pace: progress::Progress,
}

impl Progress {
    /// Starts counting. `verb` begins each progress message, as in "deleted 100 znodes so far".
    pub fn new(verb: &'static str) -> Self {
        Self { verb, done: 0, pace: progress::Progress::start() }
    }

    /// Counts `more` znodes, and prints a progress message if one is due.
    pub fn add(&mut self, more: usize) {
        self.done += more;
        if self.pace.is_due() {
            progress::note(&format!("{} {} znodes so far", self.verb, self.done));
        }
    }
}

/// One znode of a subtree.
pub struct Node {
    /// The full path of the znode, relative to the chroot.
    pub path: String,
    /// The indexes of the children in [`Subtree::nodes`], sorted by name.
    pub children: Vec<usize>,
    /// The error with which the server refused to list the children, if it did.
    pub refused: Option<ErrorCode>,
}

/// A znode and its descendants. The subtree is not read atomically, so other clients may change it meanwhile.
pub struct Subtree {
    /// The znodes in breadth-first order, starting with the root.
    pub nodes: Vec<Node>,
}

/// Appends the children of the znode at index `parent`, sorted by name.
fn add_children(nodes: &mut Vec<Node>, parent: usize, mut names: Vec<String>) {
    names.sort_unstable();
    for name in names {
        let (index, child) = (nodes.len(), Node::new(paths::child(&nodes[parent].path, &name)));
        nodes[parent].children.push(index);
        nodes.push(child);
    }
}

impl Subtree {
    /// Reads the znode `root` and all its descendants, with one recursive list if the server can list them all.
    pub fn read_all(client: &Client, root: &str) -> Outcome<Self> {
        let Some(descendants) = client.list_recursive(root).at(root)? else {
            return Self::read(client, root, false, usize::MAX);
        };
        let mut children: HashMap<&str, Vec<String>> = HashMap::new();
        for (parent, name) in descendants.iter().filter_map(|path| path.rsplit_once('/')) {
            children.entry(parent).or_default().push(name.to_owned());
        }
        let (mut nodes, mut at) = (vec![Node::new(root.to_owned())], 0);
        while at < nodes.len() {
            let names = children.remove(nodes[at].path.trim_end_matches('/')).unwrap_or_default();
            add_children(&mut nodes, at, names);
            at += 1;
        }
        Ok(Self { nodes })
    }

    /// Reads the znode `root` and up to `depth` levels of its descendants.
    pub fn read(client: &Client, root: &str, watch: bool, depth: usize) -> Outcome<Self> {
        paths::check(root).map_err(Error::Invalid).at(root)?;
        let mut nodes = vec![Node::new(root.to_owned())];
        let mut progress = Progress::new("found");
        let (mut first, mut level) = (0, 0);
        // The root is read even at depth 0, to check that it exists.
        while first < nodes.len() && (level < depth || level == 0) {
            let end = nodes.len();
            let mut found = Vec::new();
            let parents = nodes[first..end].iter().map(|node| node.path.as_str());
            let read = client.children_of_each(parents, watch, |path, answer| {
                progress.add(1);
                found.push(match answer {
                    // The znode was deleted after its parent was listed.
                    Err(Error::Refused(ErrorCode::NoNode)) if path != root => Ok(Vec::new()),
                    Err(Error::Refused(code)) if path != root => Err(code),
                    other => Ok(other?.0),
                });
                Ok(())
            });
            read.at(root)?;
            for (at, found) in (first..end).zip(found) {
                match found {
                    Ok(names) if level < depth => add_children(&mut nodes, at, names),
                    Ok(_) => {}
                    Err(code) => nodes[at].refused = Some(code),
                }
            }
            first = end;
            level += 1;
        }
        Ok(Self { nodes })
    }

    /// Fails if the server refused to list any part of the subtree, so that a partial subtree is not mistaken for a
    /// complete one.
    pub fn require_complete(self) -> Outcome<Self> {
        self.nodes.iter().try_for_each(Node::check_listed)?;
        Ok(self)
    }

    /// Returns the znodes in the order of `ls -R`: all children of a znode, then the descendants of each child. The
    /// list stops with a failure at the first znode whose children could not be listed.
    pub fn in_zkcli_order(&self) -> (Vec<&Node>, Outcome) {
        let mut order = vec![&self.nodes[0]];
        let mut open = vec![0];
        while let Some(at) = open.pop() {
            let node = &self.nodes[at];
            if let Err(failure) = node.check_listed() {
                return (order, Err(failure));
            }
            order.extend(node.children.iter().map(|child| &self.nodes[*child]));
            open.extend(node.children.iter().rev());
        }
        (order, Ok(()))
    }
}

impl Node {
    const fn new(path: String) -> Self {
        Self { path, children: Vec::new(), refused: None }
    }

    /// Fails if the server refused to list the children of this znode.
    pub(crate) fn check_listed(&self) -> Outcome {
        self.refused.map_or(Ok(()), |code| Err(Error::Refused(code)).at(&self.path))
    }
}
