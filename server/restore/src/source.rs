//! Reads the tree at a point in time from any kind of source.

use std::cell::RefCell;
use std::path::Path;

use quorate_backup::{At, Cause, Source as BackupSource};
use quorate_client::failure::{Failure, Outcome};
use quorate_core::backup::Candidates;
use quorate_inspect::point::{self, Point, Position, Refusal, State};
use quorate_support::logging::print_error;
use quorate_support::text;
use quorate_support::time::Clock;
use serde::Serialize;

use crate::args::Restore;

/// Returns the failure for a bad command line or an unusable file, which has exit code 2.
pub(crate) fn invalid(what: String) -> Failure {
    Failure { code: 2, ..Failure::new(what) }
}

/// The restored point in JSON.
#[derive(Debug, Serialize)]
pub(crate) struct PositionJson {
    zxid: String,
    time: Option<String>,
}

impl From<Position> for PositionJson {
    fn from(Position { zxid, time }: Position) -> Self {
        Self { zxid: zxid.to_string(), time: time.map(text::time) }
    }
}

/// The source that `--from` names.
pub(crate) struct Source<'a> {
    options: &'a Restore,
    /// `None` for a data directory or a snapshot.
    backup: Option<RefCell<BackupSource>>,
    clock: Clock,
    /// The point that `--at` names.
    at: Point,
}

impl<'a> Source<'a> {
    /// Parses `--at` and opens the source, without reading its tree yet.
    pub(crate) fn open(options: &'a Restore) -> Outcome<Self> {
        let mut source = Self { options, backup: None, clock: Clock::system().map_err(invalid)?, at: Point::Latest };
        if let Some(at) = &options.at {
            source.at = source.parse("--at", at)?;
        }
        if BackupSource::is_backup(&options.from) {
            if options.log_dir.is_some() {
                return Err(invalid(format!("{} is a backup, which has its own logs; omit --log-dir", options.from)));
            }
            let backup = BackupSource::open(&options.from).map_err(|e| source.backup_failure(e, "--at"))?;
            backup.check_manifest();
            source.backup = Some(RefCell::new(backup));
        } else if !options.connection.target.admin.is_empty() {
            return Err(invalid(format!("--admin continues a backup, and {} is not one; omit it", options.from)));
        }
        Ok(source)
    }

    /// Parses the value of `flag`, and tells the user how a time was understood.
    pub(crate) fn parse(&self, flag: &str, text: &str) -> Outcome<Point> {
        self.clock.point(flag, text).map_err(invalid)
    }

    /// Rebuilds the tree at the point of `--at`.
    pub(crate) fn read(&self) -> Outcome<State> {
        self.read_at(self.at, "--at")
    }

    /// Rebuilds the tree at the point that `flag` has named, and tells the user which transaction that is.
    pub(crate) fn read_at(&self, point: Point, flag: &str) -> Outcome<State> {
        let state = match &self.backup {
            Some(backup) => self.read_backup(&mut backup.borrow_mut(), point).map_err(|e| self.backup_failure(e, flag)),
            None => point::state_at(Path::new(&self.options.from), self.options.log_dir.as_deref(), point)
                .map_err(|refusal| self.failure(refusal, flag)),
        }?;
        print_error(&format!("read {} up to {}", text::name(&self.options.from), self.describe(state.position)));
        Ok(state)
    }

    fn read_backup(&self, backup: &mut BackupSource, point: Point) -> Result<State, quorate_backup::Error> {
        let at = match point {
            Point::Latest => At::Latest,
            Point::Zxid(zxid) => At::Zxid(zxid),
            Point::Time(time) => At::Time(time),
        };
        let error = match self.read_listed(backup, at) {
            Err(error) if matches!(error.cause, None | Some(Cause::AfterEnd)) => error,
            read => return read,
        };
        let Some(mut whole) = backup.with_unlisted_files() else { return Err(error) };
        // An earlier point must not pass for the newest one.
        let end = |source: &BackupSource| source.ranges().last().map(|range| range.last.zxid);
        let at = end(backup).filter(|listed| at == At::Latest && end(&whole) < Some(*listed)).map_or(at, At::Zxid);
        match self.read_listed(&mut whole, at) {
            Ok(state) => {
                whole.check_manifest();
                Ok(state)
            }
            Err(other) => Err(quorate_backup::Error { nearest: other.nearest.or(error.nearest), ..error }),
        }
    }

