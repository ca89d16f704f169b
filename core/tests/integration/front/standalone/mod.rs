//! A standalone test server without a disk. It combines the front end, preparer, tree and watches, and applies every
//! transaction immediately.

pub(crate) mod client;
pub(crate) mod requests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{Ipv4Addr, SocketAddr};

use quorate_core::config::PeerConfig;
use quorate_core::error::ErrorCode;
use quorate_core::event::{Action, Outbox, Role};
use quorate_core::front::{Front, FrontCtx, FrontEffect, FrontEffects, FrontStats, ServeInfo};
use quorate_core::ids::{LinkId, Millis, Now, SessionId, Zxid};
use quorate_core::request::ClientRequest;
use quorate_core::request::prepare::{Outcome, Preparer};
use quorate_core::session::{Origin, SessionTracker};
use quorate_core::tree::{Applied, DataTree};
use quorate_core::watch::WatchManager;
use quorate_core::wire::records::op;
use quorate_core::wire::txn::{Txn, TxnHeader, decode_record};

/// The wall clock time at the start of a test, in ms.
const EPOCH: Millis = 1_700_000_000_000;

#[derive(Debug)]
pub(crate) struct Standalone {
    cfg: PeerConfig,
    tree: DataTree,
    watches: WatchManager,
    front: Front,
    prepare: Preparer,
    tracker: SessionTracker,
    zxid: Zxid,
    mono_ms: Millis,
    next_reap: Millis,
    out: Outbox,
    effects: FrontEffects,
    links: u64,
    /// Whether submitted requests are held back until [`Standalone::release`] is called.
    holding: bool,
    waiting: VecDeque<FrontEffect>,
    /// The bodies of the held requests.
    bodies: Vec<u8>,
    /// The output of each link that the test has not read yet.
    sent: BTreeMap<LinkId, Vec<u8>>,
    closed: BTreeSet<LinkId>,
}

impl Standalone {
    /// Creates a server whose first transaction follows the zxid `start`.
    pub(crate) fn new(cfg: PeerConfig, start: Zxid) -> Self {
        let tree = DataTree::new(cfg.seed, cfg.features.ttl_forms());
        let now = Now { mono_ms: 0, wall_ms: EPOCH };
        let mut server = Self {
            watches: WatchManager::new(cfg.seed),
            front: Front::new(&cfg, now),
            prepare: Preparer::new(&cfg, &tree),
            tracker: SessionTracker::new(cfg.timing.tick_ms),
            zxid: start,
            mono_ms: 0,
            next_reap: cfg.timing.container_check_ms,
            out: Outbox::new(),
            effects: FrontEffects::default(),
            links: LinkId::ACCEPTED,
            holding: false,
            waiting: VecDeque::new(),
            bodies: Vec::new(),
            sent: BTreeMap::new(),
            closed: BTreeSet::new(),
            tree,
            cfg,
        };
        let info = ServeInfo { role: Role::Standalone, min_seen: Zxid::ZERO };
        server.with_front(|front, ctx| front.start_serving(info, ctx));
        server
    }

    /// Switches to another role, which closes all client connections.
    pub(crate) fn serve_as(&mut self, role: Role) {
        let info = ServeInfo { role, min_seen: self.zxid };
        self.with_front(|front, ctx| front.start_serving(info, ctx));
        self.settle();
    }

    /// Holds back all further submitted requests, as if they were waiting for the ensemble.
    pub(crate) const fn hold(&mut self) {
        self.holding = true;
    }

    /// Executes up to `n` held requests, oldest first, and returns how many were executed.
    pub(crate) fn release(&mut self, n: usize) -> usize {
        for done in 0..n {
            let Some(effect) = self.waiting.pop_front() else { return done };
            let bodies = self.bodies.clone();
            self.submitted(effect, &bodies);
            self.settle();
        }
        n
    }

    /// Returns the number of held requests.
    pub(crate) fn held(&self) -> usize {
        self.waiting.len()
    }

    /// Rejects the oldest held request without a transaction, as the leader may.
    pub(crate) fn refuse_oldest(&mut self, err: ErrorCode) {
        let Some(FrontEffect::Submit { link, request }) = self.waiting.pop_front() else { panic!("nothing is held") };
        self.with_front(|front, ctx| front.refused(link, request.session, request.cxid, err, ctx));
        self.settle();
    }

