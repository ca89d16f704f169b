//! Walks a large subtree from its leaves up.

use quorate_core::error::ErrorCode;

use crate::failure::{At as _, Outcome};
use crate::{Client, Error, paths};

/// The number of znodes in one step of a walk.
const STEP: usize = 1000;
/// A subtree is large if the paths and nodes of a [`Subtree`](crate::subtree::Subtree) would take this many bytes.
const LARGE_BYTES: usize = 64 << 20;
/// The bytes that a znode takes there besides its path.
const NODE_BYTES: usize = 128;

/// Empties a subtree in constant memory, however many children a znode has.
#[derive(Debug)]
pub struct Leaves {
    /// Groups of znodes. Each holds children of the one before.
    open: Vec<Vec<String>>,
    /// The number of znodes at the start.
    pub znodes: usize,
}

impl Leaves {
    /// Starts a walk if the subtree is too large to be listed whole, and the server can list it in parts.
    pub fn of_large(client: &Client, root: &str) -> Outcome<Option<Self>> {
        let Some(sample) = client.list_some(root, STEP).at(root)?.filter(|sample| !sample.is_empty()) else {
            return Ok(None);
        };
        let znodes = 1 + usize::try_from(client.all_children_number(root).at(root)?).unwrap_or(0);
        // A list has the names, and the subtree the paths.
        let each = NODE_BYTES + 2 * sample.iter().map(String::len).sum::<usize>() / sample.len();
        Ok((znodes.saturating_mul(each) > LARGE_BYTES).then(|| Self { open: vec![vec![root.to_owned()]], znodes }))
    }

    /// Returns the next znodes that have no children, or none that the client may read. The caller must delete them.
    pub fn next(&mut self, client: &Client) -> Outcome<Option<Vec<String>>> {
        while let Some(group) = self.open.last_mut() {
            let children = some_children(client, group)?;
            if children.is_empty() {
                return Ok(self.open.pop());
            }
            self.open.push(children);
        }
        Ok(None)
    }
}

/// Returns about one step of the children of these znodes, and drops those znodes that no longer exist.
fn some_children(client: &Client, group: &mut Vec<String>) -> Outcome<Vec<String>> {
    let (mut counts, mut last) = (Vec::new(), "");
    let read = client.stats_of_each(group.iter().map(String::as_str), |path, stat| {
        last = path;
        counts.push(stat?.map(|stat| usize::try_from(stat.num_children).unwrap_or(0)));
        Ok(())
    });
    read.at(last)?;
    let mut exists = counts.iter().map(Option::is_some);
    group.retain(|_| exists.next().unwrap_or(false));
    let (mut parents, mut total) = (Vec::new(), 0);
    for (path, count) in group.iter().zip(counts.into_iter().flatten()).filter(|(_, count)| *count > 0) {
        total += count;
        if total <= STEP {
            parents.push(path.as_str());
        } else if parents.is_empty() {
            let some = client.list_some(path, STEP).at(path)?;
            let mut some = some.ok_or(Error::Refused(ErrorCode::Unimplemented)).at(path)?;
            some.retain(|child| paths::parent(child) == Some(path));
            return Ok(some);
        }
    }
    let (mut children, mut last) = (Vec::new(), "");
    let read = client.children_of_each(parents, false, |parent, listed| {
        last = parent;
        children.extend(listed?.0.iter().map(|name| paths::child(parent, name)));
        Ok(())
    });
    read.at(last)?;
    Ok(children)
}