    fn read_listed(&self, backup: &mut BackupSource, at: At) -> Result<State, quorate_backup::Error> {
        let found = match (backup.resolve(at), self.options.later_transactions()) {
            (Err(mut error), Some(connection)) if error.cause == Some(Cause::AfterEnd) => {
                print_error(&"the backup ends before that point; reading the rest from the servers");
                if let Err(failure) = backup.extend(connection, at) {
                    error.message += &format!(", and the servers' log cannot be read: {failure}");
                    return Err(error);
                }
                backup.resolve(at).map_err(|error| quorate_backup::Error {
                    cause: error.cause.filter(|cause| *cause != Cause::AfterEnd),
                    ..error
                })
            }
            (resolved, _) => resolved,
        }?;
        let tree = backup.tree(found.zxid)?;
        let newest_epoch = backup.ranges().last().map_or(found.zxid, |range| range.last.zxid).epoch();
        Ok(State { tree, position: position(found), has_zxid: true, newest_epoch })
    }

    fn backup_failure(&self, error: quorate_backup::Error, flag: &str) -> Failure {
        let (cause, nearest) = (error.cause.clone().filter(|_| !error.is_usage), error.nearest.map(position));
        let failure = self.failure(refusal(error), flag);
        match (cause, nearest) {
            (Some(Cause::Unreadable), _) => {
                failure.hint("this says nothing about the files; try again once the backup can be read")
            }
            (Some(Cause::AfterEnd), Some(end)) => failure.hint(format!(
                "if the servers still have the later transactions, name their admin ports with --admin, as an \
                 administrator; otherwise the nearest point that can be restored is {}: pass {flag} {}",
                self.describe(end),
                end.zxid
            )),
            _ => failure,
        }
    }

    /// Describes a transaction by its zxid and its local time.
    pub(crate) fn describe(&self, Position { zxid, time }: Position) -> String {
        match time {
            Some(time) => format!("zxid {zxid} ({})", self.clock.format(time)),
            None => format!("zxid {zxid}"),
        }
    }

    /// Returns the failure for a znode that cannot be used as it was at `position`.
    pub(crate) fn unusable_znode(&self, why: &str, position: Position) -> Failure {
        Failure::new(format!("at {}, {why}; nothing was changed", self.describe(position)))
            .hint("check --path, or choose another time; --compare lists what changed between two times")
    }

    fn failure(&self, refusal: Refusal, flag: &str) -> Failure {
        let (what, nearest) = match refusal {
            Refusal::Unreadable(what) => return invalid(what),
            Refusal::Unavailable { what, nearest, candidates } if candidates.is_empty() => (what, nearest),
            Refusal::Unavailable { candidates, .. } => {
                let what = Candidates::explain(&candidates, &|point| {
                    self.describe(Position { zxid: point.zxid, time: Some(point.time) })
                });
                return Failure::new(format!("cannot restore from {}: {what}; nothing was changed", self.options.from))
                    .hint(format!(
                        "pass one of these zxids to {flag}; --compare lists what changed between two of them"
                    ));
            }
        };
        let from = &self.options.from;
        let what = what.strip_prefix(&format!("{from}: ")).unwrap_or(&what);
        let failure = Failure::new(format!("cannot restore from {from}: {what}; nothing was changed"));
        match nearest {
            Some(nearest) => failure.hint(format!(
                "the nearest point that can be restored is {}: pass {flag} {}",
                self.describe(nearest),
                nearest.zxid
            )),
            None => failure.hint("no point can be restored from this source; use another backup or server"),
        }
    }
}

fn position(point: quorate_backup::Point) -> Position {
    Position { zxid: point.zxid, time: Some(point.time) }
}

fn refusal(error: quorate_backup::Error) -> Refusal {
    if error.is_usage {
        return Refusal::Unreadable(error.message);
    }
    let candidates = if let Some(Cause::Ambiguous(points)) = error.cause { points } else { Vec::new() };
    Refusal::Unavailable { what: error.message, nearest: error.nearest.map(position), candidates }
}
