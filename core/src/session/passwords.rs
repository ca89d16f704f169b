//! Session passwords (docs/logins.md#session-passwords).
//!
//! ZooKeeper derives a session's password from its id, which the `stat` of every ephemeral znode shows. Quorate hashes
//! the id with a key that only the servers have. A client keeps the password of its latest handshake, and must be able
//! to move to any member. So the secret one is given out only while all members can check it, and each change between
//! the two reconnects the clients before the old password stops counting.

use alloc::vec::Vec;
use core::fmt;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::config::PeerConfig;
use crate::ids::{Millis, SessionId};
use crate::jute::{Put as _, Reader};
use crate::wire::password::password as derived;

/// Which passwords an ensemble gives out. The numbers are those in files and packets.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PasswordStage {
    /// Other software may have run, so only a leader can tell. It counts as `Derived`.
    #[default]
    Unknown = 0,
    /// Derived ones, until every member is known to check secret ones.
    Derived = 1,
    /// Secret ones, but clients may still have derived ones.
    BecomingSecret = 2,
    /// Secret ones, and no others are accepted.
    Secret = 3,
    /// Derived ones for a rollback, but clients may still have secret ones.
    PreparingRollback = 4,
    /// Every client has a derived one. That stays so until the rollback begins or is cancelled.
    ReadyForRollback = 5,
}

use PasswordStage::{BecomingSecret, Derived, PreparingRollback, ReadyForRollback, Secret, Unknown};

/// What a leader knows when it reviews the stage.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Facts {
    /// Whether a learner cannot check secret passwords.
    pub(crate) has_other_software: bool,
    /// Whether such a learner has just connected. One that was there before is no sign that a rollback has begun.
    pub(crate) has_met_other_software: bool,
    pub(crate) can_all_members_check: bool,
    /// Whether the history is empty. A new ensemble need not wait for its last member.
    pub(crate) is_new: bool,
    /// Whether every session has had a handshake in the present stage, or has expired.
    pub(crate) have_clients_reconnected: bool,
}

impl PasswordStage {
    pub(crate) const fn next(self, facts: Facts) -> Self {
        match self {
            PreparingRollback if facts.have_clients_reconnected => ReadyForRollback,
            PreparingRollback => self,
            ReadyForRollback if !facts.has_met_other_software => self,
            _ if facts.has_other_software => Derived,
            Unknown | Derived if facts.is_new => Secret,
            Unknown | Derived if facts.can_all_members_check => BecomingSecret,
            Unknown => Derived,
            BecomingSecret if facts.have_clients_reconnected => Secret,
            _ => self,
        }
    }

    /// Returns the stage after an operator has announced a rollback, or has cancelled it.
    pub(crate) const fn with_rollback(self, is_planned: bool) -> Self {
        match (self.is_for_rollback(), is_planned) {
            (false, true) => PreparingRollback,
            (true, false) => Derived,
            _ => self,
        }
    }

    /// Returns whether an operator has asked for derived passwords.
    #[must_use]
    pub const fn is_for_rollback(self) -> bool {
        matches!(self, PreparingRollback | ReadyForRollback)
    }

    pub(crate) const fn gives_secret(self) -> bool {
        matches!(self, BecomingSecret | Secret)
    }

    /// Returns whether a connection whose client has the other password must be closed.
    #[must_use]
    pub const fn is_changing(self) -> bool {
        matches!(self, BecomingSecret | PreparingRollback)
    }
}

/// The key and the stage of an ensemble. The leader decides both, and every server stores them.
#[derive(Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Passwords {
    key: Option<[u8; 16]>,
    pub(crate) stage: PasswordStage,
}

impl fmt::Debug for Passwords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.stage.fmt(f)
    }
}

fn hash(key: &[u8; 16], data: &[u8]) -> [u8; 16] {
    *Sha256::new().chain_update(key).chain_update(data).finalize().first_chunk().expect("a digest has 32 bytes")
}

impl Passwords {
    /// Returns a learner's passwords for a leader that does not know its stage. If the leader has a key, other software
    /// has run here. The learner may have missed that rollback, so clients may have derived passwords.
    pub(crate) fn adopt(self, theirs: Self) -> Self {
        if self.key.is_some() && theirs.stage == Secret { theirs.in_stage(BecomingSecret) } else { theirs }
    }

    pub(crate) const fn in_stage(self, stage: PasswordStage) -> Self {
        Self { stage, ..self }
    }

