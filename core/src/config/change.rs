//! Computes the new membership from the active configuration and the arguments of a `reconfig` request
//! (docs/membership.md).
//!
//! The error codes match ZooKeeper's: -5 where ZooKeeper throws an unchecked exception, such as for a malformed number,
//! and -8 for all other invalid input.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use super::{Ensemble, LineError, MAX_MEMBERS, Member, MemberKind};
use crate::config::java_trim;
use crate::error::ErrorCode;
use crate::ids::Sid;

const BAD_ARGUMENTS: ErrorCode = ErrorCode::BadArguments;
/// The error that a client receives when ZooKeeper throws an unchecked exception.
const UNCHECKED_EXCEPTION: ErrorCode = ErrorCode::MarshallingError;

/// The valid range of a member's weight.
const WEIGHTS: core::ops::Range<i64> = 0..1 << 32;

/// The members of an ensemble, keyed by server id.
type Members = BTreeMap<Sid, Member>;

/// The arguments of a `reconfig` request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ReconfigArgs<'a> {
    /// Comma-separated `server.N=…` entries to add. Each replaces any existing member with the same id.
    pub joining: Option<&'a str>,
    /// Comma-separated ids of the servers to remove. They are removed before the joining servers are added.
    pub leaving: Option<&'a str>,
    /// The complete new membership. If it is set, `joining` and `leaving` are ignored.
    pub members: Option<&'a str>,
}

impl Ensemble {
    /// Returns the ensemble that results from a reconfiguration, with the given version. `allow_single_voter`
    /// corresponds to `standaloneEnabled=false`.
    #[doc(hidden)]
    pub fn changed(&self, change: ReconfigArgs<'_>, version: i64, allow_single_voter: bool) -> Result<Self, ErrorCode> {
        let members = match change.members {
            Some(text) => self.non_incremental(text, allow_single_voter)?,
            None => self.incremental(change)?,
        };
        let next = Self { members: members.into_values().collect(), version };
        if next.voters().count() < if allow_single_voter { 1 } else { 2 } { Err(BAD_ARGUMENTS) } else { Ok(next) }
    }

    fn incremental(&self, change: ReconfigArgs<'_>) -> Result<Members, ErrorCode> {
        if self.members.iter().any(|m| m.group.is_some()) {
            return Err(BAD_ARGUMENTS);
        }
        let mut members: Members = self.members.iter().map(|m| (m.sid, m.clone())).collect();
        for id in entries(change.leaving.unwrap_or_default(), ',') {
            members.remove(&parse_id(id)?);
        }
        // Members from a file may share an address, so an address can have several users.
        let mut used: BTreeSet<(String, Sid)> = members.values().flat_map(exclusive_addresses).collect();
        for line in entries(change.joining.unwrap_or_default(), ',') {
            let parts: Vec<&str> = entries(line, '=').collect();
            let [key, value] = parts[..] else { return Err(BAD_ARGUMENTS) };
            let sid = parse_id(key.rsplit('.').next().unwrap_or_default())?;
            let member = member(sid, value)?;
            for released in members.get(&sid).into_iter().flat_map(exclusive_addresses) {
                used.remove(&released);
            }
            let is_taken = |(address, _): (String, Sid)| {
                used.range((address.clone(), Sid(i64::MIN))..=(address, Sid(i64::MAX))).next().is_some()
            };
            if !member.has_client_port() || exclusive_addresses(&member).any(is_taken) {
                return Err(BAD_ARGUMENTS);
            }
            used.extend(exclusive_addresses(&member));
            insert(&mut members, member)?;
        }
        Ok(members)
    }

    /// Parses a complete membership list, whose entries are separated by newlines or commas.
    fn non_incremental(&self, text: &str, allow_single_voter: bool) -> Result<Members, ErrorCode> {
        let mut members = Members::new();
        let (mut groups, mut weights) = (BTreeMap::new(), BTreeMap::new());
        for line in text.split(['\n', '\r', ',']).map(java_trim).filter(|line| !line.is_empty()) {
            let (key, value) =
                line.split_once('=').map(|(key, value)| (java_trim(key), java_trim(value))).ok_or(BAD_ARGUMENTS)?;
            match key.split_once('.') {
                None if key == "version" => {}
                Some(("server", id)) => {
                    let sid = parse_id(id)?;
                    let member = member(sid, value)?;
                    if !member.has_client_port() && self.member(sid).is_none_or(Member::has_client_port) {
                        // Without a client port in any file, the server would serve no clients after its next restart.
                        return Err(BAD_ARGUMENTS);
                    }
                    insert(&mut members, member)?;
                }
                Some(("group", id)) => {
                    let group = parse_id(id)?.0;
                    for sid in value.split(':') {
                        if groups.insert(parse_id(java_trim(sid))?, group).is_some() {
                            return Err(BAD_ARGUMENTS);
                        }
                    }
                }
                Some(("weight", id)) => _ = weights.insert(parse_id(id)?, parse_id(value)?.0),
                _ => return Err(BAD_ARGUMENTS),
            }
        }
        let voters = members.values().filter(|m| m.kind == MemberKind::Participant).count();
        if !members.is_empty() && voters < if allow_single_voter { 1 } else { 2 } && voters < members.len() {
            return Err(UNCHECKED_EXCEPTION);
        }
        if !groups.is_empty() || !weights.is_empty() {
            for member in members.values_mut() {
                member.group = groups.remove(&member.sid);
                member.weight = weights.remove(&member.sid).unwrap_or(1);
                if (member.kind == MemberKind::Participant && member.group.is_none())
                    || !WEIGHTS.contains(&member.weight)
                {
                    return Err(BAD_ARGUMENTS);
                }
            }
            if !groups.is_empty() || !weights.is_empty() {
                return Err(BAD_ARGUMENTS);
            }
        }
        Ok(members)
    }
}