    /// Returns the zxid of the last transaction.
    pub(crate) const fn zxid(&self) -> Zxid {
        self.zxid
    }

    /// Returns the number of watches of all connections.
    pub(crate) fn watch_count(&self) -> usize {
        self.watches.count()
    }

    pub(crate) const fn tree(&self) -> &DataTree {
        &self.tree
    }

    /// Applies a transaction directly, bypassing the preparer.
    pub(crate) fn apply(&mut self, kind: i32, txn: &Txn<'_>) {
        self.apply_as(SessionId(1), kind, txn);
    }

    /// Applies a transaction of the given session directly, bypassing the preparer.
    pub(crate) fn apply_as(&mut self, session: SessionId, kind: i32, txn: &Txn<'_>) {
        self.zxid = self.zxid.next();
        let header = TxnHeader { session, cxid: 0, zxid: self.zxid, time: EPOCH, kind };
        let mut applied = Applied::default();
        self.with_front(|front, ctx| front.keep_values(&header, txn, ctx));
        self.tree.apply(&header, txn, &mut applied);
        self.prepare = Preparer::new(&self.cfg, &self.tree);
        self.with_front(|front, ctx| front.applied(&header, txn, &applied, ctx));
        self.with_front(Front::batch_applied);
        self.settle();
    }

    fn submitted(&mut self, effect: FrontEffect, arena: &[u8]) {
        match effect {
            FrontEffect::Submit { link, request } if request.op == op::SYNC => {
                self.with_front(|front, ctx| front.synced(link, ctx));
            }
            FrontEffect::Submit { link, request } => self.order(&request.read(arena), Some(link)),
            other => panic!("expected a Submit effect, got {other:?}"),
        }
    }

    fn now(&self) -> Now {
        Now { mono_ms: self.mono_ms, wall_ms: EPOCH + self.mono_ms }
    }

