//! The reference model: a simple, slow implementation of the znode tree and sessions, written from the specification.
//!
//! It shares no logic with `core` except the record decoders. It applies every committed transaction once, checks that
//! the transaction matches the client's request ([`Model::explain`]), and keeps enough history to determine what a read
//! at a recent zxid must return ([`Model::check_read`]).

mod acl;
mod bounds;
mod compare;
mod exact;
mod explain;
mod footprint;
mod members;
mod path;
mod quota;
mod read;
pub(crate) mod sasl;
mod settings;
mod znodes;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

use bytes::Bytes;
use quorate_core::error::ErrorCode;
use quorate_core::ids::{SessionId, Zxid};
use quorate_core::jute::Reader;
use quorate_core::wire::client::EventKind;
use quorate_core::wire::opcode::WriteOp;
use quorate_core::wire::records::{Acl, CONTAINER_OWNER, Stat};
use quorate_core::wire::txn::{CreateMode, SubTxn, Txn, TxnHeader};

pub(crate) use acl::{LOGINS, SUPER, ip, permits, shown};
pub(crate) use acl::{MORE_PROVIDER_IDS, PROVIDER_IDS};
pub(crate) use bounds::{PATH_BYTES, PATH_DEPTH, QUOTA_BYTES};
pub use compare::Difference;
pub(crate) use exact::check_encoding;
pub(crate) use explain::SideEffects;
pub(crate) use explain::{makes_ephemeral, part_code};
use footprint::Footprint;
pub(crate) use members::ActiveMembers;
pub(crate) use path::parent_of;
use quota::Quotas;
pub use read::WatchList;
pub(crate) use settings::{CERTIFICATES, SASL_SUPER, Settings, X509_SUPER};
use znodes::Znodes;

use crate::base::bisect::partition_point_from_end;

/// The number of changes kept in the history. Reads from a server that lags further are not checked against the model.
const HISTORY_LEN: usize = 1 << 18;