    /// Returns these passwords with a new key, unless they have one.
    pub(crate) fn with_key(self, cfg: &PeerConfig, wall_ms: Millis) -> Self {
        let new = || hash(&cfg.entropy, [cfg.seed.to_be_bytes(), wall_ms.to_be_bytes()].as_flattened());
        Self { key: self.key.or_else(|| Some(new())), ..self }
    }

    fn secret(&self, session: SessionId) -> Option<[u8; 16]> {
        self.key.map(|key| hash(&key, &session.0.to_be_bytes()))
    }

    /// Returns the password that a handshake gives out.
    pub(crate) fn of(&self, session: SessionId) -> [u8; 16] {
        self.secret(session).filter(|_| self.stage.gives_secret()).unwrap_or_else(|| derived(session))
    }

    pub(crate) fn accepts(&self, session: SessionId, password: &[u8]) -> bool {
        // One comparison of numbers, whose time does not depend on the first wrong byte.
        let given = password.try_into().ok().map(u128::from_ne_bytes);
        let valid = self.secret(session).into_iter().chain((self.stage != Secret).then(|| derived(session)));
        valid.map(u128::from_ne_bytes).any(|valid| given == Some(valid))
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.key.unwrap_or_default());
        out.put_i32(self.stage as i32);
    }

    pub(crate) fn decode(r: &mut Reader<'_>) -> Option<Self> {
        let (halves, number) = ([r.i64().ok()?, r.i64().ok()?].map(i64::to_be_bytes), r.i32().ok()?);
        let key = halves.as_flattened().try_into().ok().filter(|key| *key != [0; 16]);
        let stages = [Derived, BecomingSecret, Secret, PreparingRollback, ReadyForRollback];
        let stage = stages.into_iter().find(|stage| *stage as i32 == number && key.is_some()).unwrap_or_default();
        Some(Self { key, stage })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STAGES: [PasswordStage; 6] = [Unknown, Derived, BecomingSecret, Secret, PreparingRollback, ReadyForRollback];
    const SESSION: SessionId = SessionId(0x0100_0015_a2ea_0000);

    fn passwords(entropy: u8, stage: PasswordStage) -> Passwords {
        Passwords::default()
            .with_key(&PeerConfig { entropy: [entropy; 16], ..PeerConfig::default() }, 0)
            .in_stage(stage)
    }

    #[test]
    fn a_secret_password_fits_one_session_of_one_ensemble() {
        let own = passwords(1, Secret);
        assert!(own.accepts(SESSION, &own.of(SESSION)));
        for wrong in [derived(SESSION), passwords(2, Secret).of(SESSION), own.of(SessionId(SESSION.0 + 1)), [0; 16]] {
            assert!(!own.accepts(SESSION, &wrong) && !own.accepts(SESSION, &wrong[1..]));
        }
    }

    #[test]
    fn a_leader_that_adopts_a_key_accepts_derived_passwords_only_after_a_rollback() {
        assert!(!Passwords::default().adopt(passwords(1, Secret)).accepts(SESSION, &derived(SESSION)));
        let own = passwords(1, Unknown).adopt(passwords(1, Secret));
        assert!(own.accepts(SESSION, &derived(SESSION)) && own.accepts(SESSION, &passwords(1, Secret).of(SESSION)));
    }

    #[test]
    fn no_step_refuses_a_password_that_a_client_may_have() {
        for (stage, bits) in STAGES.into_iter().flat_map(|stage| (0..32).map(move |bits| (stage, bits))) {
            let [has_other_software, has_met_other_software, can_all_members_check, is_new, have_clients_reconnected] =
                [1, 2, 4, 8, 16].map(|bit| bits & bit != 0);
            let facts = Facts {
                has_other_software,
                has_met_other_software,
                can_all_members_check,
                is_new,
                have_clients_reconnected,
            };
            for next in [stage.next(facts), stage.with_rollback(true), stage.with_rollback(false)] {
                let accepts = |password: [u8; 16]| passwords(1, next).accepts(SESSION, &password);
                assert!(accepts(passwords(1, Secret).of(SESSION)), "{stage:?} {facts:?}");
                let none_is_derived =
                    is_new || stage == Secret || (stage == BecomingSecret && have_clients_reconnected);
                assert!(accepts(derived(SESSION)) || none_is_derived, "{stage:?} {facts:?}");
            }
            assert!(!(has_other_software && stage.next(facts).gives_secret()), "{stage:?} {facts:?}");
        }
    }
}
