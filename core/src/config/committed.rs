//! Reconciles the configuration that the ensemble has committed with the one that this server was started with.
//!
//! The version of a configuration is the zxid of the reconfiguration that created it. With `reconfigEnabled=true`, the
//! newest committed configuration is active on this server too. Otherwise the server keeps the members from its own
//! file. If they have the same quorums as the committed configuration, the server adopts only its version and text,
//! because other servers reject a leader with an older version. If the quorums differ, the server does not vote until
//! its file is corrected.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::{Configuration, Ensemble, Member};
use crate::config::java_trim;
use crate::ids::Sid;

impl Ensemble {
    /// Parses a configuration in the format of [`Ensemble::text`], as written by any implementation. Returns `None` if
    /// the text is malformed.
    #[must_use]
    pub fn read(text: &str) -> Option<Self> {
        let mut members = BTreeMap::new();
        let (mut groups, mut weights, mut version) = (Vec::new(), Vec::new(), 0);
        for line in text.lines().map(java_trim).filter(|line| !line.is_empty()) {
            let (key, value) = line.split_once('=')?;
            let (key, number) = java_trim(key).split_once('.').unwrap_or((key, "0"));
            let number = number.parse().ok()?;
            match key {
                "server" => _ = members.insert(Sid(number), Member::parse(Sid(number), value).ok()?),
                "group" => {
                    for sid in value.split(':') {
                        groups.push((Sid(java_trim(sid).parse().ok()?), number));
                    }
                }
                "weight" => weights.push((Sid(number), java_trim(value).parse().ok()?)),
                "version" => version = i64::from_str_radix(java_trim(value), 16).ok()?,
                _ => return None,
            }
        }
        for (sid, group) in groups {
            members.get_mut(&sid)?.group = Some(group);
        }
        for (sid, weight) in weights {
            members.get_mut(&sid)?.weight = weight;
        }
        (!members.is_empty()).then(|| Self { members: members.into_values().collect(), version })
    }

    /// Returns the version in the last line of a configuration text, or 0 if there is none.
    pub(crate) fn version_of(text: &[u8]) -> i64 {
        let line = text.rsplit(|b| *b == b'\n').next().unwrap_or_default();
        let digits = line.strip_prefix(b"version=").and_then(|digits| core::str::from_utf8(digits).ok());
        digits.and_then(|digits| i64::from_str_radix(java_trim(digits), 16).ok()).unwrap_or_default()
    }

    /// Returns whether both ensembles have the same quorums.
    #[must_use]
    pub(crate) fn has_quorums_of(&self, other: &Self) -> bool {
        let votes = |m: &Member| (m.sid, m.group, m.group.map(|_| m.weight));
        self.voters().map(votes).eq(other.voters().map(votes))
    }

    /// Returns whether the voter `me` can have a quorum of these members without a majority of the `listed` servers.
    #[must_use]
    #[doc(hidden)]
    pub fn bypasses<'a>(&self, me: Sid, listed: impl Iterator<Item = &'a Member>) -> bool {
        let (all, voters) =
            listed.fold((0, 0), |(all, voters), it| (all + 1, voters + usize::from(self.is_voter(it.sid))));
        self.is_voter(me) && all - voters.min(self.voters().count() / 2 + 1) > all / 2
    }

    /// Returns whether some member has the same id and a common quorum address in both ensembles. This is false for a
    /// data directory that was copied from another ensemble. A wildcard counts only if this one has no other address.
    #[must_use]
    #[doc(hidden)]
    pub fn shares_a_member_with(&self, other: &Self) -> bool {
        let has_only_wildcards = self.members.iter().all(Member::is_wildcard);
        self.members.iter().any(|member| (has_only_wildcards || !member.is_wildcard()) && other.has_line_of(member))
    }

    /// Returns whether a member has the id of `line`, and one of its quorum addresses.
    pub(crate) fn has_line_of(&self, line: &Member) -> bool {
        let overlaps = |own: &Member| own.quorum_addresses().any(|one| line.quorum_addresses().any(|two| one == two));
        self.member(line.sid).is_some_and(overlaps)
    }
}

impl Configuration {
    /// Creates a configuration that keeps the exact text that the ensemble committed.
    #[must_use]
    #[doc(hidden)]
    pub fn in_words(ensemble: Ensemble, text: Bytes) -> Arc<Self> {
        Arc::new(Self { ensemble, text, superseded: false })
    }

    /// Parses a configuration and keeps its exact text. Returns `None` if the text is malformed.
    #[must_use]
    pub fn read(text: Bytes) -> Option<Arc<Self>> {
        Some(Self::in_words(Ensemble::read(core::str::from_utf8(&text).ok()?)?, text))
    }

    /// Returns a configuration with the same members and a different version.
    #[must_use]
    #[doc(hidden)]
    pub fn with_version(&self, version: i64) -> Arc<Self> {
        Self::new(Ensemble { members: self.members.clone(), version })
    }

    /// Returns a configuration that keeps these members but takes the version and text of `newer`, which the ensemble
    /// has committed.
    #[must_use]
    pub(crate) fn with_committed(&self, newer: &Ensemble, text: Bytes) -> Arc<Self> {
        let ensemble = Ensemble { members: self.members.clone(), version: newer.version };
        Arc::new(Self { ensemble, text, superseded: !self.has_quorums_of(newer) })
    }

