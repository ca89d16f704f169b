//! The events that the search can choose next, and their text format.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::MembershipChange;

/// An event that can happen next. Servers are numbered from 0 here, and from `s1` in the text format.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub enum Choice {
    /// Delivers the oldest item in flight between a leader and a learner: either bytes or the close of the connection.
    Deliver {
        /// The sending server.
        from: usize,
        /// The receiving server.
        to: usize,
    },
    /// Completes the fsync at the head of a server's disk queue, and the operations up to the next fsync.
    Disk {
        /// The server that owns the disk.
        node: usize,
        /// Whether this is the queue for snapshots rather than for the log.
        bulk: bool,
    },
    /// The client sends a write to an established leader.
    Write {
        /// The leader that receives the write.
        node: usize,
    },
    /// A server loses power.
    Crash {
        /// The server that loses power.
        node: usize,
        /// Whether data that was written but not fsynced survives.
        keep: bool,
    },
    /// A stopped server restarts.
    Restart {
        /// The server that restarts.
        node: usize,
    },
    /// The connections between a leader and a learner break, and both sides notice.
    Cut {
        /// The server with the lower number.
        a: usize,
        /// The server with the higher number.
        b: usize,
    },
    /// Time advances until a message or fsync is pending, or every server is serving.
    Time,
    /// Sets the initial members and plans one reconfiguration. The search never offers this choice, and it is only
    /// allowed as the first one.
    Plan(MembershipChange),
    /// The client sends the planned reconfiguration to an established leader.
    Reconfig {
        /// The leader that receives the request.
        node: usize,
    },
    /// Has no effect, because the servers always have seamless failover. Saved lists of choices begin with it.
    Failover,
}

impl fmt::Display for Choice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Deliver { from, to } => write!(f, "deliver s{} s{}", from + 1, to + 1),
            Self::Disk { node, bulk } => write!(f, "disk s{} {}", node + 1, if *bulk { "bulk" } else { "log" }),
            Self::Write { node } => write!(f, "write s{}", node + 1),
            Self::Crash { node, keep } => write!(f, "crash s{} {}", node + 1, if *keep { "keep" } else { "lose" }),
            Self::Restart { node } => write!(f, "restart s{}", node + 1),
            Self::Cut { a, b } => write!(f, "cut s{} s{}", a + 1, b + 1),
            Self::Time => f.write_str("time"),
            Self::Failover => f.write_str("failover"),
            Self::Plan(change) => write!(f, "plan {change}"),
            Self::Reconfig { node } => write!(f, "reconfig s{}", node + 1),
        }
    }
}

impl From<Choice> for String {
    fn from(choice: Choice) -> Self {
        choice.to_string()
    }
}

impl TryFrom<String> for Choice {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl FromStr for Choice {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let server = |word: &str| {
            let number = word.strip_prefix('s').and_then(|n| n.parse::<usize>().ok());
            number
                .and_then(|n| n.checked_sub(1))
                .ok_or_else(|| format!("invalid server {word:?}; expected a name such as s1"))
        };
        let words: Vec<&str> = text.split(' ').collect();
        match *words {
            ["deliver", from, to] => Ok(Self::Deliver { from: server(from)?, to: server(to)? }),
            ["disk", node, "log"] => Ok(Self::Disk { node: server(node)?, bulk: false }),
            ["disk", node, "bulk"] => Ok(Self::Disk { node: server(node)?, bulk: true }),
            ["write", node] => Ok(Self::Write { node: server(node)? }),
            ["crash", node, "lose"] => Ok(Self::Crash { node: server(node)?, keep: false }),
            ["crash", node, "keep"] => Ok(Self::Crash { node: server(node)?, keep: true }),
            ["restart", node] => Ok(Self::Restart { node: server(node)? }),
            ["cut", a, b] => Ok(Self::Cut { a: server(a)?, b: server(b)? }),
            ["time"] => Ok(Self::Time),
            ["failover"] => Ok(Self::Failover),
            ["plan", change] => change.parse().map(Self::Plan),
            ["reconfig", node] => Ok(Self::Reconfig { node: server(node)? }),
            _ => Err(format!(
                "invalid choice {text:?}; expected one of: deliver FROM TO, disk SERVER log|bulk, write SERVER, \
                 crash SERVER lose|keep, restart SERVER, cut A B, time, failover, plan BEFORE:AFTER, reconfig SERVER"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn choices_round_trip_through_text() {
        let texts = ["deliver s3 s1", "disk s2 log", "disk s2 bulk", "write s3", "crash s1 lose", "crash s1 keep"];
        for text in
            texts.into_iter().chain(["restart s2", "cut s1 s3", "time", "failover", "plan vv-:ovv", "reconfig s2"])
        {
            assert_eq!(text.parse::<Choice>().expect(text).to_string(), text);
        }
        for bad in ["vvv", "vv:vvv", "vvv:v--", "vvv:vvx", "vvé:vvvv", ":", "vvvvvvvvvv:vvvvvvvvvv"] {
            assert!(bad.parse::<MembershipChange>().is_err(), "{bad}");
        }
        for bad in ["", "deliver s1", "deliver 1 2", "disk s0 log", "crash s1", "time s1", "restart  s2"] {
            assert!(bad.parse::<Choice>().is_err(), "{bad}");
        }
    }
}
