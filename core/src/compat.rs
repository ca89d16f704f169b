//! Keeps the public paths of released versions working after their items were moved or renamed.
//!
//! Each module here is re-exported, hidden, by the module whose former names it holds. New code must not use these
//! names.
#![allow(missing_docs)]

mod typed;

pub(crate) mod root {
    pub use crate::DiskOpId as Ticket;

    pub mod spread {
        pub use crate::histogram::Histogram as Spread;
    }
}

pub(crate) mod config {
    pub use crate::config::{QuorumSaslConfig as QuorumLogins, ReconfigArgs as Change};
}

pub(crate) mod disk {
    pub use crate::disk::SESSION_ID_RESERVATION_MS as IDS_AHEAD;
}

pub(crate) mod disk_inspect {
    pub use crate::disk::inspect::SEARCH_PAYLOAD_MAX as SOUGHT_MAX;
}

pub(crate) mod election_fle {
    pub use crate::election::fle::{FastLeaderElection as Fle, NO_CANDIDATE as NOBODY};
}

pub(crate) mod election_links {
    pub use crate::election::links::ReceivedNotification as Arrival;
}

pub(crate) mod event {
    pub use super::typed::Messages;
    pub use crate::event::AuditEntry as Audited;
}

pub(crate) mod ids {
    pub use crate::ids::DiskOpId as Ticket;
}

pub(crate) mod message {
    pub use super::typed::{Data, DecodedMessages, DecodedMessages as Known, Framed, Message};
}

pub(crate) mod mutant {
    pub use crate::mutant::unseeded_coin_flip as coin;
}

pub(crate) mod quorum_auth {
    pub use crate::quorum_auth::AuthenticatedEvent as Passed;
}

pub(crate) mod request_finish {
    pub use crate::request::finish::AppliedWrite as Finished;
}

pub(crate) mod request_lists {
    pub use crate::request::lists::ChildListCache as LastList;
}

pub(crate) mod request_prepare {
    pub use crate::request::prepare::MembershipState as Standing;
}

pub(crate) mod request_read {
    pub use crate::request::read::ReadContext as Reading;
}

pub(crate) mod sasl {
    pub use crate::sasl::{CredentialStore as Keeper, NonceGenerator as Nonces};
}

pub(crate) mod session {
    pub use crate::session::{
        ExpiredSession as Expired, ExpiryQueue as Expiry, PauseDetector as Standstill, SessionIdGenerator as IdSource,
        SessionStatus as Standing, SessionTracker as Tracker,
    };
}

pub(crate) mod tree {
    pub use crate::tree::NodeChange as Change;
}

pub(crate) mod tree_quota {
    pub use crate::tree::quota::QuotaValues as Numbers;
}

pub(crate) mod wire_client {
    pub use crate::wire::client::NodeChange as Change;
}

pub(crate) mod wire_client_words {
    pub use crate::wire::client::words::detect_foreign_protocol as stranger;
}

pub(crate) mod wire_notification {
    pub use crate::wire::notification::ElectionHandshake as Hello;
}

pub(crate) mod wire_packet_kind {
    pub use crate::wire::packet::kind::TRANSFEREE as SUCCESSOR;
}

pub(crate) mod wire_snapshot {
    pub use crate::wire::snapshot::CHECKSUM_LEN as SEAL_LEN;
}

pub(crate) mod wire_txnlog {
    pub use crate::wire::txnlog::{ScanResult as Found, TailSearch as Search, declared_end as named_end};
}

pub(crate) mod zab {
    pub use crate::zab::{BroadcastStats as Broadcast, PacketCounts as Packets};

    pub mod confirm {
        pub use crate::zab::leader::confirm::{ConfirmationQueue as Confirm, SyncOrigin};
    }

    pub mod handler {
        pub use crate::zab::leader::handler::{Handler, Stage, SyncSource as Feed};
    }
}

pub(crate) mod zab_history {
    pub use crate::zab::history::ZxidLookup as Place;
}

pub(crate) mod zab_sync {
    pub use crate::zab::sync::SyncPlan as Plan;
}

/// Methods under their former names.
mod methods {
    use crate::config::Ensemble;
    use crate::election::Election;
    use crate::election::fle::FastLeaderElection;
    use crate::election::links::Links;
    use crate::event::Outbox;
    use crate::ids::{Epoch, LinkId, Millis, Now, SessionId, Sid, Zxid};
    use crate::quorum::Verifier;
    use crate::request::ClientRequest;
    use crate::wire::notification::ElectionHandshake;
    use crate::wire::txnlog::Record;
    use crate::zab::Ctx;
    use crate::zab::leader::Leader;
    use crate::zab::learner::Learner;

