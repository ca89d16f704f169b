//! The machines of one deployment, and their `zoo.cfg`.

use std::ops::Range;
use std::sync::Arc;

use quorate_core::config::{Configuration, Ensemble, Member, PeerConfig, SizeSource};
use quorate_core::event::Port;
use quorate_core::ids::Sid;

use super::plan::Deployment;
use crate::base::names::{host_name, port_number};
use crate::spec::setup;

/// What the operator wants of some machines.
#[derive(Debug)]
pub(crate) struct Site {
    pub(crate) machines: Range<usize>,
    pub(crate) deployment: Deployment,
    /// The machines that are to be the voters.
    pub(crate) voters: Vec<usize>,
    /// Whether a list is resized by `members resize`, rather than by `members add` and `remove`.
    pub(super) is_resized_by_size: bool,
    /// The writes that the site has acknowledged since its installation.
    pub(crate) writes: Vec<u64>,
}

impl Site {
    pub(super) const fn new(machines: Range<usize>) -> Self {
        Self {
            machines,
            deployment: Deployment::Lines,
            voters: Vec::new(),
            is_resized_by_size: true,
            writes: Vec::new(),
        }
    }

    pub(crate) const fn sid(&self, n: usize) -> Sid {
        Sid((n - self.machines.start) as i64 + 1)
    }

    pub(super) fn lines(&self, machines: impl IntoIterator<Item = usize>) -> Ensemble {
        let address = |n, port| format!("{}:{}", host_name(n), port_number(port)).into();
        let line = |n| Member::new(self.sid(n), address(n, Port::Quorum), address(n, Port::Election));
        Ensemble { members: machines.into_iter().map(line).collect(), version: 0 }
    }

    /// Returns the `zoo.cfg` that the operator writes for the present voters.
    pub(super) fn file(&self, is_writable: bool) -> File {
        let is_open = self.deployment == Deployment::External;
        let lines = if is_open { self.lines(self.machines.clone()) } else { self.lines(self.voters.iter().copied()) };
        File { deployment: self.deployment, lines: Configuration::new(lines), is_writable, first_version: None }
    }
}

/// A machine's `zoo.cfg`.
#[derive(Clone, Debug)]
pub(crate) struct File {
    pub(crate) deployment: Deployment,
    /// The server lines, or the list of `--join`.
    pub(crate) lines: Arc<Configuration>,
    is_writable: bool,
    /// The version of the first members that the running server has reported.
    first_version: Option<i64>,
}

impl File {
    pub(super) fn configure(&mut self, cfg: &mut PeerConfig) {
        self.first_version = None;
        (cfg.features.lone_voter, cfg.features.reconfig) = (true, !self.deployment.is_fixed());
        cfg.ensemble = (self.deployment != Deployment::Standalone).then(|| self.lines.clone());
        if self.deployment.joins() {
            setup::join(&self.lines, cfg);
        }
        if let Some(join) = cfg.join.as_mut().filter(|_| self.deployment == Deployment::List) {
            join.size = SizeSource::Replicated { initial: self.lines.members.len() as u32 };
        }
    }

    /// Returns the file of a template for these lines, whose names lead to the same machines but are spelled differently.
    pub(super) fn of_template(self, lines: &Ensemble) -> Self {
        let text = lines.text().replace("=s", "=s0");
        Self { lines: Configuration::read(text.into()).expect("valid server lines"), ..self }
    }

    /// Writes the active members of the server `me`, as the real driver does.
    pub(super) fn rewrite(&mut self, me: Sid, active: Arc<Configuration>) {
        let is_first = *self.first_version.get_or_insert(active.version) == active.version;
        let is_doubted = is_first && active.bypasses(me, self.lines.voters());
        if self.deployment == Deployment::Reconfig && self.is_writable && !is_doubted && active.member(me).is_some() {
            self.lines = active;
        }
    }
}
