//! The shell command `deleteall`.

use quorate_client::failure::{At as _, Failure, Outcome};
use quorate_client::leaves::Leaves;
use quorate_client::restore::Step;
use quorate_client::subtree::{Progress, Subtree};
use quorate_client::{Client, Error, Write, frame_limit};
use quorate_core::error::ErrorCode;
use quorate_support::logging::print_error;
use quorate_support::text;

use crate::Shell;
use crate::screen::print_step;
use crate::words::ParsedArgs;

/// The znodes that no server lets a client delete. The root is "".
const RESERVED: [&str; 4] = ["", "/zookeeper", "/zookeeper/config", "/zookeeper/quota"];

const FAILED: &str = "Failed to delete some node(s) in the subtree!";
const CONCURRENT: &str = "another client is changing this subtree; try again";

pub(super) fn delete_all(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    let batch = words.number::<i32>("b").map_err(|_| "-b argument must be an int value".to_owned())?;
    let (client, path) = (&shell.client, &words.args[0]);
    // Fail early. Otherwise the command would delete all descendants and only then fail on the reserved znode.
    if RESERVED.contains(&format!("{}{path}", client.chroot()).trim_end_matches('/')) {
        return Err(Failure::new(format!("{FAILED}\n{path} cannot be deleted; nothing was changed"))
            .hint("run deleteall on each child that you want to delete"));
    }
    if !words.has("dry-run")
        && let Some(mut leaves) = Leaves::of_large(client, path)?
    {
        let mut deletion = Deletion::new(client, path, batch, leaves.znodes);
        // A client that creates znodes as fast would keep this going for ever.
        while deletion.deleted <= 2 * leaves.znodes {
            let Some(paths) = leaves.next(client).map_err(|failure| deletion.failed(failure))? else { return Ok(()) };
            deletion.delete(&paths)?;
        }
        return Err(deletion.failed(Failure::new(FAILED).hint(CONCURRENT)));
    }
    let tree = Subtree::read_all(client, path)?.require_complete()?;
    // Delete children before their parents.
    let all: Vec<String> = tree.nodes.into_iter().rev().map(|node| node.path).collect();
    if words.has("dry-run") {
        all.iter().for_each(|path| print_step(&Step { action: "delete", path }, shell.is_json(words)));
        print_error(&format!("{} would be deleted", text::count(all.len() as u64, "znode")));
        return Ok(());
    }
    // The subtree is listed first even for a recursive remove, which would also delete znodes that the user cannot
    // read.
    let fits_one_batch = batch.is_none_or(|batch| usize::try_from(batch).is_ok_and(|batch| all.len() <= batch));
    if fits_one_batch && client.remove_recursive(path, all.len()).at(path)? {
        return Ok(());
    }
    Deletion::new(client, path, batch, all.len()).delete(&all)
}

/// The deletion of a subtree in batches.
struct Deletion<'a> {
    client: &'a Client,
    root: &'a str,
    /// The limits on the znodes and the bytes of a batch.
    count_max: usize,
    bytes_max: usize,
    /// The longest request that the server is known to accept, in bytes.
    accepted: usize,
    deleted: usize,
    total: usize,
    progress: Progress,
}

impl<'a> Deletion<'a> {
    fn new(client: &'a Client, root: &'a str, batch: Option<i32>, total: usize) -> Self {
        // Probing for a raised `jute.maxbuffer` may cost a connection, so do it only if the user chose the batch size.
        let bytes_max = if batch.is_some() { usize::MAX } else { frame_limit::DEFAULT };
        let count_max = usize::try_from(batch.unwrap_or(1000)).unwrap_or(1).max(1);
        Self { client, root, count_max, bytes_max, accepted: 0, deleted: 0, total, progress: Progress::new("deleted") }
    }

    /// Deletes these znodes in their order.
    fn delete(&mut self, paths: &[String]) -> Outcome {
        let longest = batches(self.client, paths, self.count_max, self.bytes_max).map(|(_, bytes)| bytes).max();
        if let Some(longest) = longest.filter(|longest| *longest > self.accepted) {
            self.accepted = frame_limit::accepted(self.client, longest)?;
            if self.accepted < longest {
                self.bytes_max = self.accepted;
            }
        }
        for (paths, _) in batches(self.client, paths, self.count_max, self.bytes_max) {
            delete_batch(self.client, self.root, paths).map_err(|failure| self.failed(failure))?;
            self.deleted += paths.len();
            self.progress.add(paths.len());
        }
        Ok(())
    }

    fn failed(&self, mut failure: Failure) -> Failure {
        if self.deleted > 0 {
            failure.text += &format!("\n{} of {} znodes were deleted before that", self.deleted, self.total);
        }
        failure
    }
}

/// Splits paths into multis of limited size, each with at least one path, and gives each request's length in bytes.
fn batches<'a>(
    client: &'a Client,
    mut paths: &'a [String],
    count_max: usize,
    bytes_max: usize,
) -> impl Iterator<Item = (&'a [String], usize)> {
    std::iter::from_fn(move || {
        let (mut count, mut bytes) = (0, frame_limit::MULTI_OVERHEAD);
        for path in paths.iter().take(count_max) {
            let more = client.request_len(path, Write::Delete) + frame_limit::OPERATION_OVERHEAD;
            if count > 0 && bytes + more > bytes_max {
                break;
            }
            count += 1;
            bytes += more;
        }
        paths.split_off(..count).filter(|batch| !batch.is_empty()).map(|batch| (batch, bytes))
    })
}

fn delete_batch(client: &Client, root: &str, paths: &[String]) -> Outcome {
    let Err((failed, code)) = client.delete_together(paths).at(root)? else { return Ok(()) };
    // These two errors mean that another client is changing the subtree.
    let is_concurrent = code == ErrorCode::NoNode || code == ErrorCode::NotEmpty;
    let why = Err::<(), _>(Error::Refused(code)).at(&failed).err().map(|f| f.text).unwrap_or_default();
    let failure = Failure::new(format!("{FAILED}\n{why}"));
    Err(if is_concurrent { failure.hint(CONCURRENT) } else { failure })
}
