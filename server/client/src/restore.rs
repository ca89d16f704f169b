//! Online restore: makes the tree of a running ensemble, or a subtree, match a snapshot, using ordinary transactions.
//!
//! All members apply the same transactions, so their trees never diverge and clients stay connected. Transactions
//! cannot restore zxids, versions or timestamps. An offline restore keeps those, but starts a new ensemble.
//!
//! A caller makes a [`Plan`], checks it, and passes it to [`apply`]. Every write is conditional, so it overwrites only
//! what the plan has seen, and needs no reading back.

mod change;
mod check;
mod goal;
mod journal;
mod live;
mod permissions;
mod plan;
mod quotas;
mod writer;

use std::time::Duration;

use quorate_support::text::name;

pub use goal::Goal;
pub use journal::{Journal, Restored, Step};
pub use plan::{Approval, Plan};

use crate::Client;
use crate::failure::{Failure, Outcome};

/// The number of plans that may each conflict with other clients' writes.
const ROUNDS: usize = 3;
/// The number of lost connections after which a restore gives up.
const RECONNECTS_MAX: usize = 10;
/// How long a restore waits for a new leader.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// Applies a plan that has been checked. Returns what was done, and whether that is all.
///
/// After a conflict with another client or a lost connection it plans again. `review` gets each such plan, and returns
/// the plan to go on with. `notify` gets the lines that the user must see at once.
pub fn apply<'t>(
    client: &Client,
    goal: &Goal<'t>,
    plan: Plan<'t>,
    notify: &dyn Fn(&str),
    review: &mut dyn FnMut(Plan<'t>) -> Outcome<Plan<'t>>,
) -> (Journal, Outcome) {
    let journal = Journal::new(plan.zxid, plan.kept);
    if plan.is_empty() {
        return (journal, Ok(()));
    }
    notify(&format!("the ensemble is at zxid {0}; to undo the restore, restore to {0}", plan.zxid));
    let mut run = Run { client, goal, notify, review, journal, conflicts: 0, conflict: String::new() };
    let applied = run.until_done(plan).map_err(|failure| {
        let (done, previous) = (run.journal.summary(), run.journal.previous);
        let text = format!(
            "{}\nthe restore is incomplete: remove the cause and run it again\ndone so far: {done}\nbefore the \
             restore, the ensemble was at zxid {previous}",
            failure.text
        );
        Failure { text, ..failure }
    });
    (run.journal, applied)
}

struct Run<'a, 't> {
    client: &'a Client,
    goal: &'a Goal<'t>,
    notify: &'a dyn Fn(&str),
    review: &'a mut dyn FnMut(Plan<'t>) -> Outcome<Plan<'t>>,
    journal: Journal,
    /// The number of plans that had a conflict, and the path of the latest one.
    conflicts: usize,
    conflict: String,
}

impl<'t> Run<'_, 't> {
    fn until_done(&mut self, plan: Plan<'t>) -> Outcome {
        let (mut written, mut reconnects) = (writer::write(self.client, plan, &mut self.journal), 0);
        loop {
            match written {
                Ok(None) => return Ok(()),
                Ok(Some(path)) => (self.conflicts, self.conflict) = (self.conflicts + 1, path),
                Err(failure) if failure.is_connection_loss() && reconnects < RECONNECTS_MAX => {
                    reconnects += 1;
                    (self.notify)("the connection was lost; reconnecting to continue the restore");
                    self.client.wait_for_connection(RECONNECT_TIMEOUT).map_err(|_| failure)?;
                }
                Err(failure) => return Err(failure),
            }
            written = self.plan_again().and_then(|plan| writer::write(self.client, plan, &mut self.journal));
        }
    }

    fn plan_again(&mut self) -> Outcome<Plan<'t>> {
        let mut plan = Plan::new(self.client, self.goal)?;
        self.journal.resolve(plan.actions());
        if self.conflicts == ROUNDS && !plan.is_empty() {
            let path = name(&self.conflict);
            return Err(Failure::new(format!(
                "other clients keep writing during the restore: {path} has changed again"
            ))
            .hint("stop the clients that write, then run the restore again"));
        }
        plan.check_remaining(self.client)?;
        let plan = (self.review)(plan)?;
        if plan.changes.iter().filter_map(change::Change::seen).any(|seen| seen.zxid > self.journal.previous) {
            let zxid = plan.zxid;
            (self.notify)(&format!(
                "the restore goes on to overwrite newer writes of other clients, which zxid {zxid} has"
            ));
        }
        self.journal.kept = plan.kept;
        Ok(plan)
    }
}
