//! What a server with `--join` waits for, and what an operator can do about it.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use serde::{Deserialize, Serialize};

use super::{FOUNDER, servers};
use crate::config::SizeSource;
use crate::ids::Sid;

/// Why a server waits. The text of each variant names the way out, which the simulator's operator follows.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum Advice {
    /// The server knows neither the size nor a leader.
    NoSize,
    /// These servers may have data, and do not respond.
    Silent(Vec<Sid>),
    /// This server is stopping, or has not read the size.
    Unavailable(Sid),
    /// A server that would not be a member may have data.
    DataAboveSize { server: Sid, size: u32 },
    /// The founder has yet to act.
    NotFounded,
    /// The founder has yet to hear from the servers above this size.
    Checking(u32),
    /// The list of a server differs in this way.
    Disagreement { server: Sid, conflict: String },
    /// The ensemble has the waiting server's id at another address. `line` is the one that it needs.
    NewAddress { server: Sid, conflict: String, line: String },
    /// The stored members contradict the list in this way. `line` is the one that the list gives the server.
    StoredElsewhere { conflict: String, line: String },
    /// The waiting server has set its data aside for the history of this one.
    Kept(Sid),

    /// These servers have the data of several ensembles.
    SeveralEnsembles(Vec<Sid>),
    /// These servers have the data of another ensemble than the waiting one.
    Foreigners(Vec<Sid>),
    /// The waiting server has the data of another ensemble than this one, which has a leader.
    Outsider(Sid),

    /// The waiting server is empty, and these voters elect no leader.
    Empty(Vec<Sid>),
    /// There is no quorum without these voters, which are above the size.
    Surplus(Vec<Sid>),

    /// The ensemble has groups.
    Groups,
    /// These desired servers have not asked for a vote.
    NoApplicants(Vec<Sid>),
    /// The ensemble of this size would have no quorum.
    NoMajority(u32),
    /// The founder has not reported its initial size.
    FounderSilent,
    /// The founder's initial size is too small for an ensemble of `size`.
    FoundsAgain { initial: u32, size: u32 },

    /// The leader has yet to remove the waiting server, which is above this size.
    Removal(u32),
    /// The waiting server is above the size, and has no vote.
    Removed { server: Sid, size: u32, source: SizeSource },
    /// The leader has yet to give the waiting server a vote.
    Promotion,
    /// The waiting server follows, and cannot read the size.
    SizeUnreadable,
    /// The waiting server follows, and no size is set.
    NoVote { server: Sid, source: SizeSource },
}

fn grow(server: Sid, source: SizeSource) -> String {
    match source {
        SizeSource::External => alloc::format!("raise the size to {server}"),
        SizeSource::Replicated { .. } => alloc::format!("run `quorate members resize {server}`"),
    }
}

impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const CHOOSE: &str = "Run `quorate members resolve` to compare the histories and choose one";
        match self {
            Self::NoSize => f.write_str("waiting for the desired size, or for a server that has a leader"),
            Self::Silent(sids) => write!(
                f,
                "waiting for a response from {}, which may have the ensemble's data. Start each one, and check that \
                 its election port is reachable and accepts this server's certificate or password",
                servers(sids)
            ),
            Self::Unavailable(sid) => write!(f, "waiting for server {sid}, which is stopping or has not read the size"),
            Self::DataAboveSize { server, size } => write!(
                f,
                "waiting for server {server}, which is above the size of {size} and may have data. Raise the size to \
                 {server}, or stop that server"
            ),
            Self::NotFounded => write!(f, "waiting for server {FOUNDER} to found the ensemble"),
            Self::Checking(size) => write!(f, "checking that no server above the size of {size} has data"),
            Self::Disagreement { server, conflict } => write!(
                f,
                "the list of this server disagrees with server {server}: {conflict}. Start all servers with the same \
                 --join and --size"
            ),
            Self::NewAddress { server, conflict, line } => write!(
                f,
                "the list of this server disagrees with server {server}: {conflict}. If this machine replaces that \
                 one, run `quorate members add '{line}'`. Otherwise correct --join"
            ),
            Self::StoredElsewhere { conflict, line } => write!(
                f,
                "the data directory belongs to another ensemble, or to this one at other addresses: {conflict}. \
                 Nothing was changed. If only this server has moved, run `quorate members add '{line}'`. If most \
                 have, run `quorate members resolve`. Otherwise correct --join, or start this server with its own \
                 volume or an empty one"
            ),
            Self::Kept(sid) => write!(
                f,
                "waiting for server {sid}, whose history `quorate members resolve` has kept. Start it, and list it in \
                 --join; or run that command again"
            ),
            Self::SeveralEnsembles(sids) => {
                write!(f, "{} have the data of different ensembles. {CHOOSE}", servers(sids))
            }
            Self::Foreigners(sids) => write!(
                f,
                "the data of {} belongs to another ensemble, unless a name leads to the wrong machine. {CHOOSE}",
                servers(sids)
            ),
            Self::Outsider(sid) => write!(
                f,
                "the data directory belongs to another ensemble than that of server {sid}, which has a leader. \
                 Nothing was changed. Check that the names in --join lead to the right machines. If they do, start \
                 this server with its own volume, or compare the histories with `quorate members resolve`"
            ),
            Self::Empty(voters) => write!(
                f,
                "no quorum: this server is empty, so it waits for a leader among the voters ({}). If its volume is \
                 only missing, restart it with that. If most disks are lost, run `quorate members resolve ZOO.CFG \
                 --keep ID` on the server with the newest data, or restore a backup",
                servers(voters)
            ),
            Self::Surplus(sids) => write!(
                f,
                "no quorum: the voters still include {}, above the desired size. Scale back up to {}, or start what \
                 is stopped; shrink again once all servers are ready",
                servers(sids),
                sids.last().copied().unwrap_or_default()
            ),
            Self::Groups => f.write_str("an ensemble with groups is not resized; use `quorate cli reconfig`"),
            Self::NoApplicants(sids) => {
                write!(f, "waiting for {} to start with --join and to be in sync", servers(sids))
            }
            Self::NoMajority(size) => write!(f, "waiting for a majority of the {size} desired servers to be in sync"),
            Self::FounderSilent => write!(
                f,
                "waiting for server {FOUNDER} to report its initial size, before voters are added. Start it with \
                 --join"
            ),
            Self::FoundsAgain { initial, size } => write!(
                f,
                "server {FOUNDER} has an initial size of {initial}, so after a loss of disks it could found a second \
                 ensemble beside one of {size}. Restart it with all {size} servers in --join, and without a smaller \
                 --size"
            ),
            Self::Removal(size) => {
                write!(f, "waiting for the leader to remove this server, which is above the size of {size}")
            }
            Self::Removed { server, size, source } => {
                write!(
                    f,
                    "this server is above the size of {size} and has no vote. Stop it, or {}",
                    grow(*server, *source)
                )
            }
            Self::Promotion => f.write_str("waiting for the leader to make this server a voter"),
            Self::SizeUnreadable => f.write_str("waiting for the desired size, to become a voter"),
            Self::NoVote { server, source } => {
                write!(f, "this server follows without a vote. To make it a voter, {}", grow(*server, *source))
            }
        }
    }
}