fn entries(text: &str, separator: char) -> impl Iterator<Item = &str> {
    text.split(separator).map(java_trim).filter(|entry| !entry.is_empty())
}

fn parse_id(text: &str) -> Result<Sid, ErrorCode> {
    text.parse().map(Sid).map_err(|_| UNCHECKED_EXCEPTION)
}

/// Parses the server line of a request. Unlike a file, a request cannot have spaces in it.
fn member(sid: Sid, text: &str) -> Result<Member, ErrorCode> {
    if text.contains(char::is_whitespace) {
        return Err(BAD_ARGUMENTS);
    }
    let member = Member::parse(sid, text)
        .map_err(|error| if error == LineError::PortOutOfRange { UNCHECKED_EXCEPTION } else { BAD_ARGUMENTS })?;
    member.validate().map_err(|_| BAD_ARGUMENTS)?;
    Ok(member)
}

fn insert(members: &mut Members, member: Member) -> Result<(), ErrorCode> {
    members.insert(member.sid, member);
    if members.len() > MAX_MEMBERS { Err(BAD_ARGUMENTS) } else { Ok(()) }
}

/// Returns the addresses of a member that no other member may use, each with the member's id. Loopback and wildcard
/// addresses are left out, because every host has them.
fn exclusive_addresses(member: &Member) -> impl Iterator<Item = (String, Sid)> {
    let clients = [&member.client, &member.secure_client].into_iter().filter_map(Option::as_deref);
    let all = member.quorum_addresses().chain(member.election_addresses()).chain(clients);
    all.filter(|address| !is_loopback_or_wildcard(address)).map(|address| (address.into(), member.sid))
}

fn is_loopback_or_wildcard(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host == "localhost" || host == "0.0.0.0" || host.starts_with("127.") || matches!(host, "[::]" | "[::1]")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn three() -> Ensemble {
        Ensemble::read("server.1=a:1:2;3\nserver.2=b:1:2;3\nserver.3=c:1:2;3").expect("three members")
    }
    fn joins(text: &str) -> Result<Ensemble, ErrorCode> {
        three().changed(ReconfigArgs { joining: Some(text), ..ReconfigArgs::default() }, 7, false)
    }

    #[test]
    fn joining_server_replaces_member_with_same_id() {
        let next = joins("server.3=d:1:2:observer;h:9, x.4=e:5:6;7").expect("members");
        assert_eq!(next.version, 7);
        assert_eq!(next.member(Sid(3)).map(|m| (&*m.quorum, m.kind)), Some(("d:1", MemberKind::Observer)));
        assert_eq!(next.member(Sid(4)).and_then(|m| m.client.as_deref()), Some("0.0.0.0:7"));
        let same = three().changed(
            ReconfigArgs { joining: Some("server.1=a:1:2;3"), leaving: Some("1"), members: None },
            8,
            false,
        );
        assert_eq!(same.expect("members").members.len(), 3);
    }

    #[test]
    fn duplicate_addresses_are_rejected() {
        assert_eq!(joins("server.4=a:1:9;10"), Err(ErrorCode::BadArguments));
        assert!(joins("server.4=127.0.0.1:1:9;10,server.5=127.0.0.1:1:9;10").is_ok());
    }

    #[test]
    fn every_voter_must_belong_to_a_group() {
        let all = |text| three().changed(ReconfigArgs { members: Some(text), ..ReconfigArgs::default() }, 7, false);
        let lines = "server.1=a:1:2;3,server.2=b:1:2;3,group.1=1:2,weight.2=0";
        let next = all(lines).expect("members");
        assert_eq!(next.members.iter().map(|m| (m.group, m.weight)).collect::<Vec<_>>(), [(Some(1), 1), (Some(1), 0)]);
        assert_eq!(all("server.1=a:1:2;3,server.2=b:1:2;3,group.1=1"), Err(ErrorCode::BadArguments));
        let incremental = next.changed(ReconfigArgs { leaving: Some("1"), ..ReconfigArgs::default() }, 8, true);
        assert_eq!(incremental, Err(ErrorCode::BadArguments));
    }

    quickcheck::quickcheck! {
        /// For any input from a client, the result is an error or a configuration that every server can parse.
        fn any_text_gives_members_or_an_error(picks: Vec<u8>) -> bool {
            let alphabet = [",", "\n", "server.4=", "4", ".", "=", "d:1:2", ";", "5", "[", "]", ":", "group.1=", "1:2:3", " ", "|"];
            let text: String = picks.iter().map(|p| alphabet[usize::from(*p) % alphabet.len()]).collect();
            let changes = [
                ReconfigArgs { joining: Some(&text), ..ReconfigArgs::default() },
                ReconfigArgs { leaving: Some(&text), ..ReconfigArgs::default() },
                ReconfigArgs { members: Some(&text), ..ReconfigArgs::default() },
            ];
            changes.iter().all(|change| {
                three().changed(*change, 9, true).map_or(true, |next| Ensemble::read(&next.text()) == Some(next))
            })
        }
    }
}