    fn with_front<R>(&mut self, act: impl FnOnce(&mut Front, &mut FrontCtx<'_>) -> R) -> R {
        let now = self.now();
        let mut ctx = FrontCtx {
            now,
            tree: &self.tree,
            watches: &mut self.watches,
            out: &mut self.out,
            effects: &mut self.effects,
            cfg: &self.cfg,
        };
        act(&mut self.front, &mut ctx)
    }

    pub(crate) fn open(&mut self) -> LinkId {
        self.links += 1;
        let link = LinkId(self.links);
        let remote = SocketAddr::from((Ipv4Addr::LOCALHOST, 40_000));
        self.with_front(|front, ctx| front.opened(link, remote, ctx));
        self.settle();
        link
    }

    pub(crate) fn bytes(&mut self, link: LinkId, bytes: &[u8]) {
        self.with_front(|front, ctx| front.bytes(link, bytes, ctx));
        self.settle();
    }

    /// Gives the connection an identity, as if the transport had authenticated it.
    pub(crate) fn authenticate(&mut self, link: LinkId, scheme: &str, id: &str) {
        self.with_front(|front, ctx| front.proved(link, scheme, id, ctx));
        self.settle();
    }

    pub(crate) fn disconnect(&mut self, link: LinkId) {
        self.with_front(|front, ctx| front.closed(link, ctx));
        self.settle();
        self.closed.insert(link);
    }

    /// Returns the link's pending output and reports it to the server as written.
    pub(crate) fn take_sent(&mut self, link: LinkId) -> Vec<u8> {
        let bytes = self.sent.remove(&link).unwrap_or_default();
        self.with_front(|front, ctx| front.drained(link, bytes.len(), ctx));
        self.settle();
        bytes
    }

    /// Reads until the server has sent everything.
    pub(crate) fn take_all(&mut self, link: LinkId) -> Vec<u8> {
        std::iter::repeat_with(|| self.take_sent(link)).take_while(|bytes| !bytes.is_empty()).flatten().collect()
    }

    pub(crate) fn stats(&self) -> &FrontStats {
        self.front.stats()
    }
    pub(crate) fn is_closed(&self, link: LinkId) -> bool {
        self.closed.contains(&link)
    }

    /// Advances the clock by `ms` and runs the timers that become due.
    pub(crate) fn sleep(&mut self, ms: Millis) {
        let end = self.mono_ms + ms;
        while self.mono_ms < end {
            self.mono_ms += 10;
            let mut expired_sessions = Vec::new();
            self.tracker.expire(self.mono_ms, &mut expired_sessions);
            for expired in expired_sessions {
                self.order(&ClientRequest::own(expired.session, op::CLOSE_SESSION, &[]), None);
            }
            if self.next_reap <= self.mono_ms {
                self.next_reap += self.cfg.timing.container_check_ms;
                let never_used = self.cfg.timing.container_never_used_ms;
                for path in self.tree.reapable(self.now().wall_ms, never_used, 1000) {
                    let mut body = (path.len() as i32).to_be_bytes().to_vec();
                    body.extend_from_slice(path.as_bytes());
                    self.order(&ClientRequest::own(SessionId::NONE, op::DELETE_CONTAINER, &body), None);
                }
            }
            self.with_front(Front::tick);
            self.settle();
        }
    }

    /// Executes effects and actions until none remain.
    fn settle(&mut self) {
        loop {
            self.collect();
            let effects = std::mem::take(&mut self.effects);
            if effects.list.is_empty() {
                return;
            }
            for effect in effects.list {
                match effect {
                    FrontEffect::Submit { link, mut request } if self.holding => {
                        let start = self.bodies.len();
                        self.bodies.extend_from_slice(&effects.arena[request.body]);
                        request.body = start..self.bodies.len();
                        self.waiting.push_back(FrontEffect::Submit { link, request });
                    }
                    FrontEffect::Submit { .. } => self.submitted(effect, &effects.arena),
                    FrontEffect::Revalidate { session, timeout, .. } => {
                        let valid = self.tracker.revalidate(self.mono_ms, session, timeout, Origin::Local);
                        self.with_front(|front, ctx| front.revalidated(session, valid.then_some(Zxid::ZERO), ctx));
                    }
                    FrontEffect::ResumedAtHome(_) => {}
                    FrontEffect::Touch { session, timeout } => self.tracker.touch(self.mono_ms, session, timeout),
                    FrontEffect::Login(_) => unreachable!("SASL is not configured in these tests"),
                    FrontEffect::FourLetter { link, .. } => _ = self.closed.insert(link),
                }
            }
        }
    }

    fn collect(&mut self) {
        for action in self.out.actions() {
            match action {
                Action::Send { link, payload } => {
                    self.sent.entry(*link).or_default().extend_from_slice(self.out.bytes_of(payload));
                }
                Action::Close { link, .. } => _ = self.closed.insert(*link),
                _ => {}
            }
        }
        self.out.clear();
    }

    fn order(&mut self, request: &ClientRequest<'_>, link: Option<LinkId>) {
        let ClientRequest { session, cxid, .. } = *request;
        let zxid = self.zxid.next();
        let mut record = Vec::new();
        match self.prepare.prepare(request, zxid, self.now(), &self.tree, &mut self.tracker, &mut record) {
            Outcome::Txn => {}
            Outcome::Dropped => return,
            Outcome::Refused(code) => {
                if let Some(link) = link {
                    self.with_front(|front, ctx| front.refused(link, session, cxid, code, ctx));
                }
                return;
            }
        }
        self.zxid = zxid;
        let (header, txn, digest) = decode_record(&record).expect("a prepared record must decode");
        let mut applied = Applied::default();
        self.with_front(|front, ctx| front.keep_values(&header, &txn, ctx));
        self.tree.apply(&header, &txn, &mut applied);
        if let Some(digest) = digest {
            assert_eq!(digest.digest, self.tree.digest(), "digest of {txn:?}");
        } else {
            assert!(matches!(txn, Txn::Error(_)), "only error transactions may lack a tree digest");
        }
        self.prepare.applied(zxid, &self.tree);
        if let Txn::CloseSession { .. } = txn {
            self.tracker.remove(self.now().mono_ms, session);
        }
        self.with_front(|front, ctx| front.applied(&header, &txn, &applied, ctx));
        self.with_front(Front::batch_applied);
    }
}
