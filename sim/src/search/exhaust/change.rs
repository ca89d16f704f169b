//! The reconfiguration that an exhaustive search may perform.

use std::fmt;
use std::str::FromStr;

/// The maximum number of servers in a search.
const MAX_SERVERS: usize = 9;

/// One character per server, as in scenario files: `v` is a voter, `o` an observer, and `-` a running server that is
/// not a member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Roles([u8; MAX_SERVERS]);

impl Roles {
    fn letters(self) -> impl Iterator<Item = u8> {
        self.0.into_iter().take_while(|letter| *letter != 0)
    }

    fn voters(self) -> impl Iterator<Item = usize> {
        self.letters().enumerate().filter(|(_, letter)| *letter == b'v').map(|(node, _)| node)
    }

    /// Whether every server votes.
    pub(super) fn all_vote(self) -> bool {
        self.letters().all(|letter| letter == b'v')
    }

    /// Returns whether a majority of the voters satisfy the predicate.
    pub(super) fn majority_satisfies(self, predicate: impl Fn(usize) -> bool) -> bool {
        self.voters().filter(|node| predicate(*node)).count() > self.voters().count() / 2
    }

    fn read(text: &str) -> Result<Self, String> {
        if text.len() > MAX_SERVERS || !text.bytes().all(|letter| b"vo-".contains(&letter)) {
            return Err(format!(
                "invalid members {text:?}; expected one character per server (at most {MAX_SERVERS}): v for a voter, o \
                 for an observer, - for a non-member"
            ));
        }
        let mut roles = Self([0; MAX_SERVERS]);
        roles.0[..text.len()].copy_from_slice(text.as_bytes());
        if roles.voters().count() < 2 {
            return Err(format!("invalid members {text:?}; at least two voters are required"));
        }
        Ok(roles)
    }
}

impl fmt::Display for Roles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.letters().try_for_each(|letter| write!(f, "{}", char::from(letter)))
    }
}

/// The members before and after one reconfiguration, written `vv-:vvv`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct MembershipChange {
    pub(super) from: Roles,
    pub(super) to: Roles,
}

impl MembershipChange {
    /// Returns the number of running servers, including non-members.
    #[must_use]
    pub fn servers(self) -> u32 {
        self.from.letters().count() as u32
    }
}

impl fmt::Display for MembershipChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.from, self.to)
    }
}

impl FromStr for MembershipChange {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once(':') {
            Some((from, to)) if from.len() == to.len() => Ok(Self { from: Roles::read(from)?, to: Roles::read(to)? }),
            _ => Err(format!(
                "invalid reconfiguration {text:?}; expected BEFORE:AFTER with the same number of servers on each \
                 side, such as vv-:vvv"
            )),
        }
    }
}
