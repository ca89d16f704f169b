//! The rules of the log that is installed with a snapshot, if the snapshot is older than the log that it replaces.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_core::event::FileName;
use quorate_core::ids::{LinkId, Zxid};
use quorate_core::wire::packet::kind;

use super::{Rule, Scene, Shadow, state_file};
use crate::disk::formats::{self, Install, LOG_HEADER, Place, State};
use crate::judge::protocol::packets::Packet;

#[derive(Debug, Default)]
pub(super) struct IncomingLog {
    /// The last transaction of the sync so far, and whether NEWLEADER has followed it.
    received: Zxid,
    is_complete: bool,
    /// The temporary file and its last record, until the server reports that as durable.
    file: Option<(FileName, Place)>,
    /// The zxid and the payload of each record that the server has yet to report as logged.
    records: VecDeque<(Zxid, Bytes)>,
}

impl IncomingLog {
    pub(super) fn received(&mut self, link: LinkId, packet: &Packet<'_>) {
        match packet.kind {
            _ if link.is_accepted() => {}
            kind::SNAP => *self = Self { received: packet.zxid, ..Self::default() },
            kind::PROPOSAL | kind::INFORM if !self.is_complete => self.received = self.received.max(packet.zxid),
            kind::NEWLEADER => self.is_complete = true,
            _ => {}
        }
    }

    pub(super) fn written(&mut self, name: &FileName, bytes: &Bytes) {
        let file = formats::incoming_log_zxid(&name.name).unwrap_or_default();
        for record in formats::records(bytes, LOG_HEADER) {
            self.records.push_back((record.zxid, bytes.slice_ref(record.payload)));
            self.file = Some((name.clone(), Place { file, zxid: record.zxid, offset: record.end, sum: record.sum }));
        }
    }

    pub(super) fn end(&self) -> Option<Place> {
        self.file.as_ref().map(|(_, end)| *end)
    }
}

impl Shadow {
    /// Returns whether a log is installed that the server has yet to report as logged and durable.
    pub(super) const fn has_unreported_log(&self) -> bool {
        self.incoming_log.file.is_some() && self.receiving.is_none()
    }

    /// Checks that the new history is durable as far as the old one reaches, now that an installation is recorded.
    pub(super) fn check_replaces_log(&self, scene: &mut Scene<'_>, install: Install) {
        let (incoming, old) = (&self.incoming_log, self.log.last);
        if install.zxid >= old {
            return;
        }
        let is_durable = |(file, end): &&(FileName, Place)| {
            let is_named = incoming.records.front().is_some_and(|(first, _)| *first == end.file);
            is_named && (scene.disk.is_damaged(file) || scene.disk.is_durable_up_to(file, end.offset as u64))
        };
        let end = incoming.file.as_ref().filter(is_durable).map_or(install.zxid, |(_, end)| end.zxid);
        let needed = if incoming.is_complete { old.min(incoming.received) } else { old };
        let happened = || format!("the server replaces its log to {old} by a history to {end}");
        scene.rulebook.require(Rule::InstallKeeps, end >= needed, happened);
        self.stores_epoch(scene, end);
    }

    pub(super) fn renames_incoming_log(scene: &mut Scene<'_>, from: &FileName, to: &FileName) {
        let first = formats::incoming_log_zxid(&from.name).filter(|first| formats::log_zxid(&to.name) == Some(*first));
        let spares_log = |bytes: &[u8]| {
            let install = State::read(bytes).and_then(|state| state.install);
            install.is_some_and(|install| Some(install.logs_to) < first)
        };
        scene.require_durable(Rule::InstallOrder, &state_file(), spares_log, "installs a log");
    }

    pub(super) fn reports_installed(&mut self, scene: &mut Scene<'_>, zxid: Zxid) {
        let record = self.incoming_log.records.pop_front().filter(|(next, _)| *next == zxid);
        scene.rulebook.require(Rule::GroupContents, record.is_some(), || format!("the installed log lacks {zxid}"));
        self.log.last = zxid;
        self.lineage.logged(zxid);
        self.lineage.written(zxid, &record.unwrap_or_default().1);
    }

    pub(super) fn reports_installed_end(&mut self, scene: &mut Scene<'_>, zxid: Zxid) {
        let end = self.incoming_log.file.take().map(|(_, end)| end.zxid);
        let is_right = end == Some(zxid) && self.incoming_log.records.is_empty();
        scene.rulebook.require(Rule::GroupReported, is_right, || format!("the server reports {zxid} as durable"));
    }
}
