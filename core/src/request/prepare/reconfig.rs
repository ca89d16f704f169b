//! Prepares reconfig requests. The checks run in the order of docs/protocol/client.md 4.1, with the ACL check last
//! unless the request is long. The transaction holds the text of the new configuration.

use alloc::borrow::Cow;
use alloc::vec::Vec;

use super::{Failure, Outcome, PrepareContext, Preparer};
use crate::config::{Ensemble, Member, ReconfigArgs, RequestBounds};
use crate::error::ErrorCode;
use crate::ids::{Now, SessionId, Sid, Zxid};
use crate::request::ClientRequest;
use crate::session::SessionTracker;
use crate::tree::{CONFIG_NODE, DataTree};
use crate::wire::client::Request;
use crate::wire::opcode::WriteOp;
use crate::wire::records::perm;
use crate::wire::txn::{Txn, TxnHeader};

/// The maximum size of the configuration text, in bytes. Every election notification carries this text.
const MAX_CONFIG_BYTES: usize = 256 << 10;

/// The leader's membership state, against which a reconfig request is validated.
pub struct MembershipState<'a> {
    /// The active configuration, or `None` on a standalone server.
    pub members: Option<&'a Ensemble>,
    /// Whether another reconfiguration is in progress.
    pub changing: bool,
    /// Whether a configuration with a single voter is allowed.
    pub alone: bool,
    /// Returns whether the synced servers form a quorum of the given configuration.
    pub in_step: &'a dyn Fn(&Ensemble) -> bool,
}

impl Preparer {
    /// Like [`Preparer::prepare`], for a reconfig request when `reconfigEnabled` is true. Also returns the new
    /// configuration if the request is accepted.
    #[allow(clippy::too_many_arguments)]
    pub fn reconfigure(
        &mut self,
        incoming: &ClientRequest<'_>,
        zxid: Zxid,
        now: Now,
        tree: &DataTree,
        tracker: &mut SessionTracker,
        membership: &MembershipState<'_>,
        out: &mut Vec<u8>,
    ) -> (Outcome, Option<Ensemble>) {
        let mut members = None;
        let outcome = self.build_record(incoming, zxid, now, out, |this, header, out| {
            members = Some(this.prepare_reconfig(incoming, header, now, tree, tracker, membership, out)?);
            Ok(())
        });
        (outcome, members)
    }

    /// Builds the transaction for a reconfiguration that an earlier leader has already validated. The transaction
    /// belongs to no session.
    pub(crate) fn complete_change(
        &mut self,
        text: &[u8],
        zxid: Zxid,
        now: Now,
        tree: &DataTree,
        out: &mut Vec<u8>,
    ) -> Outcome {
        let own = ClientRequest::own(SessionId::NONE, WriteOp::Reconfig.code(), &[]);
        self.build_record(&own, zxid, now, out, |this, header, out| {
            if !this.config_fits(text) {
                return Err(Failure::Refused(ErrorCode::BadArguments));
            }
            this.context(&own, header, now, tree).write_config(text, out).map_err(Failure::Refused)
        })
    }

    pub(crate) const fn limit_voters(&mut self, limit: Option<(Sid, u32)>) {
        self.voter_limit = limit;
    }

    fn config_fits(&self, members: &[u8]) -> bool {
        members.len() <= MAX_CONFIG_BYTES.min(self.rules.record_max / 2)
    }

    #[allow(clippy::too_many_arguments)]
    fn prepare_reconfig(
        &mut self,
        incoming: &ClientRequest<'_>,
        header: &TxnHeader,
        now: Now,
        tree: &DataTree,
        tracker: &mut SessionTracker,
        membership: &MembershipState<'_>,
        out: &mut Vec<u8>,
    ) -> Result<Ensemble, Failure> {
        let Ok(Request::Reconfig { joining, leaving, new_members, config_id }) =
            Request::decode(WriteOp::Reconfig.code(), incoming.body)
        else {
            return Err(Failure::Refused(ErrorCode::MarshallingError));
        };
        self.rules.check_session(incoming, tracker)?;
        let members = membership.members.ok_or(Failure::Refused(ErrorCode::Unimplemented))?;
        if membership.changing {
            return Err(ErrorCode::ReconfigInProgress.into());
        }
        if config_id != -1 && config_id != members.version {
            return Err(ErrorCode::BadVersion.into());
        }
        // ZooKeeper checks the permission last, but a client without it must not make the leader parse a long list.
        if incoming.body.len() > RequestBounds::UNCHECKED_RECONFIG_BYTES {
            self.context(incoming, header, now, tree).require_reconfig_permission()?;
        }
        let change =
            ReconfigArgs { joining: joining.as_deref(), leaving: leaving.as_deref(), members: new_members.as_deref() };
        let next = members.changed(change, header.zxid.0, membership.alone)?;
        if !self.rules.multi_address && next.members.iter().any(Member::has_multiple_addresses) {
            return Err(ErrorCode::BadArguments.into());
        }
        let (text, voters) = (next.text(), next.voters().count());
        let is_too_large = self.voter_limit.is_some_and(|(sid, most)| next.is_voter(sid) && voters > most as usize);
        if !self.config_fits(text.as_bytes()) || (is_too_large && voters > members.voters().count()) {
            return Err(ErrorCode::BadArguments.into());
        }
        if !(membership.in_step)(&next) {
            return Err(ErrorCode::NewConfigNoQuorum.into());
        }
        let mut step = self.context(incoming, header, now, tree);
        step.require_reconfig_permission()?;
        step.write_config(text.as_bytes(), out)?;
        Ok(next)
    }
}

impl PrepareContext<'_> {
    fn require_reconfig_permission(&self) -> Result<(), ErrorCode> {
        self.require(&self.get(CONFIG_NODE).1.ok_or(ErrorCode::NoNode)?, perm::WRITE)
    }

    /// Writes the configuration to the config znode. The znode's data version stays -1; the configuration version is
    /// part of the text and equals the znode's mzxid.
    fn write_config(&mut self, text: &[u8], out: &mut Vec<u8>) -> Result<(), ErrorCode> {
        let (place, node) = self.get(CONFIG_NODE);
        let mut node = node.ok_or(ErrorCode::NoNode)?.node();
        node.stat.version = -1;
        node.stat.mzxid = self.zxid;
        node.stat.mtime = self.time;
        node.data_len = text.len();
        self.projection.put(place, CONFIG_NODE, self.zxid, Some(node));
        let txn = Txn::SetData { path: Cow::Borrowed(CONFIG_NODE), data: Some(text), version: -1 };
        txn.encode(WriteOp::Reconfig.code(), out);
        Ok(())
    }
}
