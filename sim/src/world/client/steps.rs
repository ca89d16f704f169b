//! What a scenario does to a client on purpose: it ends its session, drops a reply, or moves it to another server.

use quorate_core::ids::SessionId;
use quorate_core::wire::client::Request;

use super::{Client, ClientCtx, State};
use crate::base::keeper::{Call, Part};
use crate::base::time::Micros;
use crate::check::assertion::Assertion;
use crate::check::observe::Obs;
use crate::spec::request::{WriteFilter, describe_write, write_of, written_paths};
use crate::spec::workload::{Kind, Op};
use crate::world::journal::Journal;

/// A rule that closes a client's connection instead of delivering the reply to a committed write.
#[derive(Debug)]
pub(crate) struct DroppedReplies {
    /// The id of the fault.
    pub(crate) id: u32,
    pub(crate) clients: Vec<usize>,
    pub(crate) writes: WriteFilter,
    /// The number of replies that will still be dropped.
    pub(crate) left: u32,
    /// The kind and the first path of a write whose reply was dropped since the world last looked.
    pub(crate) hit: Option<(String, String)>,
}

/// A reply that a fault has dropped.
pub(super) struct DroppedReply {
    fault: u32,
    is_last: bool,
    write: String,
}

impl DroppedReply {
    pub(super) fn report(&self, client: usize, xid: i32, journal: &mut Journal<'_>) {
        journal.observe(Obs::ReplyDropped {
            client,
            xid,
            write: &self.write,
            fault: self.fault,
            is_last: self.is_last,
        });
    }
}

/// Lets a fault drop the reply to this successful request of a client.
pub(super) fn drop_reply(rules: &mut [DroppedReplies], client: usize, request: &Request<'_>) -> Option<DroppedReply> {
    let (kind, _) = write_of(request).filter(|_| !rules.is_empty())?;
    drop_write(rules, client, kind, &written_paths(request))
}

/// Like [`drop_reply`]. The writes of Keeper's dialect count as creates and deletes.
pub(super) fn drop_keeper_reply(rules: &mut [DroppedReplies], client: usize, call: &Call<'_>) -> Option<DroppedReply> {
    let writes = call.parts().iter().filter_map(|part| match part {
        Part::ZooKeeper(request) => write_of(request),
        Part::CreateIfNotExists(_) => Some(("create", part.extension_path())),
        Part::RemoveRecursive { .. } | Part::TryRemove { .. } => Some(("delete", part.extension_path())),
        _ => None,
    });
    let (names, paths): (Vec<&str>, Vec<&str>) = writes.filter_map(|(name, path)| Some((name, path?))).unzip();
    let name = if matches!(call, Call::Multi(_)) { Some(&"multi") } else { names.first() };
    drop_write(rules, client, name?, &paths)
}

fn drop_write(rules: &mut [DroppedReplies], client: usize, kind: &str, paths: &[&str]) -> Option<DroppedReply> {
    let matches = |rule: &&mut DroppedReplies| {
        rule.left > 0 && rule.clients.contains(&client) && rule.writes.selects(kind, paths)
    };
    let rule = rules.iter_mut().find(matches)?;
    rule.left -= 1;
    rule.hit = Some((kind.into(), paths.first().copied().unwrap_or_default().into()));
    Some(DroppedReply { fault: rule.id, is_last: rule.left == 0, write: describe_write(kind, paths) })
}

impl Client {
    pub(crate) const fn session(&self) -> SessionId {
        self.session.id
    }

    pub(crate) fn is_attached(&self) -> bool {
        self.state == State::Attached
    }

    /// Ends the session without the client's knowledge, so that it is told of the expiry when it reconnects. Returns
    /// `false` if it has no session.
    ///
    /// A server has no command for this, so the session is closed, as ZooKeeper's own tests do it.
    pub(crate) fn expire(&mut self) -> bool {
        self.agenda.expiring = self.session.id != SessionId::NONE && !self.is_gone();
        self.agenda.expiring
    }

    /// Makes the client leave its server for `node`, unless it is there already.
    pub(crate) const fn move_to(&mut self, node: usize) {
        self.agenda.next_server = Some(node);
    }

    /// Answers the listed operation `i`, which is an assertion.
    pub(crate) fn check(&mut self, i: usize, assertion: &Assertion, now: Micros) {
        let sent = self.connection.pending.iter().map(|request| request.due);
        let waiting = sent.chain(self.unsent().map(|(due, _)| due)).min().map_or(0, |due| now.saturating_sub(due));
        self.answers.extend(self.experience.as_mut().map(|experience| (i, experience.check(assertion, waiting))));
    }

    /// Sends the request that ends the session, if a fault has asked for that.
    pub(super) fn send_expiry(&mut self, ctx: &mut ClientCtx<'_, '_>) {
        if self.agenda.expiring && !self.connection.closing && !self.connection.is_starting() {
            self.connection.closing = true;
            self.send_op(&Op::new(Kind::Close, ""), ctx);
        }
    }
}