    /// Returns this configuration with the addresses that `known` has for other servers than `me` whose line is a
    /// wildcard. A leader that calls itself 0.0.0.0 publishes that, and nobody could reach it there.
    pub(crate) fn without_wildcards(self: Arc<Self>, me: Sid, known: &Ensemble) -> Arc<Self> {
        let mut next = self.ensemble.clone();
        for member in next.members.iter_mut().filter(|member| member.sid != me && member.is_wildcard()) {
            let Some(known) = known.member(member.sid) else { continue };
            let Member { quorum, election, alternates, .. } = known.clone();
            (member.quorum, member.election, member.alternates) = (quorum, election, alternates);
        }
        if next == self.ensemble { self } else { Self::new(next) }
    }

    /// Returns whether the ensemble has since committed a configuration with different quorums.
    #[must_use]
    #[doc(hidden)]
    pub const fn is_superseded(&self) -> bool {
        self.superseded
    }

    /// Returns the lines of the message that tells the operator how to adopt the committed configuration `newer`.
    #[must_use]
    #[doc(hidden)]
    pub fn advice(&self, newer: &Ensemble) -> Vec<String> {
        let list = |of: &Ensemble, without: &Ensemble| {
            let ids = of.voters().filter(|m| !without.is_voter(m.sid)).map(|m| format!("{}", m.sid));
            let ids: Vec<String> = ids.collect();
            if ids.is_empty() { "none".into() } else { ids.join(", ") }
        };
        let (added, removed) = (list(newer, self), list(self, newer));
        let version = newer.version;
        let mut lines = Vec::from([format!(
            "the ensemble has committed configuration {version:x}, whose voters differ from this server's startup \
             configuration (added: {added}; removed: {removed}). This server still follows and serves clients, but \
             no longer votes or leads. Replace the server lines in its configuration file or dynamic file with the \
             lines below and restart it, preferably with reconfigEnabled=true like the other servers. To keep this \
             server's member list instead, add version={:x} to that list on every server",
            version.saturating_add(1)
        )]);
        lines.extend(newer.text().lines().map(|line| format!("    {line}")));
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const THREE: &str = "server.1=a:2888:3888:participant;0.0.0.0:2181\nserver.2=b:2888:3888:participant;0.0.0.0:2181\n\
                         server.3=[::1]:2888:3888:observer;0.0.0.0:2181\nversion=100000000";

    fn read(text: &str) -> Ensemble {
        Ensemble::read(text).expect("a configuration")
    }

    #[test]
    fn configuration_text_round_trips() {
        let three = read(THREE);
        assert_eq!(three.text(), THREE);
        assert_eq!(read(&three.text()), three);
        let several = read("server.1=a:1:2|b:3:4:PARTICIPANT\r\nserver.2=c:1:2\nversion=5");
        assert_eq!((&*several.members[0].quorum, &*several.members[0].election), ("a:1", "a:2"));
        let groups =
            "server.1=a:1:2:participant\nserver.2=b:1:2:participant\ngroup.1=1:2\nweight.1=2\nweight.2=1\nversion=0";
        assert_eq!(read(groups).text(), groups);
        for malformed in [
            "",
            "x",
            "server.x=a:1:2",
            "server.1=a",
            "server.1=a:1",
            "version=xyz",
            "colour=red",
            "server.1=a:1:2\ngroup.1=7",
        ] {
            assert_eq!(Ensemble::read(malformed), None, "{malformed}");
        }
    }

    #[test]
    fn quorums_depend_only_on_voters() {
        let three = read(THREE);
        assert!(
            three.has_quorums_of(&read(&THREE.replace("b:2888", "elsewhere:1"))),
            "addresses do not affect quorums"
        );
        assert!(three.has_quorums_of(&read("server.1=x:1:2\nserver.2=y:1:2")), "observers do not affect quorums");
        assert!(!three.has_quorums_of(&read(&THREE.replace("observer", "participant"))));
        assert!(!three.has_quorums_of(&read("server.1=a:1:2\nserver.2=b:1:2\ngroup.1=1:2")));
        assert!(
            three.shares_a_member_with(&read("server.1=a:2888:1"))
                && !three.shares_a_member_with(&read("server.1=z:2888:1"))
        );
        let [alone, with_a, with_b] =
            ["", "server.2=a:1:2", "server.2=b:1:2"].map(|rest| read(&format!("server.1=0.0.0.0:1:2\n{rest}")));
        assert!(alone.shares_a_member_with(&with_a) && !with_a.shares_a_member_with(&with_b));
    }

    #[test]
    fn superseded_configuration_gives_advice_to_the_operator() {
        let own = Configuration::new(read("server.1=a:1:2\nserver.2=b:1:2"));
        let newer = read("server.1=a:1:2\nserver.3=c:1:2\nversion=200000005");
        let known = own.with_committed(&newer, Bytes::from(newer.text()));
        assert!(known.is_superseded() && !own.is_superseded());
        assert_eq!((known.version, known.voters().count()), (0x2_0000_0005, 2));
        let advice = own.advice(&newer);
        assert!(
            advice[0].contains("configuration 200000005") && advice[0].contains("(added: 3; removed: 2)"),
            "{}",
            advice[0]
        );
        assert!(advice[0].contains("add version=200000006"));
        assert_eq!(advice[2], "    server.3=c:1:2:participant");
    }
}
