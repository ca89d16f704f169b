//! Keys for the share of time and memory that clients get, and for rate limits.

use super::limits::{MAX, int, to_usize};
use crate::key::Property::File;
use crate::key::{Key, Rule};

#[rustfmt::skip]
pub(super) static KEYS: &[Key] = &[
    Key::new("quorate.rateLimit.*", File, "", "none", Rule::Text(|s, v| {
            s.peer.limits.fairness.rate_limits.push(v.parse()?);
            Ok(None)
        }),
        "A rate limit with a name of your choice, such as quorate.rateLimit.jobs=50 writes/s for subtree /jobs. \
         Requests over it are delayed and never refused. If the value starts with the word count, they are only \
         counted. The manual's page on overload has the syntax."),
    Key::new("quorate.fairness.turnWork", File, "units", "1048576", int(4096, MAX, |s, v| s.peer.limits.fairness.turn_work = to_usize(v)),
        "The work that one connection may cause before the server turns to others. A unit is the cost of sending \
         one byte, so the default is about a millisecond."),
    Key::new("quorate.fairness.maxOutputBytes", File, "bytes", "1/16 of the memory limit", int(1 << 20, i64::MAX, |s, v| s.peer.limits.fairness.output_bytes = to_usize(v)),
        "The limit on the unsent replies and watch events of all clients. At the limit, large reads wait, and \
         clients that do not read are disconnected."),
    Key::new("quorate.fairness.maxInputBytes", File, "bytes", "1/16 of the memory limit", int(1 << 20, i64::MAX, |s, v| s.peer.limits.fairness.input_bytes = to_usize(v)),
        "The limit on the buffered requests of all clients. It is at least three times jute.maxbuffer. At the \
         limit, large requests wait for memory, and only a client that stalls in the middle of one is disconnected."),
    Key::new("quorate.fairness.maxWatchBytes", File, "bytes", "1/8 of the memory limit", int(1 << 20, i64::MAX, |s, v| s.peer.limits.fairness.watch_bytes = to_usize(v)),
        "The limit on the memory of all watches. Above it, the client whose watches take the most is disconnected."),
];
