//! The configuration of a server that manages its own membership (docs/membership.md).

use std::net::{IpAddr, ToSocketAddrs as _, UdpSocket};

use quorate_core::config::{Ensemble, JoinOptions, Member, MemberKind, MemberList, SizeSource};
use quorate_core::ids::Sid;
use quorate_support::process::host_name;

use crate::ServerConfig;
use crate::build::{ConfigBuilder, MyId};
use crate::problem::Origin;
use crate::settings::join::first_label;

/// The key of `--join`.
pub const LIST: &str = "quorate.join";
/// The key of `--size`.
pub const SIZE: &str = "quorate.join.size";
/// The key of `--id`.
pub const ID: &str = "quorate.join.id";

impl ServerConfig {
    /// Returns whether this server manages its own membership.
    #[must_use]
    pub fn joins(&self) -> bool {
        self.peer.join.is_some()
    }
}

impl ConfigBuilder<'_> {
    /// Applies the settings that [`LIST`] implies, and returns the list.
    pub(super) fn join_list(&mut self) -> Option<MemberList> {
        if !self.origins.contains_key(LIST) {
            let stray = [SIZE, ID].into_iter().find(|key| self.origins.contains_key(key))?;
            self.problem(stray, "needs --join or quorate.join");
            return None;
        }
        let s = &mut self.settings;
        let contrary = [
            ("reconfigEnabled", !s.peer.features.reconfig),
            ("standaloneEnabled", s.standalone_enabled),
            ("peerType", s.peer_type.take() == Some(MemberKind::Observer)),
        ];
        (s.peer.features.reconfig, s.standalone_enabled) = (true, false);
        s.init_limit.get_or_insert(s.peer.timing.init_limit);
        s.sync_limit.get_or_insert(s.peer.timing.sync_limit);
        for (key, is_contrary) in contrary {
            if is_contrary && self.origins.contains_key(key) {
                self.problem(
                    key,
                    "contradicts --join, with which any server becomes a voter by itself; remove this key",
                );
            }
        }
        self.settings.join.list.take()
    }

    /// Returns this server's id, and the members that it starts with.
    pub(super) fn join(
        &mut self,
        list: MemberList,
        listed: Option<Ensemble>,
        my_id: MyId,
    ) -> Result<(Sid, Ensemble), String> {
        let sid = self.own_id(&list, my_id)?;
        let size = self.settings.join.size_source(&list).ok_or("a pattern needs --size, or quorate.join.size")?;
        let members = self.first_members(&list, size, sid, listed)?;
        let own = members.member(sid).map(|own| Member { kind: MemberKind::Participant, ..own.clone() });
        self.settings.peer.join = own.map(|own| JoinOptions { list, own, size });
        Ok((sid, members))
    }

    /// Returns the `listed` server lines if they include this server. Otherwise the members are observers, which stand
    /// in until the server has found its ensemble.
    fn first_members(
        &mut self,
        list: &MemberList,
        size: SizeSource,
        sid: Sid,
        listed: Option<Ensemble>,
    ) -> Result<Ensemble, String> {
        let count = list.entries().len();
        let size = match size {
            SizeSource::Replicated { initial } if initial as usize > count => {
                return Err(format!("the size is {initial}, but the list has only {count} servers"));
            }
            SizeSource::Replicated { initial } => i64::from(initial),
            SizeSource::External => 3,
        };
        if let Some(reason) = listed.as_ref().and_then(|listed| list.foreign_reason(listed, sid)) {
            return Err(format!("in the server lines, {reason}; correct the list, or remove the server lines"));
        }
        let forbids_standalone = matches!(self.origins.get("standaloneEnabled"), Some(Origin::Line(..)));
        if self.file.is_some() && !forbids_standalone && listed.as_ref().is_none_or(|lines| lines.members.len() < 2) {
            let risk = "ZooKeeper ignores this, so after a rollback it would serve this data alone, beside the other \
                servers. Add standaloneEnabled=false to the file, with which it refuses to start";
            self.warn(LIST, risk);
        }
        if let Some(listed) = listed.filter(|listed| listed.is_voter(sid)) {
            return Ok(listed);
        }
        let (s, mut members) = (&self.settings, list.entries()[..count.min(size.max(sid.0) as usize)].to_vec());
        let address = |host: &Option<String>, port| {
            let host = host.as_deref().unwrap_or("0.0.0.0");
            Some(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }.into())
        };
        for member in &mut members {
            member.kind = MemberKind::Observer;
            match (s.client_port, s.secure_client_port) {
                _ if member.has_client_port() => {}
                (0, 0) => member.client = address(&s.client_address, 2181),
                (0, port) => member.secure_client = address(&s.secure_client_address, port),
                (port, _) => member.client = address(&s.client_address, port),
            }
        }
        Ok(Ensemble { members, version: 0 })
    }

    /// Finds this server's position in the list, and checks it against the id of the data directory.
    fn own_id(&self, list: &MemberList, my_id: MyId) -> Result<Sid, String> {
        let only = |is_own: &dyn Fn(&Member) -> bool| {
            let mut matching = list.entries().iter().filter(|entry| is_own(entry));
            matching.next().filter(|_| matching.next().is_none()).map(|entry| entry.sid)
        };
        let name = host_name();
        let is_named =
            |host: &str| host.parse::<IpAddr>().is_err() && first_label(host).eq_ignore_ascii_case(first_label(&name));
        let is_local = |entry: &Member| {
            entry.quorum.to_socket_addrs().is_ok_and(|mut all| all.any(|at| UdpSocket::bind((at.ip(), 0)).is_ok()))
        };
        let stored = if let MyId::Is(sid) = my_id { Some(sid) } else { None };
        let given = self.settings.join.id;
        let found = given.or_else(|| only(&|entry| entry.hosts().any(is_named))).or_else(|| only(&is_local));
        match (found.or(stored), stored) {
            (None, _) => Err(format!(
                "neither this machine's name, {name}, nor its addresses match exactly one member; add it to the list, \
                 or give its position with --id"
            )),
            (Some(sid), _) if list.entry(sid).is_none() => Err(format!("the list has no server {sid}")),
            (Some(sid), Some(stored)) if sid != stored => Err(format!(
                "this is server {sid} of the list, but myid says that the data directory belongs to server {stored}; \
                 correct the list, or start this server with its own volume or an empty one"
            )),
            (Some(sid), _) => Ok(sid),
        }
    }
}
