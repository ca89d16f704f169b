//! What a scenario does to a client on purpose: it ends its session, drops a reply, or moves it to another server.

use quorate_core::ids::SessionId;
use quorate_core::wire::client::Request;

use super::{Client, ClientCtx, State};
use crate::base::keeper::{Call, Part};
use crate::base::time::Micros;
use crate::check::assertion::Assertion;
use crate::spec::workload::{Kind, Op};

/// A rule that closes a client's connection instead of delivering the reply to a committed write.
#[derive(Debug)]
pub(crate) struct DroppedReplies {
    /// The id of the fault.
    pub(crate) id: u32,
    pub(crate) clients: Vec<usize>,
    /// The only operation that matches. If `None`, every write does.
    pub(crate) op: Option<String>,
    pub(crate) prefix: String,
    /// The number of replies that will still be dropped.
    pub(crate) left: u32,
    /// Whether a reply was dropped since the world last looked.
    pub(crate) hit: bool,
}

impl DroppedReplies {
    fn matches(&self, client: usize, name: &str, paths: &[&str]) -> bool {
        let on_path = paths.iter().any(|path| path.starts_with(&self.prefix));
        self.left > 0 && on_path && self.clients.contains(&client) && self.op.as_deref().is_none_or(|op| op == name)
    }
}

/// Returns the name and the path of a request that changes the tree.
fn write_of<'a>(request: &'a Request<'_>) -> Option<(&'static str, Option<&'a str>)> {
    Some(match request {
        Request::Create(create) => ("create", create.path.as_deref()),
        Request::SetData { path, .. } => ("set", path.as_deref()),
        Request::Delete { path, .. } => ("delete", path.as_deref()),
        Request::SetAcl { path, .. } => ("set-acl", path.as_deref()),
        Request::Multi(_) => ("multi", None),
        _ => return None,
    })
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

    /// Returns whether a fault drops the reply to this successful request.
    pub(super) fn drops_reply(&self, request: &Request<'_>, ctx: &mut ClientCtx<'_, '_>) -> bool {
        let Some((name, path)) = write_of(request).filter(|_| !ctx.dropped.is_empty()) else { return false };
        let paths: Vec<&str> = match request {
            Request::Multi(parts) => parts.iter().filter_map(|part| write_of(part)?.1).collect(),
            _ => path.into_iter().collect(),
        };
        self.drops(name, &paths, ctx)
    }

    /// Like [`Client::drops_reply`]. The writes of Keeper's dialect count as creates and deletes.
    pub(super) fn drops_keeper_reply(&self, call: &Call<'_>, ctx: &mut ClientCtx<'_, '_>) -> bool {
        let writes = call.parts().iter().filter_map(|part| match part {
            Part::ZooKeeper(request) => write_of(request),
            Part::CreateIfNotExists(_) => Some(("create", part.extension_path())),
            Part::RemoveRecursive { .. } | Part::TryRemove { .. } => Some(("delete", part.extension_path())),
            _ => None,
        });
        let (names, paths): (Vec<&str>, Vec<&str>) = writes.filter_map(|(name, path)| Some((name, path?))).unzip();
        let name = if matches!(call, Call::Multi(_)) { Some(&"multi") } else { names.first() };
        name.is_some_and(|name| self.drops(name, &paths, ctx))
    }

    fn drops(&self, name: &str, paths: &[&str], ctx: &mut ClientCtx<'_, '_>) -> bool {
        let Some(rule) = ctx.dropped.iter_mut().find(|rule| rule.matches(self.number, name, paths)) else {
            return false;
        };
        rule.left -= 1;
        rule.hit = true;
        true
    }
}
