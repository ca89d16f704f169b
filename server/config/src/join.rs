//! The configuration of a server that manages its own membership (docs/membership.md).

use std::net::{IpAddr, ToSocketAddrs as _, UdpSocket};

use quorate_core::config::{Ensemble, JoinOptions, Member, MemberKind, MemberList, SizeSource};
use quorate_core::ids::Sid;
use quorate_support::process::host_name;

use crate::ServerConfig;
use crate::build::{ConfigBuilder, MyId};
use crate::options::Options;
pub use crate::options::{ID, LIST, SIZE};
use crate::problem::Origin;

/// Returns where the desired size comes from. By default it is the length of the list, which a pattern lacks.
fn size_source(given: &Options, list: &MemberList) -> Option<SizeSource> {
    let of_list = (!list.is_pattern()).then_some(SizeSource::Replicated { initial: list.entries().len() as u32 });
    given.join_size.as_ref().map(|(source, _)| *source).or(of_list)
}

fn first_label(host: &str) -> &str {
    host.split('.').next().unwrap_or(host)
}

impl ServerConfig {
    /// Returns whether this server manages its own membership.
    #[must_use]
    pub fn joins(&self) -> bool {
        Options::read(&self.properties).join_list.is_some()
    }

    pub(crate) fn join_options(&self, mut given: Options) -> Option<JoinOptions> {
        let list = given.join_list.take()?;
        let own =
            Member { kind: MemberKind::Participant, ..self.peer.ensemble.as_ref()?.member(self.peer.sid)?.clone() };
        Some(JoinOptions { size: size_source(&given, &list)?, list, own })
    }

    /// Returns the name of the StatefulSet whose replicas are the desired size, if there is one.
    #[must_use]
    pub fn stateful_set(&self) -> Option<String> {
        let (SizeSource::External, named) = Options::read(&self.properties).join_size? else { return None };
        let pod = first_label(self.peer.ensemble.as_ref()?.member(self.peer.sid)?.hosts().next()?);
        Some(named.unwrap_or_else(|| pod.rsplit_once('-').map_or(pod, |(name, _)| name).to_owned()))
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
        self.options.join_list.take()
    }

    /// Returns this server's id, and the members that it starts with. Those are the `listed` server lines if they
    /// include it. Otherwise they are observers, which stand in until the server has found its ensemble.
    pub(super) fn join(
        &mut self,
        list: &MemberList,
        listed: Option<Ensemble>,
        my_id: MyId,
    ) -> Result<(Sid, Ensemble), String> {
        let (sid, count) = (self.own_id(list, my_id)?, list.entries().len());
        let size = match size_source(&self.options, list).ok_or("a pattern needs --size, or quorate.join.size")? {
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
            return Ok((sid, listed));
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
        Ok((sid, Ensemble { members, version: 0 }))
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
        let given = self.options.join_id;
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
