//! The hook through which a run is judged. The world shows each moment to its judges, and passes on what they find.

use quorate_core::error::CloseReason;
use quorate_core::event::{Action, AdminCommand, DiskOp, Event, Input};
use quorate_core::ids::{LinkId, SessionId};

use super::World;
use crate::check::observe::{Obs, Verdict, Violation};
use crate::check::trigger::Triggers;
use crate::spec::FaultSpec;
use crate::world::cases::Scene;
use crate::world::network::ConnId;

/// A point of a run at which the judges look at the world. A leading number is the index of a server.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Moment<'a> {
    /// The virtual time has advanced, and the next event is about to be executed.
    Time,
    /// The process has started.
    Started(usize),
    /// The machine has lost power, which may have left holes in its files. `Stopped` follows.
    LostPower { n: usize, has_holes: bool },
    /// The process has stopped, perhaps between two actions.
    Stopped(usize),
    /// These bytes of a client are about to reach the server in one piece.
    ClientBytes(usize, LinkId, &'a [u8]),
    /// The server is about to handle this input. It is still in the state from before.
    Input(usize, &'a Input<'a>),
    /// This action is about to be executed, and sends these bytes. The server is in the state after the whole input.
    Action(usize, &'a Action, &'a [u8]),
    /// The action sends these frames on a client connection.
    Frames(usize, LinkId, &'a [u8]),
    /// The action closes this link.
    Close(usize, LinkId, &'a CloseReason),
    /// The action declares this session expired. `Event` follows.
    Expiry(usize, SessionId),
    /// The action has reported this event, and the world and the journal have taken it in.
    Event(usize, &'a Event),
    /// All actions of an input have been executed.
    InputHandled(usize),
    /// The turn has ended, and all its actions have been executed.
    TurnEnded(usize),
    /// The server's disk has executed this operation without an error.
    DiskDone(usize, &'a DiskOp),
    /// A ZooKeeper learner would mishandle what the server has sent to it.
    Mishandled { n: usize, happened: &'a str, rule: &'a str },
    /// The server is about to receive changed bytes, which its checksums should have withheld.
    ChangedBytes(usize),
    /// A client is about to read the end of this connection.
    EndOfStream { client: usize, conn: ConnId },
    /// This fault has found its target.
    Fault(&'a FaultSpec),
    /// An operator reads the server's reports.
    Polled(usize),
    /// That operator has sent this command, and the server has ended its turn.
    Commanded(usize, &'a AdminCommand),
    /// That operator inspects the server's tree and files.
    Inspected(usize),
    /// The server has acknowledged the operator's write `number`, which was sent after this many others were.
    Acknowledged { n: usize, number: u64, after: usize },
    /// An operator with two sites has looked at the servers. `is_last` is whether it stops waiting for them.
    Surveyed { is_last: bool },
    /// The server does not serve, and the operator has tried everything.
    Unresolved(usize),
    /// A quorum has been healed, or healed again with more help.
    Healed,
    /// A server of the healed quorum has been restarted, as the last fault.
    Restarted,
    /// The checks have resumed after an operator's step.
    Resumed,
    /// The run is about to end in good order, with idle servers and without clients.
    Settled,
}

/// What a judge has found. The run's [`Check`](crate::Check) decides whether an observation is a violation, because it
/// knows which invariants are skipped or suspended.
#[derive(Debug)]
pub(crate) enum Finding {
    /// See [`Obs::Unjustified`].
    Unjustified { node: usize, invariant: &'static str, happened: String, rule: String },
    /// See [`Obs::Unkept`].
    Unkept { node: usize, invariant: &'static str, event: Event, lacks: String },
    /// See [`Obs::Mended`].
    Repaired { node: usize },
    /// The running server has verified its files, and none is damaged.
    Verified { node: usize },
    /// See [`Obs::Drained`].
    Drained { conn: u64, client: usize },
    /// The run ends with this verdict.
    Failure(Verdict, Violation),
}

/// How a run goes on after its faults are healed.
#[derive(Debug)]
pub(crate) enum Ruling {
    /// Something is still awaited, and is not late.
    Wait,
    /// The deadline starts again, because the servers have only lately come to trust their disks.
    Extend,
    /// Too few healed servers trust their disks. Unless more help is possible, the run is inconclusive for this reason.
    Help(Violation),
    /// The ensemble has recovered and the workload is done, so the clients may leave.
    Dismiss,
    /// The clients have left, and the servers have tidied up.
    Settle,
    /// The run ends without a complaint.
    End,
    /// The run ends with this verdict.
    Fail(Verdict, Violation),
}

/// The judges of a run. They can read the world, but not change it.
pub(crate) trait Judges {
    /// Returns what is found at this moment, if anything, in the order in which it is to be reported.
    fn observe(&mut self, world: &World<'_>, moment: &Moment<'_>) -> Option<Vec<Finding>>;

    /// Rules on the recovery. It is called once per tick after healing, and when the run is out of time.
    fn rule(&mut self, world: &World<'_>, is_out_of_time: bool) -> Ruling;

    /// Adds the rules that were triggered and the exceptions that were made to `triggers`.
    fn count(&self, triggers: &mut Triggers);
}

/// Stands in for the judges of a world that a test drives by itself.
pub(super) struct Unjudged;

impl Judges for Unjudged {
    fn observe(&mut self, _: &World<'_>, _: &Moment<'_>) -> Option<Vec<Finding>> {
        None
    }

    fn rule(&mut self, _: &World<'_>, _: bool) -> Ruling {
        Ruling::End
    }

    fn count(&self, _: &mut Triggers) {}
}

impl World<'_> {
    /// Shows a moment to the judges, and reports what they find.
    #[inline(always)]
    pub(super) fn show(&mut self, moment: &Moment<'_>) {
        self.count_cases(moment);
        let Some(findings) = self.judges.borrow_mut().observe(self, moment) else { return };
        self.report(findings);
    }

    /// Asks the judges how the run goes on.
    pub(super) fn ruling(&self, is_out_of_time: bool) -> Ruling {
        self.judges.borrow_mut().rule(self, is_out_of_time)
    }

    #[cold]
    fn report(&mut self, findings: Vec<Finding>) {
        for finding in findings {
            let observation = match finding {
                Finding::Unjustified { node, invariant, ref happened, ref rule } => {
                    Obs::Unjustified { node, invariant, happened, rule }
                }
                Finding::Unkept { node, invariant, ref event, ref lacks } => {
                    Obs::Unkept { node, invariant, event, lacks }
                }
                Finding::Repaired { node } => Obs::Mended { node },
                Finding::Verified { node } => {
                    self.record_verified(node);
                    Obs::Mended { node }
                }
                Finding::Drained { conn, client } => Obs::Drained { conn, client },
                Finding::Failure(verdict, violation) => {
                    self.fail(verdict, violation);
                    continue;
                }
            };
            self.journal.observe(observation);
        }
    }

    #[inline(always)]
    fn count_cases(&mut self, moment: &Moment<'_>) {
        let Self { spec, now, nodes, net, voters, journal, config_overrides, .. } = self;
        let (scene, cases) = (Scene { spec, now: *now, nodes, net, voters }, &mut journal.cases);
        // The cases assume servers with the settings of the spec.
        let is_server = |n: usize| config_overrides.is_empty() && scene.nodes[n].server().is_some();
        match *moment {
            Moment::Started(n) if is_server(n) => cases.on_start(&scene, n),
            Moment::Stopped(n) if config_overrides.is_empty() => cases.on_stop(&scene, n),
            Moment::Input(n, input) if is_server(n) => cases.on_input(&scene, n, input),
            Moment::Action(n, action, _) if is_server(n) => cases.on_action(&scene, n, action),
            _ => {}
        }
    }
}
