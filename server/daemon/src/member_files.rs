//! Writes the dynamic configuration files ([`DynamicFiles`]), or with `--join` the [`ServerLines`], on a separate
//! thread, so that clients never wait for them.

use std::sync::mpsc::{self, Sender};
use std::thread::{self, JoinHandle};

use quorate_config::ServerConfig;
use quorate_config::dynamic::DynamicFiles;
use quorate_config::stored::ServerLines;
use quorate_core::Ensemble;
use quorate_core::event::Event;
use quorate_core::ids::Epoch;
use tracing::warn;

/// A membership event that the writer thread must record in the files.
enum MembershipEvent {
    Proposed(String),
    Inherited(Option<String>),
    Active(i64, String),
    /// This server has synced with the leader of this epoch, or has become that leader.
    EpochStarted(Epoch),
}

/// A handle to the thread that writes the dynamic configuration files. Dropping it waits until all pending writes are
/// done.
pub struct MemberFiles {
    sender: Option<Sender<MembershipEvent>>,
    writer: Option<JoinHandle<()>>,
}

impl MemberFiles {
    /// Starts the writer thread. Returns `None` if reconfiguration is disabled, the server is standalone or has no
    /// configuration file, or the thread cannot be started.
    #[must_use]
    pub fn of(config: &ServerConfig) -> Option<Self> {
        if config.joins() {
            let lines = ServerLines::new(config);
            return Self::start(move |update| {
                if let MembershipEvent::Active(_, text) = update
                    && let Err(e) = lines.write(&text)
                {
                    warn!(
                        "cannot write the server lines: {e}. Only leaving --join needs them; restart the server first"
                    );
                }
            });
        }
        let (file, members) = (config.file.as_ref()?, config.peer.ensemble.as_ref()?);
        if !config.peer.features.reconfig {
            return None;
        }
        let mut files = DynamicFiles::new(file, config.peer.sid, members);
        let (sid, lines, mut recovered) = (config.peer.sid, members.clone(), None);
        Self::start(move |update| {
            let written = match update {
                // The next start must ask the missing servers again (docs/recovery.md#when-a-server-waits).
                MembershipEvent::Active(version, text)
                    if *recovered.get_or_insert(version) == version
                        && Ensemble::read(&text).is_some_and(|active| active.bypasses(sid, lines.voters())) =>
                {
                    Ok(())
                }
                MembershipEvent::Proposed(text) => files.proposed(&text),
                MembershipEvent::Active(version, text) => files.activate(version, &text),
                MembershipEvent::Inherited(text) => files.inherited(text.as_deref()),
                MembershipEvent::EpochStarted(epoch) => files.term_begins(epoch),
            };
            if let Err(e) = written {
                warn!(
                    "cannot write the dynamic configuration files: {e}. The transaction log has the current \
                     members, but zoo.cfg is out of date: make zoo.cfg and its directory writable for the \
                     server's user, then restart the server"
                );
            }
        })
    }

    fn start(write: impl FnMut(MembershipEvent) + Send + 'static) -> Option<Self> {
        let (sender, receiver) = mpsc::channel();
        let writer =
            thread::Builder::new().name("members".into()).spawn(|| receiver.into_iter().for_each(write)).ok()?;
        Some(Self { sender: Some(sender), writer: Some(writer) })
    }

    /// Passes an event to the writer thread if it concerns the ensemble's membership.
    pub fn event(&self, event: &Event) {
        let text = |text: &[u8]| String::from_utf8_lossy(text).into_owned();
        let update = match event {
            Event::MembersProposed(members) => MembershipEvent::Proposed(text(members)),
            Event::MembersInherited(members) => MembershipEvent::Inherited(members.as_deref().map(text)),
            // The initial configuration has no version until a leader assigns one.
            Event::MembersInForce { version, text: members } if *version > 0 => {
                MembershipEvent::Active(*version, text(members))
            }
            Event::Established { epoch, .. } | Event::UpToDate { epoch, .. } => MembershipEvent::EpochStarted(*epoch),
            _ => return,
        };
        if let Some(sender) = &self.sender {
            // Sending fails only if the writer thread has panicked, which is already in the log.
            let _ = sender.send(update);
        }
    }
}

impl Drop for MemberFiles {
    fn drop(&mut self) {
        self.sender = None;
        if let Some(writer) = self.writer.take() {
            let _ = writer.join();
        }
    }
}
