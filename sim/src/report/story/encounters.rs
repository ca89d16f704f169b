//! Decides which faults have met the application under test, in the simulator and in `quorate dev`.
//!
//! A fault on servers meets it if it uses a server that the fault takes, or any server while the fault takes the leader
//! or its quorum. The world or the proxy, which carries out the faults on clients, reports when one has hit.

use std::collections::BTreeMap;

use serde::Serialize;

use super::causes::Causes;

/// An injected fault, from the point of view of the application.
#[derive(Clone, Debug, Serialize)]
pub struct Encounter {
    /// The fault and its targets, as in the story.
    pub fault: String,
    /// How the fault first met the application. It is `None` if the application could not have noticed the fault.
    pub met: Option<String>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Encounters {
    /// All injected faults, in order.
    pub(super) all: Vec<Encounter>,
    /// The index of each, by id.
    indexes: BTreeMap<u64, usize>,
    /// The server and the client's name of each connection of the application.
    connections: BTreeMap<u64, (u32, String)>,
    /// Whether the application has ended. Its sessions may live on, but no later fault meets it.
    pub(super) is_over: bool,
}

impl Encounters {
    /// Records a fault that `causes` already has. It may also complete what earlier ones began.
    pub(super) fn fault(&mut self, id: u64, text: &str, causes: &Causes) {
        self.indexes.insert(id, self.all.len());
        self.all.push(Encounter { fault: text.to_owned(), met: None });
        let clients: BTreeMap<u32, String> = self.connections.values().rev().cloned().collect();
        for (server, client) in clients {
            for id in causes.noticed_at(server) {
                self.met(id, &format!("{client} was connected to s{server}"));
            }
        }
    }

    pub(super) fn connection(&mut self, connection: u64, client: &str, server: u32, causes: &Causes) {
        self.connections.insert(connection, (server, client.to_owned()));
        for id in causes.noticed_at(server) {
            self.met(id, &format!("{client} tried to connect to s{server}"));
        }
    }

    pub(super) fn disconnected(&mut self, connection: u64) {
        self.connections.remove(&connection);
    }

    pub(super) fn met(&mut self, id: u64, how: &str) {
        if let Some(index) = self.indexes.get(&id).filter(|_| !self.is_over) {
            self.all[*index].met.get_or_insert_with(|| how.to_owned());
        }
    }
}