/// The state of a znode at one zxid.
#[derive(Clone, Debug)]
struct State {
    data: Option<Bytes>,
    acl: Rc<[Acl<'static>]>,
    czxid: i64,
    mzxid: i64,
    pzxid: i64,
    ctime: i64,
    mtime: i64,
    version: i32,
    aversion: i32,
    /// The number of children ever created.
    created: i32,
    children: i32,
    /// The stored ephemeralOwner: 0, a session id, or the marker of a container or TTL znode.
    owner: i64,
}

impl State {
    fn born(zxid: i64, time: i64, data: Option<Bytes>, acl: Vec<Acl<'static>>, owner: i64) -> Self {
        Self {
            data,
            acl: acl.into(),
            czxid: zxid,
            mzxid: zxid,
            pzxid: zxid,
            ctime: time,
            mtime: time,
            version: 0,
            aversion: 0,
            created: 0,
            children: 0,
            owner,
        }
    }
    /// Returns the owning session, or `None` for a persistent, container or TTL znode.
    fn ephemeral(&self) -> Option<SessionId> {
        // Even with TTL znodes disabled, no server id collides with the TTL marker (docs/protocol/client.md 2.2).
        let marked = self.owner == 0 || self.owner == CONTAINER_OWNER || (self.owner as u64 >> 56) == 0xff;
        (!marked).then_some(SessionId(self.owner))
    }
    fn stat(&self) -> Stat {
        Stat {
            czxid: Zxid(self.czxid),
            mzxid: Zxid(self.mzxid),
            ctime: self.ctime,
            mtime: self.mtime,
            version: self.version,
            cversion: self.created.wrapping_mul(2).wrapping_sub(self.children),
            aversion: self.aversion,
            ephemeral_owner: self.ephemeral().map_or(0, |s| s.0),
            data_length: self.data.as_ref().map_or(0, |d| d.len() as i32),
            num_children: self.children,
            pzxid: Zxid(self.pzxid),
        }
    }
}

/// An existing or deleted znode, with its history.
#[derive(Clone, Debug, Default)]
struct Znode {
    /// The znode's path, cached on first use.
    path: Option<Rc<str>>,
    /// The contribution of the znode's current state to the tree digest.
    digest: u64,
    /// The znode's states in zxid order. `None` means that the znode was deleted at that zxid.
    states: VecDeque<(i64, Option<State>)>,
    /// The names of the current children.
    children: BTreeSet<Rc<str>>,
    /// The creations (`true`) and deletions of children, in zxid order.
    child_events: VecDeque<(i64, Rc<str>, bool)>,
}

impl Znode {
    fn now(&self) -> Option<&State> {
        self.states.back().and_then(|(_, s)| s.as_ref())
    }
    fn at(&self, zxid: i64) -> Option<&State> {
        let i = partition_point_from_end(&self.states, |(z, _)| *z <= zxid);
        i.checked_sub(1).and_then(|i| self.states[i].1.as_ref())
    }
    fn put(&mut self, zxid: i64, state: Option<State>) {
        match self.states.back_mut() {
            Some((z, s)) if *z == zxid => *s = state,
            _ => self.states.push_back((zxid, state)),
        }
    }
}

/// The result of one operation in a committed transaction.
#[derive(Clone, PartialEq, Debug)]
pub enum Outcome {
    /// A znode was created, with this path and stat.
    Created(String, Stat),
    /// A delete, check, createSession or closeSession succeeded.
    Done,
    /// A setData or setACL succeeded, with the resulting stat.
    Stat(Stat),
    /// An error transaction, or an operation in a failed multi.
    Error(ErrorCode),
}

/// A change to the tree that can trigger watches.
#[derive(Clone, PartialEq, Debug)]
pub struct Change {
    /// The zxid of the transaction that made the change.
    pub zxid: Zxid,
    /// Whether the znode was created, deleted or had its data changed. A change of the parent's children is implied.
    pub kind: EventKind,
    /// The path of the changed znode.
    pub path: Rc<str>,
    /// The zero-based index of this change within its transaction.
    pub number: u32,
    /// Whether the changes in the transaction have a defined order. Those of a closeSession do not.
    pub ordered: bool,
    /// The znode's ACL, or its last ACL if it was deleted. For clients without READ permission, a watch fires without
    /// sending an event.
    pub acl: Rc<[Acl<'static>]>,
    /// The ACL of the parent znode. It is not meaningful for a data change.
    pub parent_acl: Rc<[Acl<'static>]>,
}

/// The server settings that affect how requests are handled.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Rules {
    /// Whether TTL znodes are enabled.
    pub extended_types: bool,
    /// Whether hard quota limits are enforced.
    pub enforce_quota: bool,
    /// Whether local sessions are enabled.
    pub local_sessions: bool,
    /// Whether a local session is upgraded to a global one when needed.
    pub upgrading: bool,
    /// The time in ms after which a container that never had a child may be deleted; 0 means never.
    pub never_used_ms: i64,
    /// Whether a superDigest (`SUPER`) is configured.
    pub super_digest: bool,
    /// Whether clients must authenticate, with SASL if `sasl` is set and with digest authentication otherwise.
    pub enforced_auth: bool,
    /// Whether dynamic reconfiguration is enabled.
    pub reconfig: bool,
    /// Whether clients can authenticate with SASL.
    pub sasl: bool,
    /// Whether servers offer the writes of Keeper's dialect.
    pub keeper_writes: bool,
}

/// The result of applying a transaction to the model.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Applied {
    /// The result of the transaction, or one result per operation of a multi.
    pub outcomes: Vec<Outcome>,
    /// The changes to the tree, in the order in which they were applied.
    pub changes: Vec<Change>,
    /// Whether the order of `changes` is the only valid one.
    ordered: bool,
}

/// An active session.
#[derive(Clone, Debug)]
struct Session {
    timeout: i32,
    owns: BTreeSet<Rc<str>>,
}

/// The zxids at which a session was created and closed. The second is `i64::MAX` while the session is active.
#[derive(Clone, Copy, Debug)]
struct SessionLifetime {
    timeout: i32,
    born: i64,
    closed: i64,
}

/// The numbers of znodes, ephemerals and sessions after a transaction, and the estimate of its memory in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Totals {
    znodes: u32,
    ephemerals: u32,
    sessions: u32,
    memory: u64,
}

/// The way in which a transaction contradicts the tree.
#[derive(Debug)]
pub(crate) struct Contradiction {
    /// The id of the violated invariant.
    pub(crate) invariant: &'static str,
    pub(crate) text: String,
}

impl From<String> for Contradiction {
    fn from(text: String) -> Self {
        Self { invariant: "D3", text }
    }
}