    #[doc(hidden)]
    impl Election {
        #[deprecated = "renamed to `handshake`"]
        pub fn hello(&self) -> ElectionHandshake {
            self.handshake()
        }
        #[deprecated = "renamed to `others_are_looking`"]
        pub fn others_look(&self, now: Now, connected: impl Iterator<Item = (Sid, Millis)>) -> bool {
            self.others_are_looking(now, connected)
        }
        #[deprecated = "renamed to `take_newer_configuration`"]
        pub fn take_news(&mut self) -> Option<bytes::Bytes> {
            self.take_newer_configuration()
        }
    }

    #[doc(hidden)]
    impl FastLeaderElection {
        #[deprecated = "renamed to `others_are_looking`"]
        pub fn others_look(&self, now: Millis, connected: impl Iterator<Item = (Sid, Millis)>) -> bool {
            self.others_are_looking(now, connected)
        }
    }

    #[doc(hidden)]
    impl Links {
        #[deprecated = "renamed to `handshake`"]
        pub fn hello(&self) -> ElectionHandshake {
            self.handshake()
        }
    }

    #[doc(hidden)]
    impl Verifier {
        #[deprecated = "renamed to `active`"]
        pub fn in_force(&self) -> &Self {
            self.active()
        }
    }

    #[doc(hidden)]
    impl Leader {
        #[deprecated = "renamed to `highest_accepted_epoch`"]
        pub const fn newest_promise(&self) -> Epoch {
            self.highest_accepted_epoch()
        }
        #[deprecated = "a `Peer` changes the quorum rules itself"]
        pub fn change_members(&mut self, at: Zxid, members: Ensemble, ctx: &mut Ctx<'_>) {
            let joint = ctx.verifier.active().joined_with(&members);
            let before = core::mem::replace(ctx.verifier, joint);
            self.begin_reconfig(at, members, before, ctx.verifier);
        }
        #[deprecated = "renamed to `is_synced_with`"]
        pub fn is_in_step_with(&self, members: &Ensemble, ctx: &Ctx<'_>) -> bool {
            self.is_synced_with(members, ctx)
        }
        #[deprecated = "renamed to `announce_transferee`"]
        pub fn announce_successor(&self, next: Sid, ctx: &mut Ctx<'_>) {
            self.announce_transferee(next, ctx);
        }
    }

    #[doc(hidden)]
    impl crate::zab::leader::handler::Handler {
        #[deprecated = "renamed to `queue_commit`"]
        pub fn decide(&mut self, out: &mut Outbox, record: &Record) {
            self.queue_commit(out, record);
        }
        #[deprecated = "a learner that lags is served from the log"]
        pub const fn is_too_slow(&self, _now: Millis, _cfg: &crate::config::PeerConfig) -> bool {
            false
        }
        #[deprecated = "no learner delays commits that a quorum has acknowledged"]
        pub const fn holds_back(&self, _now: Millis, _cfg: &crate::config::PeerConfig) -> bool {
            false
        }
    }

    #[doc(hidden)]
    impl Learner {
        #[deprecated = "renamed to `forward_observer_request`"]
        pub fn pass_on(&mut self, request: &ClientRequest<'_>, ctx: &mut Ctx<'_>) {
            self.forward_observer_request(request, ctx);
        }
        #[deprecated = "renamed to `forward_observer_sync`"]
        pub fn pass_sync_on(&mut self, link: LinkId, ctx: &mut Ctx<'_>) {
            self.forward_observer_sync(link, ctx);
        }
        #[deprecated = "renamed to `forward_observer_revalidation`"]
        pub fn pass_question_on(&mut self, from: (LinkId, Sid), session: SessionId, timeout: i32, ctx: &mut Ctx<'_>) {
            self.forward_observer_revalidation(from, session, timeout, ctx);
        }
        #[deprecated = "renamed to `forward_observer_resume`"]
        pub fn pass_return_on(&mut self, link: LinkId, session: SessionId, ctx: &mut Ctx<'_>) {
            self.forward_observer_resume(link, session, ctx);
        }
        #[deprecated = "renamed to `tick_observers`"]
        pub fn tend_observers(&mut self, ctx: &mut Ctx<'_>) {
            self.tick_observers(ctx);
        }
        #[deprecated = "renamed to `expect_transferee`"]
        pub const fn expects_successor(&mut self) {
            self.expect_transferee();
        }
        #[deprecated = "renamed to `transferee`"]
        pub fn successor(&self, applied: Zxid) -> Option<Sid> {
            self.transferee(applied)
        }
        #[deprecated = "renamed to `can_request_leadership`"]
        pub fn may_ask_for_lead(&self) -> Result<(), &'static str> {
            self.can_request_leadership()
        }
        #[deprecated = "renamed to `request_leadership`"]
        pub fn ask_for_lead(&mut self, to: Sid, ctx: &mut Ctx<'_>) -> Result<(), &'static str> {
            self.request_leadership(to, ctx)
        }
    }
}

// Released as unwind safe. Its only cell is a counter.
impl core::panic::RefUnwindSafe for crate::request::read::ReadContext<'_> {}
