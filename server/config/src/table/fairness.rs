//! Keys for the share of time and memory that clients get, and for rate limits.

use quorate_core::config::{RateLimit, RateScope};

use super::{MAX, int, to_usize};
use crate::key::Property::File;
use crate::key::{Key, Rule};
use crate::settings::Settings;

#[rustfmt::skip]
pub(super) static KEYS: &[Key] = &[
    Key::new("quorate.rateLimit.*", File, "", "none", Rule::Text(rate_limit),
        "A rate limit with a name of your choice, such as quorate.rateLimit.jobs=50 writes/s for subtree /jobs. \
         Requests over it are delayed and never refused. If the value starts with the word count, they are only \
         counted. The manual's page on overload has the syntax."),
    Key::new("quorate.fairness.turnWork", File, "units", "1048576",
        int(4096, MAX, |s, v| s.peer.limits.fairness.turn_work = to_usize(v)),
        "The work that one connection may cause before the server turns to others. A unit is the cost of sending \
         one byte, so the default is about a millisecond."),
    Key::new("quorate.fairness.maxOutputBytes", File, "bytes", "1/16 of the memory limit",
        int(1 << 20, i64::MAX, |s, v| s.peer.limits.fairness.output_bytes = to_usize(v)),
        "The limit on the unsent replies and watch events of all clients. At the limit, large multiReads wait, \
         and clients that do not read are disconnected."),
    Key::new("quorate.fairness.maxInputBytes", File, "bytes", "1/16 of the memory limit",
        int(1 << 20, i64::MAX, |s, v| s.peer.limits.fairness.input_bytes = to_usize(v)),
        "The limit on the buffered requests of all clients. It is at least three times jute.maxbuffer. At the \
         limit, large requests wait for memory, and only a client that stalls in the middle of one is disconnected."),
    Key::new("quorate.fairness.maxWatchBytes", File, "bytes", "1/8 of the memory limit",
        int(1 << 20, i64::MAX, |s, v| s.peer.limits.fairness.watch_bytes = to_usize(v)),
        "The limit on the memory of all watches. Unless it is set, it is higher beside a small tree and \
         [lower beside a large one](limits.md#all-clients-together). Above it, the client whose watches take the most is disconnected."),
];

fn rate_limit(s: &mut Settings, text: &str) -> Result<Option<String>, String> {
    let limit: RateLimit = text.parse()?;
    let warning = likely_mistake(&limit.scope);
    s.peer.limits.fairness.rate_limits.push(limit);
    Ok(warning)
}

/// Warns about a scope that is valid but probably matches nothing. Paths and ids may contain almost any character, so
/// they reach to the end of the line.
fn likely_mistake(scope: &RateScope) -> Option<String> {
    let (what, text, has_stray_space) = match scope {
        RateScope::Subtree(path) => ("path", path, path.contains(char::is_whitespace)),
        // The name in a certificate often has spaces.
        RateScope::Identity { scheme, id } if scheme == "x509" => {
            ("id", id, [" #", " per ", " for "].iter().any(|words| id.contains(words)))
        }
        RateScope::Identity { id, .. } => ("id", id, id.contains(char::is_whitespace)),
        _ => return None,
    };
    let is_digest = matches!(scope, RateScope::Identity { scheme, .. } if scheme == "digest");
    // The shortest hash is SHA-1's, in Base64.
    let has_password = is_digest && text.split_once(':').is_some_and(|(_, hash)| hash.len() < 28);
    let why = if has_stray_space || text.contains('#') {
        format!(
            "the whole rest of the line is taken as the {what}; a limit has one scope, and a comment needs a line of \
             its own"
        )
    } else if text.contains(['*', '"', '\'']) || (what == "path" && text.contains(',')) {
        format!("the {what} is taken literally, without wildcards, quotes or lists")
    } else if has_password {
        "the id has no valid hash; write the user name alone, or what `quorate digest` prints".to_owned()
    } else {
        return None;
    };
    Some(format!("probably limits nothing: {why}"))
}
