//! Rebuilds the tree that a backup holds: the newest readable snapshot, then every transaction logged after it.

use std::fmt;
use std::io;
use std::ops::ControlFlow;
use std::path::Path;
use std::thread;
use std::time::Duration;

use quorate_core::config::TtlForms;
use quorate_core::disk::inspect::{Tear, Verdict};
use quorate_core::ids::{Millis, Zxid};
use quorate_core::tree::Replay;
use quorate_core::tree::{DataTree, DigestCheck};
use quorate_core::wire::snapshot::{FileEncoder, SnapSink, StreamDecoder, Trailer};
use quorate_core::wire::txn::TxnDigest;
use quorate_support::text;

use crate::out::Out;
use crate::reader::{self, CHUNK_BYTES, LogItem, OnDamage};
use crate::sources::{self, DataFile, Durable};
use crate::{Result, snapshot_file};

/// How long a running server gets to finish the record that it was writing while the log was read.
const APPEND_DELAY: Duration = Duration::from_millis(100);

/// The files to read, as the command line names them.
#[derive(Clone, Copy, Debug)]
pub struct Backup<'a> {
    /// A snapshot file, a `dataDir`, or its `version-2`.
    pub path: &'a Path,
    /// The `dataLogDir`, if the logs are not next to the snapshots.
    pub log_dir: Option<&'a Path>,
    /// The last transaction to apply. `None` applies all of them.
    pub to: Option<Zxid>,
}

/// The tree of a backup, and how it was rebuilt.
#[derive(Debug)]
pub(super) struct Replayed {
    pub(super) tree: DataTree,
    /// The snapshot that the replay started from.
    pub(super) source: DataFile,
    pub(super) trailer: Trailer,
    /// The number of transactions applied from the logs.
    pub(super) transactions: u64,
    /// The time of the last transaction applied, if there is one.
    pub(super) time: Option<Millis>,
    /// Whether a newer snapshot was skipped because it is damaged. The logs cover it, so the tree is still complete.
    pub(super) skipped_damage: bool,
}

impl Replayed {
    /// Returns whether the tree's zxid is known. ZooKeeper before 3.6 writes it only into the file's name.
    pub(super) const fn has_zxid(&self) -> bool {
        self.source.zxid.is_some() || self.trailer.bounded
    }
}

/// The damage or gap that keeps a backup from yielding the requested tree.
#[derive(Debug)]
pub(super) struct Incomplete {
    pub(super) what: String,
    /// The last transaction before the damage or gap. It is `None` if no snapshot could be used.
    pub(super) good: Option<Zxid>,
}

impl fmt::Display for Incomplete {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(good) = self.good else { return f.write_str(&self.what) };
        write!(
            f,
            "the backup is damaged or incomplete: {}; use another server's copy, or pass --at {good} to accept the \
             loss of all later transactions",
            self.what
        )
    }
}

/// A result whose inner error describes the damage or gap that makes the backup incomplete. The outer error means that
/// the command could not run.
type Checked<T> = Result<std::result::Result<T, Incomplete>>;

impl<'a> Backup<'a> {
    /// Returns a backup of everything that this file or directory holds.
    pub(crate) const fn at(path: &'a Path) -> Self {
        Self { path, log_dir: None, to: None }
    }

    /// Returns the logs to replay, oldest first. A snapshot file that is named without `--log-dir` has none.
    pub(super) fn logs(&self) -> Result<Vec<DataFile>> {
        match self.log_dir {
            Some(dir) => sources::logs(&[dir.to_path_buf()]),
            None if self.path.is_dir() => sources::logs_in(self.path),
            None => Ok(Vec::new()),
        }
    }

    /// Returns a message if a server's directory has no logs, because its snapshot then probably lacks the newest
    /// transactions.
    pub(super) fn missing_logs(&self) -> Result<Option<String>> {
        if !self.path.is_dir() || !self.logs()?.is_empty() {
            return Ok(None);
        }
        let snapshots = sources::snapshots(self.path)?;
        let Some(newest) = snapshots.last().filter(|_| sources::are_in_data_dir(&snapshots)) else { return Ok(None) };
        Ok(Some(format!(
            "{}: no transaction logs found, so everything written after the newest snapshot is missing; if the server \
             has a dataLogDir, pass it with --log-dir; to use the snapshot alone, name the file {}",
            self.path.display(),
            newest.shown()
        )))
    }

