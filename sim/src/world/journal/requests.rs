//! Finds the moments of the steps that wait for the n-th request of the clients.

use crate::check::observe::Obs;
use crate::spec::request::{RequestCounts, Requests};
use crate::spec::{At, RunSpec};

/// The steps that wait for a request.
#[derive(Debug)]
pub(crate) struct RequestTriggers {
    /// The index of each step, with what it counts and the number that it waits for.
    waiting: Vec<(usize, Requests, u64)>,
    /// The steps whose request has been sent, each with the client that sent it.
    pub(crate) due: Vec<(usize, usize)>,
    counts: RequestCounts,
    /// The client for which `sender` stands.
    pub(crate) sender: usize,
}

impl RequestTriggers {
    pub(crate) fn new(spec: &RunSpec) -> Self {
        let waiting = spec.faults.explicit.iter().enumerate().filter_map(|(i, fault)| match fault.at {
            At::Request { request, n } => Some((i, request, n)),
            _ => None,
        });
        Self { waiting: waiting.collect(), due: Vec::new(), counts: RequestCounts::default(), sender: 0 }
    }

    pub(crate) fn observe(&mut self, what: &Obs<'_>) {
        if self.waiting.is_empty() {
            return;
        }
        let client = match *what {
            Obs::Asked { client, request, .. } if self.counts.count(request.op()) => client,
            Obs::AskedKeeper { client, call, .. } => {
                self.counts.add(call.is_write());
                client
            }
            _ => return,
        };
        let reached = self.waiting.extract_if(.., |(_, requests, n)| self.counts.of(*requests) == *n);
        self.due.extend(reached.map(|(i, ..)| (i, client)));
    }
}
