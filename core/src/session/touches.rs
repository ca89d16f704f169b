//! The session activity that a learner has seen since the leader's last PING.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::ids::SessionId;
use crate::jute::Put;

/// Sessions to be reported with the next PING reply, each once with its latest timeout.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct TouchTable {
    /// The timeout of each active session, in ms.
    touched: BTreeMap<SessionId, i32>,
}

impl TouchTable {
    /// Creates an empty table.
    #[must_use]
    pub(crate) const fn new() -> Self {
        Self { touched: BTreeMap::new() }
    }
    /// Records activity on a session. `timeout` is the value in ms negotiated on its connection.
    pub(crate) fn touch(&mut self, session: SessionId, timeout: i32) {
        self.touched.insert(session, timeout);
    }
    /// Empties the table and returns the payload of a PING reply: a `long` session id and an `int` timeout per session.
    pub(crate) fn drain(&mut self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.touched.len() * 12);
        for (session, timeout) in core::mem::take(&mut self.touched) {
            out.put_i64(session.0);
            out.put_i32(timeout);
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::packet::decode_touches;

    #[test]
    fn reports_each_session_once_with_its_latest_timeout() {
        let mut table = TouchTable::new();
        table.touch(SessionId(7), 4000);
        table.touch(SessionId(5), 6000);
        table.touch(SessionId(7), 8000);
        let bytes = table.drain();
        assert_eq!(decode_touches(Some(&bytes)), Ok(alloc::vec![(SessionId(5), 6000), (SessionId(7), 8000)]));
        assert!(table.drain().is_empty());
    }
}