    /// Fails if the directory of the logs hides a newer copy.
    pub(super) fn refuse_nested_copy(&self) -> Result<()> {
        sources::refuse_nested_copy(self.log_dir.unwrap_or(self.path))
    }

    /// Like [`Backup::replay`], but refuses a data directory whose logs are elsewhere, and warns about what a lone file
    /// lacks.
    pub(super) fn replay_for_restore(&self, out: &mut Out) -> Checked<Replayed> {
        self.refuse_nested_copy()?;
        if let Some(missing) = self.missing_logs()? {
            return Err(missing);
        }
        let replayed = self.replay(out)?;
        if let Ok(Replayed { source, tree, trailer, .. }) = &replayed
            && self.logs()?.is_empty()
        {
            let shown = source.shown();
            if source.zxid.is_some() && sources::siblings(&source.path).is_ok_and(|(logs, _)| !logs.is_empty()) {
                out.note(&format!(
                    "warning: {shown}: the logs next to this file are not applied; name its directory to apply them"
                ));
            }
            if trailer.digest.is_some_and(|(_, stored)| stored != tree.digest()) {
                out.note(&format!(
                    "warning: {shown} is a fuzzy snapshot, taken while clients were writing: without its logs, it \
                     holds only parts of the last transactions"
                ));
            }
        }
        Ok(replayed)
    }

    /// Loads the newest usable snapshot and applies the logs, by the rules of a server's recovery.
    pub(super) fn replay(&self, out: &mut Out) -> Checked<Replayed> {
        self.replay_from(self.to, out)
    }

    /// Like [`Backup::replay`], but uses only snapshots that contain no transaction after `limit`.
    pub(super) fn replay_from(&self, limit: Option<Zxid>, out: &mut Out) -> Checked<Replayed> {
        let unusable = |what| Ok(Err(Incomplete { what, good: None }));
        let snapshots = sources::snapshots(self.path)?;
        // Read before the logs are listed: a running server raises the watermark only after it has written the records.
        let durable = match snapshots.last() {
            Some(newest) if self.path.is_dir() => Durable::read(&newest.path)?,
            _ => Durable::default(),
        };
        let logs = self.logs()?;
        logs.iter().try_for_each(sources::refuse_snapshot)?;
        let (mut unreadable, mut skipped_damage) = (Vec::new(), false);
        let candidates = snapshots.partition_point(|source| limit.is_none_or(|limit| source.zxid <= Some(limit)));
        for (index, source) in snapshots[..candidates].iter().enumerate().rev() {
            let mut tree = DataTree::new(0, TtlForms::Extended);
            tree.begin_load();
            let trailer = match snapshot_file::load(source, &mut tree, out)? {
                Ok(trailer) => trailer,
                Err(what) if snapshots.len() == 1 => return unusable(format!("{}: damaged: {what}", source.shown())),
                Err(what) => {
                    skipped_damage |= snapshot_file::report_unreadable(source, &what, out);
                    unreadable.extend(source.zxid);
                    continue;
                }
            };
            let stored = trailer.digest.filter(|(_, digest)| *digest == tree.digest()).map(|(zxid, _)| zxid);
            // A fuzzy snapshot needs the log from the zxid in its name on, which the file does not record.
            // Without logs, trust the content more than the name, which an operator may have chosen.
            let recorded = trailer.last_zxid.or(trailer.digest.map(|(zxid, _)| zxid));
            let base = if logs.is_empty() { recorded.or(source.zxid) } else { source.zxid.or(stored) };
            let base = match base {
                Some(zxid) => zxid,
                None if logs.is_empty() => Zxid::ZERO,
                None => {
                    return Err(format!(
                        "{}: rename the file to snapshot.ZXID, its original name, to apply logs",
                        source.shown()
                    ));
                }
            };
            let end = trailer.end(base);
            if limit.is_some_and(|limit| end > limit) {
                continue;
            }
            // ZooKeeper before 3.6 does not record where a fuzzy snapshot ends, but it ends before the next one begins.
            if limit.is_some() && !trailer.bounded && base != Zxid::ZERO && index + 1 == candidates {
                if index > 0 {
                    continue;
                }
                out.note(&format!(
                    "warning: {} does not record when it was finished, so it may hold parts of later transactions",
                    source.shown()
                ));
            }
            let exact = stored == Some(base) || (base == Zxid::ZERO && tree.digest() == TxnDigest::INITIAL);
            tree.finish_load(if logs.is_empty() { end } else { base }, exact);
            let mut replay = LogReplay::new(tree, end, self.to, unreadable);
            let done = replay.run(&logs, &durable, out)?;
            let (LogReplay { tree, transactions, time, .. }, source) = (replay, source.clone());
            return Ok(done.map(|()| Replayed { tree, source, trailer, transactions, time, skipped_damage }));
        }
        let which = limit.map(|to| format!(" from zxid {to} or earlier")).unwrap_or_default();
        unusable(format!("{}: no readable snapshot{which}", self.path.display()))
    }
}

