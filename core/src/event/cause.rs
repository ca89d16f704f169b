//! Types for the reasons to close a connection that a program must tell apart.

use crate::error::{CloseReason, Text};

macro_rules! causes {
    ($($(#[$doc:meta])* $variant:ident $text:literal,)*) => {
        /// A specific reason to close a connection. Match on this instead of the text in a [`CloseReason`], which may
        /// be reworded.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[non_exhaustive]
        pub enum CloseCause {
            $($(#[$doc])* $variant,)*
        }

        impl CloseCause {
            const ALL: &'static [Self] = &[$(Self::$variant,)*];

            /// Returns the text that a [`CloseReason`] carries for this cause. For a limit, that is its key.
            #[must_use]
            pub const fn text(self) -> Text {
                match self {
                    $(Self::$variant => $text,)*
                }
            }
        }
    };
}

causes! {
    /// A leader that is not established has met a voter with a newer history.
    NewerHistory "the learner has a newer history than the leader",
    /// A learner has accepted a later epoch than its leader's.
    StaleEpoch "the leader's epoch is older than this server's accepted epoch",
    /// An election notification is too short or too long.
    NotificationLength "invalid length of an election notification",
    /// The other server claims this server's id.
    DuplicateId "another server has the same id as this server; check the myid files",
    /// A synced learner has received nothing from its leader for `syncLimit` ticks.
    SilentLeader "received nothing from the leader within syncLimit",
    /// A leader has received nothing from a learner for `syncLimit` or `initLimit` ticks.
    SilentLearner "the learner has been silent for too long",
    /// The server has as many client connections as it allows.
    ConnectionLimit "maxCnxns",
    /// The server has as many client connections from one address as it allows.
    AddressLimit "maxClientCnxns",
    /// A client's frame is longer than the server allows.
    FrameLimit "jute.maxbuffer",
    /// A leader steps down because it hears no quorum, and this learner is among the silent ones.
    SilentQuorum "no quorum has answered within quorate.leaderTimeout",
}

impl CloseReason {
    /// Returns the specific cause, if [`CloseCause`] has a variant for it.
    // The released variants hold only a text, and programs match on them. A typed variant would silently bypass their
    // arms, so the text identifies the cause. Both sides take it from the table above.
    #[must_use]
    pub fn cause(&self) -> Option<CloseCause> {
        let (Self::Misbehaved(text) | Self::Timeout(text) | Self::Limit { key: text, .. }) = self else { return None };
        CloseCause::ALL.iter().copied().find(|cause| cause.text() == *text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_causes_share_a_text() {
        for cause in CloseCause::ALL {
            assert_eq!(CloseReason::Timeout(cause.text()).cause(), Some(*cause));
        }
    }
}