/// The reference model of the tree and the sessions, including their recent history.
#[derive(Clone, Debug)]
pub struct Model {
    znodes: Znodes,
    sessions: BTreeMap<i64, Session>,
    /// Every session that was ever created.
    granted: BTreeMap<i64, SessionLifetime>,
    /// The zxid and session id of each session creation and close, in zxid order.
    session_events: VecDeque<(i64, i64)>,
    totals: Totals,
    past_totals: VecDeque<(i64, Totals)>,
    last: i64,
    digest: u64,
    changes: VecDeque<Change>,
    /// The zxid and path of each change, in order, used to prune old history.
    aging: VecDeque<(i64, Rc<str>)>,
    /// The oldest zxid at which reads can still be checked.
    horizon: i64,
    quotas: Quotas,
    footprint: Footprint,
    rules: Rules,
    settings: Settings,
}

impl Model {
    /// Creates the model of a new ensemble's tree.
    #[must_use]
    pub fn new(extended_types: bool) -> Self {
        let mut model = Self {
            znodes: Znodes::default(),
            sessions: BTreeMap::new(),
            granted: BTreeMap::new(),
            session_events: VecDeque::new(),
            totals: Totals { znodes: 4, ..Totals::default() },
            past_totals: VecDeque::new(),
            last: 0,
            digest: 0,
            changes: VecDeque::new(),
            aging: VecDeque::new(),
            horizon: 0,
            quotas: Quotas::default(),
            footprint: Footprint::default(),
            rules: Rules { extended_types, ..Rules::default() },
            settings: Settings::default(),
        };
        for (path, perms, children) in
            [("/", 31, 1), ("/zookeeper", 31, 2), ("/zookeeper/quota", 31, 0), ("/zookeeper/config", 1, 0)]
        {
            let mut state = State::born(0, 0, Some(Bytes::new()), vec![Acl::world(perms)], 0);
            state.children = children;
            if path == "/zookeeper/config" {
                state.aversion = -1;
            }
            let mut node = Znode { digest: digest_of(path, &state), ..Znode::default() };
            model.digest = model.digest.wrapping_add(node.digest);
            model.footprint.replace(path, None, Some(&state));
            node.put(0, Some(state));
            *model.znodes.get_or_insert(&path.into()) = node;
        }
        model.child_names("/").insert("zookeeper".into());
        model.child_names("/zookeeper").extend(["quota".into(), "config".into()]);
        model.record_totals();
        model
    }

    /// Sets the server settings that the model assumes.
    #[must_use]
    pub(crate) fn with_rules(mut self, rules: Rules) -> Self {
        self.rules = rules;
        self
    }
    /// Returns the server settings that the model assumes.
    #[must_use]
    pub fn rules(&self) -> &Rules {
        &self.rules
    }

    /// Sets the server settings that [`Rules`] has no field for.
    pub(crate) const fn with_settings(mut self, settings: Settings) -> Self {
        self.settings = settings;
        self
    }
    pub(crate) const fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Adopts the frame limit of the leader whose transaction comes next, if it is known.
    pub(crate) fn follow_leader(&mut self, frame_max: Option<usize>) {
        self.settings.frame_max = frame_max.unwrap_or(self.settings.frame_max);
    }

    fn record_totals(&mut self) {
        self.totals.memory = self.footprint.bytes as u64;
        self.past_totals.push_back((self.last, self.totals));
    }

    fn child_names(&mut self, path: &str) -> &mut BTreeSet<Rc<str>> {
        &mut self.znodes.get_mut(path).expect("the znode was just created").children
    }