/// Reads the logs into a tree, and stops where a transaction is missing.
struct LogReplay {
    tree: DataTree,
    /// The newest transaction that the snapshot may contain parts of.
    snapshot_end: Zxid,
    to: Option<Zxid>,
    /// The zxids of newer snapshots that cannot be read.
    unreadable: Vec<Zxid>,
    replay: Replay,
    transactions: u64,
    time: Option<Millis>,
    /// The first transaction whose digest differs from the tree's although no transaction can be missing before it.
    mismatch: Option<Zxid>,
    /// Why the replay stopped, and the last transaction that is known to be correct.
    failure: Option<(String, Zxid)>,
}

impl LogReplay {
    fn new(tree: DataTree, snapshot_end: Zxid, to: Option<Zxid>, unreadable: Vec<Zxid>) -> Self {
        Self {
            replay: Replay::new(tree.last_zxid(), snapshot_end),
            tree,
            snapshot_end,
            to,
            unreadable,
            transactions: 0,
            time: None,
            mismatch: None,
            failure: None,
        }
    }

    fn run(&mut self, logs: &[DataFile], durable: &Durable, out: &mut Out) -> Checked<()> {
        let mut finding = self.read(logs, durable, out)?;
        if finding != Verdict::Whole && !self.is_over() && logs.last().is_some_and(|log| reader::is_fresh(&log.path)) {
            // A running server may have been appending to the log. If more records are readable now, the log was not
            // damaged.
            thread::sleep(APPEND_DELAY);
            let before = self.tree.last_zxid();
            finding = self.read(logs, durable, out)?;
            if self.tree.last_zxid() > before {
                finding = Verdict::Whole;
            }
        }
        if let Some(zxid) = self.mismatch {
            out.note(&format!(
                "warning: from transaction {zxid} on, the tree's digest differs from the one in the log"
            ));
        }
        let last = self.tree.last_zxid();
        let needed = self.unreadable.iter().copied().fold(self.snapshot_end, Zxid::max);
        let (what, good) = match (self.failure.take(), finding, self.to) {
            (Some(failure), ..) => failure,
            (None, _, Some(to)) if to == last => return Ok(Ok(())),
            (None, Verdict::Damaged(what, _) | Verdict::Torn(Tear { what, interrupted: false, .. }), _) => (what, last),
            (None, _, Some(to)) => (format!("the backup has no transaction {to}"), last),
            (None, _, None) if last < needed => {
                (format!("the logs end at {last}, but a snapshot reaches {needed}"), last)
            }
            (None, Verdict::Torn(Tear { what, .. }), None) => {
                out.note(&format!("{what}: ignoring this incomplete last record"));
                return Ok(Ok(()));
            }
            (None, Verdict::Whole, None) => return Ok(Ok(())),
        };
        Ok(Err(Incomplete { what: text::path(&what), good: Some(good) }))
    }

