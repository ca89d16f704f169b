//! The membership notation of a scenario's `reconfig`, with one character per server.
//!
//! | character | role |
//! | --- | --- |
//! | `v`, `o` | voter, observer |
//! | `V`, `O` | voter, observer, with different election and quorum ports |
//! | `0`, `2`, `3` | voter with this weight in group 1, where `v` has weight 1 |
//! | `b`, `c` | voter in group 2, voter in group 3 |
//! | any other | not a member |

use quorate_core::event::Port;

use crate::base::names::{host_name, moved_port_number, port_number};
use crate::base::rng::Stream;
use crate::spec::quorum::Quorum;

/// The prefix of the path of an incremental reconfiguration that removes servers. Their ids follow.
pub(crate) const LEAVING: &str = "leaving=";

/// Returns the group and weight of a voter, or `None` for a non-voter.
fn place(letter: char) -> Option<(usize, u32)> {
    match letter {
        'v' | 'V' => Some((1, 1)),
        '0' | '2' | '3' => Some((1, letter.to_digit(10)?)),
        'b' => Some((2, 1)),
        'c' => Some((3, 1)),
        _ => None,
    }
}

/// Expands the membership notation into configuration lines.
pub(crate) fn members_text(letters: &str) -> String {
    let servers = || (1..).zip(letters.chars());
    let line = |(sid, letter): (usize, char)| {
        let role = if matches!(letter, 'o' | 'O') { "observer" } else { place(letter).map(|_| "participant")? };
        let port = if letter.is_ascii_uppercase() { moved_port_number } else { port_number };
        let (quorum, election, client) = (port(Port::Quorum), port(Port::Election), port(Port::Client));
        Some(format!("server.{sid}={}:{quorum}:{election}:{role};{client}", host_name(sid - 1)))
    };
    let mut lines: Vec<String> = servers().filter_map(line).collect();
    let voters: Vec<(usize, (usize, u32))> = servers().filter_map(|(sid, l)| Some((sid, place(l)?))).collect();
    if voters.iter().any(|(_, place)| *place != (1, 1)) {
        for group in 1..=3 {
            let sids: Vec<String> = voters.iter().filter(|v| v.1.0 == group).map(|v| v.0.to_string()).collect();
            lines.extend((!sids.is_empty()).then(|| format!("group.{group}={}", sids.join(":"))));
        }
        let weight = |(sid, letter)| format!("weight.{sid}={}", place(letter).map_or(1, |(_, weight)| weight));
        lines.extend(servers().filter(|server| line(*server).is_some()).map(weight));
    }
    lines.join("\n")
}

/// Returns the path of an incremental reconfiguration that adds, removes, promotes or demotes one of the `servers`.
/// The first three stay voters, so that every configuration tolerates the loss of one server.
pub(super) fn random_increment(servers: usize, stream: &mut Stream) -> String {
    let n = stream.between(3.min(servers) as u64, servers.max(4) as u64 - 1) as usize;
    match ["v", "v", "o", "-"][stream.index(4)] {
        "-" => format!("{LEAVING}{}", n + 1),
        role => members_text(&("-".repeat(n) + role)),
    }
}

/// Assigns random groups or weights to the voters, such that the ensemble tolerates the loss of any one server. Returns
/// the members unchanged if a few attempts find no such assignment.
pub(super) fn with_random_weights(letters: &str, stream: &mut Stream) -> String {
    const TRIES: usize = 8;
    let choice: &[char] =
        [&['v', 'v', '0'][..], &['v', 'v', '0', '2', '3'], &['v', 'b', 'c', 'b', 'c', '0', '2']][stream.index(3)];
    let mut draw = || letters.chars().map(|l| if l == 'v' { choice[stream.index(choice.len())] } else { l }).collect();
    let tolerates_one_failure = |drawn: &String| {
        let quorum = Quorum::of_members(&members_text(drawn));
        (0..drawn.len()).all(|lost| quorum.is_quorum(|n| n != lost))
    };
    (0..TRIES).map(|_| draw()).find(tolerates_one_failure).unwrap_or_else(|| letters.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notation_expands_to_configuration_lines() {
        assert_eq!(members_text("v-O"), "server.1=s1:2888:3888:participant;2181\nserver.3=s3:2889:3889:observer;2181");
        let text = members_text("0obv");
        assert!(text.ends_with("\ngroup.1=1:4\ngroup.2=3\nweight.1=0\nweight.2=1\nweight.3=1\nweight.4=1"), "{text}");
    }
}
