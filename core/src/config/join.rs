//! The settings of a server that manages its own membership (`quorate serve --join`).

use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::str::FromStr;

use serde::{Deserialize, Serialize};

use super::{Ensemble, Member, MemberKind};
use crate::ids::Sid;

/// The largest size of an ensemble that manages its own membership.
pub const MAX_SIZE: u32 = 15;

/// The quorum port and the election port of an entry that has only a host.
const DEFAULT_PORTS: &str = "2888:3888";

/// How a server finds its ensemble, and learns how large that should be.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JoinOptions {
    /// The servers that may be members.
    pub list: MemberList,
    /// The line with which this server becomes a member: its entry in the list, with its client ports.
    pub own: Member,
    /// Where the desired size comes from.
    pub size: SizeSource,
}

impl JoinOptions {
    /// Returns the text of a configuration as clients read it, if that differs.
    ///
    /// Curator replaces its connect string by the client addresses in that text. It may be unable to use them, from
    /// behind a load balancer or over TLS, so they are left out unless the operator has listed their hosts.
    pub(crate) fn published(&self, text: &[u8]) -> Option<Vec<u8>> {
        let names_host = |entry: &Member| {
            let host = entry.client.as_deref().and_then(|address| address.rsplit_once(':'));
            host.is_some_and(|(host, _)| !matches!(host, "0.0.0.0" | "[::]"))
        };
        let lines = text.split(|byte| *byte == b'\n').filter_map(|line| line.split(|byte| *byte == b';').next());
        (!self.list.entries.iter().all(names_host)).then(|| lines.collect::<Vec<_>>().join(&b'\n'))
    }
}

/// The one source of an ensemble's desired size.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SizeSource {
    /// A znode has the size. Until it exists, the members stay as they are.
    Replicated {
        /// The size with which the ensemble is founded.
        initial: u32,
    },
    /// The driver reads the size, and passes it in
    /// [`AdminCommand::DesiredSize`](crate::event::AdminCommand::DesiredSize).
    External,
}

/// The addresses of the servers that may be members. Position N is server N.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MemberList {
    entries: Vec<Member>,
    is_pattern: bool,
}

impl MemberList {
    /// Returns the entries in order. A pattern has [`MAX_SIZE`] of them.
    #[must_use]
    pub fn entries(&self) -> &[Member] {
        &self.entries
    }

    /// Returns whether the entries come from a pattern, so that their number says nothing about the size.
    #[must_use]
    pub const fn is_pattern(&self) -> bool {
        self.is_pattern
    }

    /// Returns the entry of a server, if the list is long enough.
    #[must_use]
    pub fn entry(&self, sid: Sid) -> Option<&Member> {
        self.entries.iter().find(|entry| entry.sid == sid)
    }

    /// Explains why `member` is not the server that the list has at its position, if the list has one there.
    #[must_use]
    pub fn conflict_with(&self, member: &Member) -> Option<String> {
        let Member { sid, quorum: listed, .. } = self.entry(member.sid)?;
        let agrees = member.quorum_addresses().any(|address| address.eq_ignore_ascii_case(listed));
        (!agrees).then(|| format!("server {sid} is at {}, but this server's list has {listed} there", member.quorum))
    }

    /// Explains why `members` is another ensemble than the one in which the list has server `me`, if it is. Other
    /// members may have moved since the list was written.
    #[must_use]
    pub fn foreign_reason(&self, members: &Ensemble, me: Sid) -> Option<String> {
        let agrees = |member: &Member| self.entry(member.sid).is_some() && self.conflict_with(member).is_none();
        match members.member(me) {
            Some(own) => self.conflict_with(own),
            None if members.members.iter().any(agrees) => None,
            None => members.members.iter().find_map(|member| self.conflict_with(member)),
        }
    }
}

impl FromStr for MemberList {
    type Err = String;

