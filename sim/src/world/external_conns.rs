//! External connections, whose bytes are written and read from outside the simulation by
//! [`crate::world::conversation`].

use super::World;
use crate::world::network::ConnId;

/// The receiving state of an external connection.
#[derive(Debug, Default)]
pub(crate) struct ExternalConn {
    /// Received bytes that have not been consumed yet.
    pub(crate) received: Vec<u8>,
    /// Whether the server has closed the connection or was unreachable.
    pub(crate) closed: bool,
}

impl World<'_> {
    /// Returns the host index shared by all external connections, which follows all simulated hosts. Its address is
    /// localhost, as in recorded conversations.
    pub(super) fn external_host(&self) -> usize {
        self.nodes.len() + self.clients.len()
    }

    /// Opens an external connection to a server's client port.
    pub(crate) fn connect_external(&mut self, node: usize) -> ConnId {
        let id = self.dial_from(self.external_host() as u32, node);
        self.external_conns.insert(id, ExternalConn::default());
        id
    }
}