    /// Returns the zxid of the last applied transaction.
    #[must_use]
    pub fn last(&self) -> Zxid {
        Zxid(self.last)
    }
    /// Returns the tree digest, version 2 (docs/protocol/storage.md 7).
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.digest
    }
    /// Returns whether this session is active.
    #[must_use]
    pub(crate) fn is_alive(&self, session: SessionId) -> bool {
        self.sessions.contains_key(&session.0)
    }
    /// Returns whether this session was ever created.
    #[must_use]
    pub(crate) fn was_granted(&self, session: SessionId) -> bool {
        self.granted.contains_key(&session.0)
    }
    /// Returns the zxid that closed this session, or `None` if it is active or never existed.
    #[must_use]
    pub fn ended(&self, session: SessionId) -> Option<Zxid> {
        self.granted.get(&session.0).filter(|life| life.closed < i64::MAX).map(|life| Zxid(life.closed))
    }

    /// Checks that a leader may delete this container or TTL znode at `time` on its clock (docs/protocol/client.md 11).
    ///
    /// # Errors
    /// Returns the reason why the znode must not be deleted.
    pub(crate) fn may_reap(&self, path: &str, time: i64) -> Result<(), String> {
        let Some(state) = self.state(path) else { return Err(format!("{path} does not exist")) };
        if state.children > 0 {
            return Err(format!("{path} has {} children", state.children));
        }
        if state.owner == CONTAINER_OWNER {
            let never_used = self.rules.never_used_ms;
            let due = state.created > 0 || (never_used > 0 && time - state.mtime > never_used);
            return if due { Ok(()) } else { Err(format!("the container {path} never had a child")) };
        }
        if !self.rules.extended_types || (state.owner as u64 >> 56) != 0xff {
            return Err(format!("{path} is neither a container nor a TTL znode"));
        }
        let (idle, ttl) = (time - state.mtime, state.owner & 0xff_ffff_ffff);
        if idle > ttl { Ok(()) } else { Err(format!("{path} was changed {idle} ms ago but has a TTL of {ttl} ms")) }
    }

    /// Returns the timeout in ms of an active session.
    #[must_use]
    pub fn timeout(&self, session: SessionId) -> Option<i32> {
        self.sessions.get(&session.0).map(|s| s.timeout)
    }
    /// Returns the active sessions in id order.
    pub fn sessions(&self) -> impl Iterator<Item = SessionId> {
        self.sessions.keys().map(|s| SessionId(*s))
    }
    /// Returns the changes after `zxid` in order, or `None` if they have been pruned.
    #[must_use]
    pub fn changes_after(&self, zxid: Zxid) -> Option<impl Iterator<Item = &Change>> {
        let i = partition_point_from_end(&self.changes, |c| c.zxid <= zxid);
        (zxid.0 >= self.horizon).then(|| self.changes.range(i..))
    }

    /// Applies the next committed transaction. Returns an error message if the transaction contradicts the tree.
    pub fn apply(&mut self, header: &TxnHeader, txn: &Txn<'_>) -> Result<Applied, String> {
        self.commit(header, txn).map_err(|Contradiction { invariant, text }| format!("{invariant}: {text}"))
    }

    /// Like [`Model::apply`], and names the violated invariant apart from the message.
    pub(crate) fn commit(&mut self, header: &TxnHeader, txn: &Txn<'_>) -> Result<Applied, Contradiction> {
        if header.zxid.0 <= self.last {
            return Err(format!("zxid {} is not greater than the previous zxid {}", header.zxid, self.last()).into());
        }
        self.last = header.zxid.0;
        let ordered = !matches!(txn, Txn::CloseSession { .. });
        let mut applied = Applied { ordered, ..Applied::default() };
        match txn {
            Txn::Multi(parts) => self.multi(header, parts, &mut applied)?,
            txn => self.single(header, txn, &mut applied)?,
        }
        self.record_totals();
        self.prune_history();
        Ok(applied)
    }

    fn multi(&mut self, header: &TxnHeader, parts: &[SubTxn<'_>], applied: &mut Applied) -> Result<(), Contradiction> {
        let mut decoded = Vec::with_capacity(parts.len());
        for part in parts {
            decoded.push(Txn::decode(part.kind, &mut Reader::new(part.body)).map_err(|e| e.to_string())?);
        }
        if decoded.iter().any(|t| matches!(t, Txn::Error(_))) {
            // If one operation fails, none takes effect, and the operations before it return code 0.
            applied.outcomes = decoded
                .iter()
                .map(|t| Outcome::Error(if let Txn::Error(code) = t { *code } else { ErrorCode::Ok }))
                .collect();
            return Ok(());
        }
        for txn in &decoded {
            self.single(header, txn, applied)?;
        }
        Ok(())
    }

    fn single(&mut self, h: &TxnHeader, txn: &Txn<'_>, applied: &mut Applied) -> Result<(), Contradiction> {
        let outcome = match txn {
            Txn::CreateSession { timeout } => self.create_session(h, *timeout)?,
            Txn::CloseSession { paths } => self.close_session(h, paths.as_deref(), applied)?,
            Txn::Create { path, data, acl, mode, parent_cversion } => {
                let owner = match mode {
                    CreateMode::Plain { ephemeral: false } => 0,
                    CreateMode::Plain { ephemeral: true } => h.session.0,
                    CreateMode::Container => CONTAINER_OWNER,
                    CreateMode::Ttl(ttl) => (0xff_u64 << 56) as i64 | *ttl,
                };
                let acl = acl.iter().map(|a| a.clone().into_owned()).collect();
                let born = State::born(h.zxid.0, h.time, data.map(Bytes::copy_from_slice), acl, owner);
                let stat = self.create(h, path, born, *parent_cversion, applied)?;
                Outcome::Created(path.to_string(), stat)
            }
            Txn::Delete { path } => {
                self.delete(h.zxid, path, applied)?;
                Outcome::Done
            }
            Txn::SetData { path, data, version } => {
                let length = |s: &State| s.data.as_ref().map_or(0, |d| d.len() as i64);
                let before = self.state(path).map_or(0, length);
                let stat = self.change(h.zxid, path, |s| {
                    s.data = data.map(Bytes::copy_from_slice);
                    s.mzxid = h.zxid.0;
                    s.mtime = h.time;
                    if h.kind == WriteOp::Reconfig.code() {
                        // A configuration's version is in its text, so the znode version must be -1.
                        s.version = *version;
                        return if *version == -1 {
                            Ok(())
                        } else {
                            Err(format!("the reconfig transaction has znode version {version}, expected -1"))
                        };
                    }
                    expect_next(&mut s.version, *version)
                })?;
                self.account(h.zxid.0, path, 0, i64::from(stat.data_length) - before);
                self.record_change(h.zxid, EventKind::DataChanged, path, applied);
                Outcome::Stat(stat)
            }
            Txn::SetAcl { path, acl, version } => Outcome::Stat(self.change(h.zxid, path, |s| {
                s.acl = acl.iter().map(|a| a.clone().into_owned()).collect();
                expect_next(&mut s.aversion, *version)
            })?),
            // In the record of a write in Keeper's dialect, such a check stands for "nothing to do".
            Txn::Check { version: -1, .. } => Outcome::Done,
            Txn::Check { path, .. } => {
                self.state(path).ok_or_else(|| format!("check of {path}, which does not exist"))?;
                Outcome::Done
            }
            Txn::Error(code) => Outcome::Error(*code),
            Txn::Multi(_) => return Err(String::from("a multi inside a multi").into()),
        };
        applied.outcomes.push(outcome);
        Ok(())
    }

    fn create_session(&mut self, h: &TxnHeader, timeout: i32) -> Result<Outcome, Contradiction> {
        let life = SessionLifetime { timeout, born: h.zxid.0, closed: i64::MAX };
        if self.granted.insert(h.session.0, life).is_some() {
            return Err(Contradiction { invariant: "C10", text: format!("session {} was created twice", h.session) });
        }
        self.sessions.insert(h.session.0, Session { timeout, owns: BTreeSet::new() });
        self.session_events.push_back((h.zxid.0, h.session.0));
        self.totals.sessions += 1;
        Ok(Outcome::Done)
    }

    fn close_session<S: AsRef<str>>(
        &mut self,
        h: &TxnHeader,
        paths: Option<&[S]>,
        applied: &mut Applied,
    ) -> Result<Outcome, Contradiction> {
        let ended = self.sessions.remove(&h.session.0);
        if let Some(life) = self.granted.get_mut(&h.session.0).filter(|_| ended.is_some()) {
            life.closed = h.zxid.0;
            self.session_events.push_back((h.zxid.0, h.session.0));
            self.totals.sessions -= 1;
        }
        let owns = ended.map(|s| s.owns).unwrap_or_default();
        if let Some(listed) = paths {
            let listed: BTreeSet<&str> = listed.iter().map(AsRef::as_ref).collect();
            // A list that would not fit into the record, with its header, count and digest, is left empty.
            let fits =
                32 + 4 + owns.iter().map(|path| 4 + path.len()).sum::<usize>() + 12 <= self.settings.record_max();
            if !listed.iter().copied().eq(owns.iter().map(|path| &**path).filter(|_| fits)) {
                let session = h.session;
                let text = format!("closeSession of {session} lists the ephemerals {listed:?}, but it owns {owns:?}");
                return Err(Contradiction { invariant: "D5", text });
            }
        }
        for path in owns {
            self.delete(h.zxid, &path, applied)?;
        }
        Ok(Outcome::Done)
    }

    fn state(&self, path: &str) -> Option<&State> {
        self.znodes.get(path).and_then(Znode::now)
    }

    fn create(
        &mut self,
        h: &TxnHeader,
        path: &str,
        born: State,
        counter: i32,
        applied: &mut Applied,
    ) -> Result<Stat, Contradiction> {
        if self.state(path).is_some() {
            return Err(format!("create of {path}, which exists").into());
        }
        let (parent, name) =
            path::split(path).ok_or_else(|| format!("create of {path:?}, which is not a valid path"))?;
        if let Some(owner) = born.ephemeral()
            && self.sessions.get_mut(&owner.0).map(|s| s.owns.insert(path.into())).is_none()
        {
            let text = format!("{path} is created for session {owner}, which is not alive");
            return Err(Contradiction { invariant: "D5", text });
        }
        self.totals.znodes += 1;
        self.totals.ephemerals += u32::from(born.ephemeral().is_some());
        let mut orphan = false;
        self.change(h.zxid, parent, |s| {
            s.created += 1;
            s.children += 1;
            s.pzxid = h.zxid.0;
            orphan = s.ephemeral().is_some();
            if counter != -1 && counter != s.created {
                return Err(format!(
                    "the parent's cversion is {counter} in the record, but {} in the model",
                    s.created
                ));
            }
            Ok(())
        })?;
        if orphan {
            return Err(Contradiction { invariant: "D4", text: format!("{path} is created under an ephemeral znode") });
        }
        let name: Rc<str> = name.into();
        let node = self.znodes.get_mut(parent).expect("the parent was just updated");
        node.child_events.push_back((h.zxid.0, name.clone(), true));
        node.children.insert(name);
        let stat = born.stat();
        let shared: Rc<str> = path.into();
        let node = self.znodes.get_or_insert(&shared);
        node.digest = digest_of(path, &born);
        self.digest = self.digest.wrapping_add(node.digest);
        self.footprint.replace(path, None, Some(&born));
        node.put(h.zxid.0, Some(born));
        self.aging.push_back((h.zxid.0, shared));
        self.account(h.zxid.0, path, 1, i64::from(stat.data_length));
        self.record_change(h.zxid, EventKind::Created, path, applied);
        Ok(stat)
    }

    fn delete(&mut self, zxid: Zxid, path: &str, applied: &mut Applied) -> Result<(), Contradiction> {
        let state = self.znodes.get(path).and_then(Znode::now);
        let state = state.ok_or_else(|| format!("delete of {path}, which does not exist"))?;
        if state.children > 0 {
            return Err(Contradiction { invariant: "D4", text: format!("delete of {path}, which has children") });
        }
        let (parent, name) =
            path::split(path).ok_or_else(|| format!("delete of {path:?}, which is the root or not a valid path"))?;
        let (gone, owner) = (digest_of(path, state), state.ephemeral());
        let length = i64::from(state.stat().data_length);
        self.footprint.replace(path, Some(state), None);
        self.digest = self.digest.wrapping_sub(gone);
        self.totals.znodes -= 1;
        self.totals.ephemerals -= u32::from(owner.is_some());
        if let Some(owner) = owner
            && let Some(session) = self.sessions.get_mut(&owner.0)
        {
            session.owns.remove(path);
        }
        let acl = self.acl_of(path);
        self.znodes.get_mut(path).expect("the znode was just looked up").put(zxid.0, None);
        self.aging.push_back((zxid.0, path.into()));
        self.change(zxid, parent, |s| {
            s.children -= 1;
            s.pzxid = zxid.0;
            Ok(())
        })?;
        let node = self.znodes.get_mut(parent).expect("the parent was just updated");
        node.children.remove(name);
        node.child_events.push_back((zxid.0, name.into(), false));
        self.account(zxid.0, path, -1, -length);
        self.record_change_with(acl, zxid, EventKind::Deleted, path, applied);
        Ok(())
    }

    fn change(
        &mut self,
        zxid: Zxid,
        path: &str,
        f: impl FnOnce(&mut State) -> Result<(), String>,
    ) -> Result<Stat, String> {
        let missing = || format!("change of {path:?}, which does not exist");
        let node = self.znodes.get_mut(path).ok_or_else(missing)?;
        let mut state = node.now().ok_or_else(missing)?.clone();
        self.digest = self.digest.wrapping_sub(node.digest);
        f(&mut state).map_err(|e| format!("{path}: {e}"))?;
        node.digest = digest_of(path, &state);
        self.digest = self.digest.wrapping_add(node.digest);
        let stat = state.stat();
        self.footprint.replace(path, node.now(), Some(&state));
        node.put(zxid.0, Some(state));
        let shared = node.path.get_or_insert_with(|| path.into()).clone();
        self.aging.push_back((zxid.0, shared));
        Ok(stat)
    }

    fn record_change(&mut self, zxid: Zxid, kind: EventKind, path: &str, applied: &mut Applied) {
        self.record_change_with(self.acl_of(path), zxid, kind, path, applied);
    }

    fn acl_of(&self, path: &str) -> Rc<[Acl<'static>]> {
        self.state(path).map_or_else(|| Rc::from([]), |state| state.acl.clone())
    }

    /// Records a change to a znode that has, or had until this change, the given ACL.
    fn record_change_with(
        &mut self,
        acl: Rc<[Acl<'static>]>,
        zxid: Zxid,
        kind: EventKind,
        path: &str,
        applied: &mut Applied,
    ) {
        let structural = kind != EventKind::DataChanged;
        let parent_acl = parent_of(path).filter(|_| structural).map_or_else(|| acl.clone(), |p| self.acl_of(p));
        let number = applied.changes.len() as u32;
        let change = Change { zxid, kind, path: path.into(), number, ordered: applied.ordered, acl, parent_acl };
        self.changes.push_back(change.clone());
        applied.changes.push(change);
    }

    /// Prunes history that is older than the window in which reads are checked.
    fn prune_history(&mut self) {
        while self.aging.len() > HISTORY_LEN {
            let (zxid, path) = self.aging.pop_front().expect("the queue is longer than HISTORY");
            self.horizon = self.horizon.max(zxid);
            let Some(node) = self.znodes.get_mut(&path) else { continue };
            while node.states.get(1).is_some_and(|(z, _)| *z <= zxid) {
                node.states.pop_front();
            }
            while node.child_events.front().is_some_and(|(z, ..)| *z <= zxid) {
                node.child_events.pop_front();
            }
            if node.states.len() == 1 && node.now().is_none() {
                self.znodes.remove(&path);
            }
        }
        while self.changes.front().is_some_and(|c| c.zxid.0 <= self.horizon) {
            self.changes.pop_front();
        }
        while self.session_events.front().is_some_and(|(z, _)| *z <= self.horizon) {
            self.session_events.pop_front();
        }
        while self.quotas.rewrites.front().is_some_and(|(z, _)| *z <= self.horizon) {
            self.quotas.rewrites.pop_front();
        }
        while self.past_totals.get(1).is_some_and(|(z, _)| *z <= self.horizon) {
            self.past_totals.pop_front();
        }
    }
}

/// Returns the next znode version. Versions increase by one, wrap around and skip -1 (docs/protocol/client.md 4.2).
fn next_version(version: i32) -> i32 {
    match version.wrapping_add(1) {
        -1 => 0,
        next => next,
    }
}

fn expect_next(version: &mut i32, recorded: i32) -> Result<(), String> {
    let before = *version;
    *version = next_version(before);
    // /zookeeper/config starts with aversion -1.
    if *version == recorded || before == -1 {
        *version = recorded;
        return Ok(());
    }
    Err(format!("the record has version {recorded}, expected {}", *version))
}

fn digest_of(path: &str, s: &State) -> u64 {
    if path.starts_with("/zookeeper/") {
        return 0;
    }
    let mut crc = crc32fast::Hasher::new();
    crc.update(if path == "/" { b"" } else { path.as_bytes() });
    crc.update(s.data.as_deref().unwrap_or_default());
    for long in [s.czxid, s.mzxid, s.pzxid, s.ctime, s.mtime] {
        crc.update(&long.to_be_bytes());
    }
    for int in [s.version, s.created, s.aversion] {
        crc.update(&int.to_be_bytes());
    }
    crc.update(&s.owner.to_be_bytes());
    u64::from(crc.finalize())
}