    /// Parses entries that are separated by commas, or one pattern with `{ordinal}` (from 0) or `{id}` (from 1).
    fn from_str(text: &str) -> Result<Self, String> {
        let is_pattern = text.contains("{ordinal}") || text.contains("{id}");
        let expand = |id: u32| text.replace("{ordinal}", &(id - 1).to_string()).replace("{id}", &id.to_string());
        let written: Vec<String> = match (is_pattern, text.contains(',')) {
            (true, true) => return Err("expected either one pattern or a list without patterns".into()),
            (true, false) => (1..=MAX_SIZE).map(expand).collect(),
            (false, _) => text.split(',').map(Into::into).collect(),
        };
        if written.len() > MAX_SIZE as usize {
            return Err(format!("{} servers are too many; expected at most {MAX_SIZE}", written.len()));
        }
        let mut entries: Vec<Member> = Vec::new();
        for (id, text) in (1..).zip(&written) {
            let entry = parse_entry(Sid(id), text.trim())?;
            if entries.iter().any(|earlier| earlier.election.eq_ignore_ascii_case(&entry.election)) {
                return Err(format!("{} is listed twice; give each server its own host or ports", entry.election));
            }
            entries.push(entry);
        }
        Ok(Self { entries, is_pattern })
    }
}

fn parse_entry(sid: Sid, text: &str) -> Result<Member, String> {
    let is_host = !text.contains(':') || text.ends_with(']');
    let line = if is_host { format!("{text}:{DEFAULT_PORTS}") } else { text.into() };
    let is_plain = |entry: &Member| entry.kind == MemberKind::Participant && entry.validate().is_ok();
    Member::parse(sid, &line).ok().filter(|entry| is_plain(entry) && !text.contains(['{', '}', '|'])).ok_or_else(|| {
        format!(
            "cannot parse the entry {text:?}; expected HOST or HOST:QUORUM_PORT:ELECTION_PORT[;CLIENT_PORT], in which \
             {{ordinal}} or {{id}} may stand for a number"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(text: &str) -> MemberList {
        text.parse().expect("a valid list")
    }

    #[test]
    fn position_is_the_server_id() {
        let quorum = |text, id| list(text).entry(Sid(id)).map(|entry| entry.quorum.to_string());
        assert_eq!(quorum("a, b:1:2;3,[::1]", 1).as_deref(), Some("a:2888"));
        assert_eq!(quorum("a, b:1:2;3,[::1]", 2).as_deref(), Some("b:1"));
        assert_eq!(quorum("a, b:1:2;3,[::1]", 3).as_deref(), Some("[::1]:2888"));
        assert_eq!(quorum("a,b", 3), None);
        assert_eq!(quorum("zk-{ordinal}.members", 3).as_deref(), Some("zk-2.members:2888"));
        assert_eq!(quorum("10.0.0.{id}", 15).as_deref(), Some("10.0.0.15:2888"));
    }

    #[test]
    fn malformed_lists_are_refused() {
        let long = "a,b,c,d,e,f,g,h,i,j,k,l,m,n,o,p";
        for text in ["", "a,,b", "a,A", "a:1", "a b", "a:1:1", "a:1:2:observer", "zk-{n}", "a,zk-{id}", "a;1", long] {
            assert!(text.parse::<MemberList>().is_err(), "{text:?}");
        }
    }

    #[test]
    fn only_another_ensemble_is_foreign() {
        let is_foreign =
            |members, me| list("a,b,c").foreign_reason(&Ensemble::read(members).expect("members"), Sid(me)).is_some();
        assert!(!is_foreign("server.1=A:2888:3888\nserver.2=moved:2888:3888", 1));
        assert!(!is_foreign("server.1=a:2888:3888\nserver.2=moved:2888:3888", 3));
        assert!(is_foreign("server.1=a:2888:3888\nserver.2=moved:2888:3888", 2));
        assert!(is_foreign("server.1=x:2888:3888", 3));
    }
}