    /// Applies the records that follow the tree's last zxid.
    fn read(&mut self, logs: &[DataFile], durable: &Durable, out: &mut Out) -> Result<Verdict> {
        let base = self.tree.last_zxid();
        let mut check = durable.log_check(base, &[]);
        for (index, log) in logs.iter().enumerate().skip(sources::first_after(logs, base)) {
            let on_damage = OnDamage::Check { check: &mut check, is_newest: index + 1 == logs.len() };
            reader::read(log, on_damage, &mut |item| {
                match item {
                    LogItem::Record(record, _) => self.apply(record.zxid, &record.payload),
                    _ => out.progress(|| format!("{}: replayed up to {}", log.shown(), self.tree.last_zxid())),
                }
                if self.is_over() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })?;
            if self.is_over() || check.is_over() {
                break;
            }
        }
        Ok(check.finish())
    }

    fn is_over(&self) -> bool {
        self.failure.is_some() || self.to == Some(self.tree.last_zxid())
    }

    fn apply(&mut self, zxid: Zxid, payload: &[u8]) {
        if self.is_over() {
            return;
        }
        let last = self.tree.last_zxid();
        if let Some(to) = self.to.filter(|to| zxid > *to) {
            self.failure = Some((format!("the backup has no transaction {to}: {zxid} follows {last}"), last));
            return;
        }
        // Each epoch counts from 1, so the zxids cannot show that transactions are missing here.
        let is_between = |snapshot: &&Zxid| zxid.epoch() != last.epoch() && last < **snapshot && **snapshot < zxid;
        if let Some(snapshot) = self.unreadable.iter().find(is_between) {
            let what = format!("{zxid} follows {last}, and the snapshot {snapshot} between them is unreadable");
            self.failure = Some((what, last));
            return;
        }
        let replayed = match self.replay.apply(&mut self.tree, zxid, payload) {
            Ok(replayed) => replayed,
            Err(e) => {
                self.failure = Some((format!("transaction {zxid} {e}"), last));
                return;
            }
        };
        self.transactions += 1;
        self.time = Some(replayed.time);
        match replayed.unconfirmed {
            _ if replayed.digest != DigestCheck::Differs || self.mismatch.is_some() => {}
            Some(good) => {
                let what = format!(
                    "the digest of transaction {zxid} does not match: a log is missing after {good}, or is another \
                     ensemble's"
                );
                self.failure = Some((what, good.max(self.snapshot_end)));
            }
            None => self.mismatch = Some(zxid),
        }
    }
}

/// Serialises the tree as the body of a snapshot, and passes it to `write` in chunks.
pub(super) fn serialise<E>(
    tree: &mut DataTree,
    mut write: impl FnMut(&[u8]) -> std::result::Result<(), E>,
) -> std::result::Result<(), E> {
    let mut chunk = Vec::new();
    tree.begin_walk();
    loop {
        chunk.clear();
        let done = tree.walk(CHUNK_BYTES, &mut chunk);
        write(&chunk)?;
        if done {
            return Ok(());
        }
    }
}

/// Writes the tree as a snapshot file of this zxid.
pub(super) fn write_snapshot(tree: &mut DataTree, zxid: Zxid, file: &mut impl io::Write) -> io::Result<()> {
    let (mut encoder, header) = FileEncoder::new();
    file.write_all(&header)?;
    serialise(tree, |chunk| {
        encoder.body(chunk);
        file.write_all(chunk)
    })?;
    file.write_all(&encoder.finish(zxid, Some(tree.digest())))
}

/// Feeds the tree to a sink as if it were read from a snapshot file.
pub(super) fn visit(tree: &mut DataTree, sink: &mut impl SnapSink) -> Result<()> {
    let mut decoder = StreamDecoder::new();
    serialise(tree, |chunk| decoder.feed(chunk, sink).map(|_| ()).map_err(|e| e.to_string()))
}
