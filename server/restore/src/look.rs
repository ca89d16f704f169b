//! Reads from an earlier tree without restoring it: `--show`, `--data`, `--export` and `--compare`.

use std::path::Path;

use quorate_client::export::Export;
use quorate_client::failure::{Failure, Outcome};
use quorate_client::paths;
use quorate_inspect::point::State;
use quorate_support::text;

use crate::args::Restore;
use crate::source::Source;

fn missing(options: &Restore, source: &Source<'_>, state: &State) -> Failure {
    source.unusable_znode(&format!("{} did not exist", text::name(options.root())), state.position)
}

/// Prints one znode.
pub(crate) fn show(options: &Restore, source: &Source<'_>) -> Outcome {
    let mut state = source.read()?;
    let found = quorate_inspect::print_znode(&mut state.tree, options.root(), options.data, options.json)?;
    if found { Ok(()) } else { Err(missing(options, source, &state)) }
}

/// Writes a subtree as the shell's `export` does: without ephemeral znodes, and without `/zookeeper` unless it is
/// named.
pub(crate) fn export(options: &Restore, source: &Source<'_>, file: &Path) -> Outcome {
    let (root, state) = (options.root(), source.read()?);
    let top = state.tree.node(root).ok_or_else(|| missing(options, source, &state))?;
    let mut export = Export::create(root, Some(file).filter(|file| *file != Path::new("-")))?;
    // The order is breadth-first and by name, as in the shell, so that `diff` can compare the two exports.
    let (mut level, mut ephemeral) = (vec![top], 0);
    while !level.is_empty() {
        let mut next = Vec::new();
        for node in level {
            let path = node.path();
            if state.tree.is_ephemeral(&node) {
                ephemeral += 1;
            } else if root != "/" || !paths::is_system(&path) {
                export.add(&path, node.data(), Some(node.acl()))?;
                let first = next.len();
                next.extend(std::iter::successors(node.first_child(), |child| child.younger()));
                next[first..].sort_unstable_by_key(|child| child.name());
            }
        }
        level = next;
    }
    export.finish(ephemeral)
}

/// Lists the znodes that differ between `--at` and the point `other`.
pub(crate) fn compare(options: &Restore, source: &Source<'_>, other: &str) -> Outcome {
    let other = source.parse("--compare", other)?;
    let (mut old, mut new) = (source.read()?, source.read_at(other, "--compare")?);
    let root = options.root();
    if old.tree.node(root).is_none() && new.tree.node(root).is_none() {
        return Err(Failure::new(format!("{} did not exist at either time", text::name(root))));
    }
    Ok(quorate_inspect::print_differences(&mut old.tree, &mut new.tree, root, options.json)?)
}
