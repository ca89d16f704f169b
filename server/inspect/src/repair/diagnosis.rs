//! Decides whether a directory is damaged, by running a server's own recovery on it and dropping all writes.

use std::sync::Arc;

use quorate_core::config::PeerConfig;
use quorate_core::disk::StateRecord;
use quorate_core::disk::{DiskEvent, Recovered};
use quorate_core::event::{Dir, DiskOp, DiskReply, Health};
use quorate_net::disk::Files;
use quorate_support::text;

use super::source::{Kind, STATE, Source, names_in};
use crate::Result;
use crate::dry_run::DryRun;
use crate::out::Out;

/// What a server would find in a directory.
#[derive(Debug)]
pub(super) struct Diagnosis {
    pub(super) recovered: Recovered,
    pub(super) state: StateRecord,
    pub(super) damage: Option<String>,
    /// Whether the files show how far the history reached. A server that has begun to replace its damaged files
    /// remembers only that it lost something.
    pub(super) knows_end: bool,
}

impl Diagnosis {
    pub(super) fn of(source: &Source, out: &mut Out) -> Result<Self> {
        let file = source.side_file(STATE)?;
        if file.as_deref().is_some_and(StateRecord::is_newer) {
            return Err(format!("{}: quorate/state is from a newer version of Quorate; use that version", source.name));
        }
        let state = file.as_deref().and_then(StateRecord::decode);
        let is_member = source.kind == Kind::Member;
        let is_corrupt = is_member && file.is_some() && state.is_none();
        // Without the remembered damage, recovery reports only what the files show now.
        let shown = state.map(|state| if state.is_damaged() { state.trusted() } else { state }.encode());
        let (recovered, warning) = recover(source, shown.or(file.filter(|_| is_corrupt)), out)?;
        let found = (recovered.health == Health::Damaged).then(|| {
            let cause = warning.split_once("with a leader: ").map_or(&*warning, |(_, cause)| cause);
            text::path(cause)
        });
        let state = state.unwrap_or_default();
        let remembered = (is_member && found.is_none() && state.is_damaged())
            .then(|| "the server has lost data earlier, and has not synced with a leader since".to_owned());
        Ok(Self { recovered, state, knows_end: remembered.is_none() && !is_corrupt, damage: found.or(remembered) })
    }
}

/// Runs recovery with this content of `quorate/state`. Returns its result and its last warning.
fn recover(source: &Source, state: Option<Vec<u8>>, out: &mut Out) -> Result<(Recovered, String)> {
    // A member reports damage where a standalone server would wait.
    let mut config = PeerConfig { ensemble: Some(Arc::default()), ..source.config.clone().unwrap_or_default() };
    config.storage.autocreate = true;
    let (mut run, mut files) = (DryRun::start(&config), Files::new(source.dirs.clone(), Arc::default()));
    let mut warning = String::new();
    loop {
        let (ticket, op) = run
            .next_op()
            .map_err(|why| format!("{}: {why}; start it, stop it, and run this command again", source.name))?
            .ok_or_else(|| format!("{}: recovery did not finish", source.name))?;
        let reply = match &op {
            DiskOp::List(dir) => {
                let mut names = names_in(source.dirs.path(*dir))?;
                names.retain(|(name, _)| *dir != Dir::Side || name != STATE || state.is_some());
                Ok(DiskReply::Files(names))
            }
            DiskOp::ReadRange(file, ..) if file.dir == Dir::Side && &*file.name == STATE => {
                Ok(DiskReply::Data(state.clone().unwrap_or_default().into()))
            }
            DiskOp::ReadRange(file, at, _) => {
                out.progress(|| format!("{}: checking {}, {} read", source.name, file.name, text::size(*at)));
                files.execute(&op)
            }
            _ => Ok(DiskReply::Done),
        };
        for event in run.complete(ticket, reply).map_err(|why| format!("{}: {why}", source.name))? {
            match event {
                DiskEvent::Recovered(recovered) => return Ok((recovered, warning)),
                DiskEvent::Warning(text) => warning = text,
                _ => {}
            }
        }
    }
}
