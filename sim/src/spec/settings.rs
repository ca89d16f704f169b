//! Named settings: the generator's version, the knobs, and the settings of servers that are not fields of [`RunSpec`].
//!
//! Callers can write a `RunSpec` and its parts as literals, so they gain no fields. Named settings are therefore kept
//! in [`Topology::weights`], the one map of numbers that a run never iterates, under names that no server has. Only
//! this module knows that.

use quorate_core::knob::Knob;

use super::{RunSpec, Topology};

/// The name of the generator's version. It is absent for generator 1.
const GENERATOR: &str = "generator";

const MAX_BYTES: i64 = 1 << 30;
const MAX_COUNT: i64 = 1_000_000;
const MILLION: i64 = 1_000_000;

/// The values of a setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Values {
    /// 0 for off, and 1 for on.
    Flag,
    /// A number in this inclusive range.
    Number(i64, i64),
    /// A duration of at least this many ms, and at most [`Values::LONGEST_MS`].
    Millis(i64),
    /// An index into the names of the digest algorithms.
    Algorithm,
}

impl Values {
    pub(crate) const LONGEST_MS: i64 = 3_600_000;

    fn contains(self, value: i64) -> bool {
        let (min, max) = match self {
            Self::Flag => (0, 1),
            Self::Number(min, max) => (min, max),
            Self::Millis(min) => (min, Self::LONGEST_MS),
            Self::Algorithm => (0, quorate_core::config::DigestAlgorithm::names().count() as i64 - 1),
        };
        (min..=max).contains(&value)
    }
}

macro_rules! settings {
    ($($variant:ident $name:literal $values:expr, $doc:literal;)*) => {
        /// A setting that all servers of a run share. A run without it has the value from `crate::spec::setup`.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub(crate) enum Setting {
            $(#[doc = $doc] $variant,)*
        }

        impl Setting {
            pub(crate) const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Returns the name in [`RunSpec::setting`] and in scenario files.
            pub(crate) const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }

            pub(crate) const fn values(self) -> Values {
                use Values::{Algorithm, Flag, Millis, Number};
                match self { $(Self::$variant => $values,)* }
            }

            pub(crate) const fn doc(self) -> &'static str {
                match self { $(Self::$variant => $doc,)* }
            }
        }
    };
}

settings! {
    ConnectLimit "connect_limit" Number(0, 100_000), "The ticks in which a learner must connect to its leader.";
    CnxTimeout "cnx_timeout" Millis(1), "The time in which an election connection must open.";
    MinNotification "min_notification" Millis(1), "The first wait for a vote, and the wait for a better one.";
    MaxNotification "max_notification" Millis(1), "The longest wait for a vote.";
    LeaderConnectRetry "leader_connect_retry" Millis(1), "The delay before a learner connects to its leader again.";
    ObserverDelay "observer_delay" Millis(0), "The longest delay before an observer looks for a new leader.";
    Sessionless "sessionless" Millis(1), "When a connection without a session is closed.";
    ContainerCheck "container_check" Millis(1), "The time between two checks for container and TTL znodes.";
    ContainerMaxPerMinute "container_max_per_minute" Number(1, MAX_COUNT), "How many of them are deleted per minute.";
    SlowRequest "slow_request" Millis(0), "A request that takes longer is reported; 0s is never.";
    LeaderTimeout "leader_timeout" Millis(0), "When a silent leader is replaced (quorate.leaderTimeout); 0s is off.";
    ToleratesStalls "tolerates_stalls" Flag, "Has no effect: every server applies commits ahead of its own disk.";

    ConnectFillCount "connect_fill_count" Number(1, MAX_COUNT), "The tokens that are added per limits.connect_fill.";
    ConnectDropIncrease "connect_drop_increase" Number(0, MILLION), "The step up of the share of drops, per million.";
    ConnectDropDecrease "connect_drop_decrease" Number(0, MILLION), "The step down of the share of drops, per million.";
    ConnectDecreaseBelow "connect_decrease_below" Number(0, MILLION), "It falls below this use of tokens, per million.";
    GlobalWeight "connect_global_weight" Number(1, MAX_COUNT), "The tokens that a new global session costs.";
    LocalWeight "connect_local_weight" Number(1, MAX_COUNT), "The tokens that a new local session costs.";
    RenewWeight "connect_renew_weight" Number(1, MAX_COUNT), "The tokens that resuming a session costs.";

    MaxBuffer "max_buffer" Number(1024, MAX_BYTES), "The bytes of the longest request (jute.maxbuffer).";
    MaxBufferExtra "max_buffer_extra" Number(1024, MAX_BYTES), "The bytes by which a transaction may exceed that.";
    PathDepth "path_depth" Number(0, MAX_COUNT), "The names in the path of a new znode; 0 is unlimited.";
    PathBytes "path_bytes" Number(0, MAX_BYTES), "The bytes in the path of a new znode; 0 is unlimited.";
    AclEntries "acl_entries" Number(0, MAX_COUNT), "The entries in the ACL of a request; 0 is unlimited.";
    Identities "identities" Number(0, MAX_COUNT), "The identities of one connection; 0 is unlimited.";
    InputBytes "input_bytes" Number(1, MAX_BYTES), "The bytes of buffered requests of all clients of a server.";
    WatchBytes "watch_bytes" Number(1, MAX_BYTES), "The bytes that the watches of a server may take.";
    ProcessBytes "process_bytes" Number(64 << 20, 1 << 40), "The memory limit of a server's process.";
    BudgetBadArguments "budget_bad_arguments" Flag, "A write over the memory budget fails with bad-arguments.";

    SmallSnapshot "small_snapshot" Number(0, MAX_BYTES), "Up to these bytes, only snap_count makes a snapshot due.";
    SnapSize "snap_size" Number(0, 1 << 40), "The bytes of log that make a snapshot due; 0 is never.";
    Compression "compression" Number(0, 2), "Snapshots are named as 0 uncompressed, 1 gzip or 2 Snappy files.";

    TreeDigest "tree_digest" Flag, "Transactions and snapshots carry the tree digest (digest.enabled).";
    LeaderServes "leader_serves" Flag, "The leader accepts clients (leaderServes).";
    KeeperDialect "keeper_dialect" Flag, "Clients may speak ClickHouse Keeper's dialect (quorate.keeper.enabled).";
    Emulate353 "emulate_353" Flag, "TTL znodes of ZooKeeper 3.5.3 are recognised (emulate353TTLNodes).";
    FourLetterWords "four_letter_words" Flag, "All four-letter words are enabled.";
    LoneVoter "lone_voter" Flag, "A reconfiguration may leave one voter (standaloneEnabled=false).";
    JoinResize "join_resize" Millis(1), "With scaling and reconfig, the time between two desired sizes.";
    JoinStale "join_stale" Millis(0), "The age of the oldest size that a server may read. Some reads then fail.";
    JoinEvictions "join_evictions" Number(0, 1000), "The chance per thousand, at each read, that a server must leave.";
    JoinLostDisks "join_lost_disks" Number(0, 1000), "The chance per thousand, at each read, that disks are lost.";
    MultiAddress "multi_address" Flag, "A member may have several addresses (multiAddress.enabled).";

    SkipAcl "skip_acl" Flag, "ACLs are not checked (skipACL).";
    EagerAclCheck "eager_acl_check" Flag, "A server checks ACLs before it forwards a write (enableEagerACLCheck).";
    DigestAuth "digest_auth" Flag, "Clients can authenticate with a digest.";
    DigestAlgorithm "digest_algorithm" Algorithm, "The hash algorithm of digest authentication.";
    Certificates "certificates" Flag, "Some clients have a TLS identity.";
    X509Super "x509_super" Flag, "The certificate of CN=admin is that of a super user.";
    SaslMayFail "sasl_may_fail" Flag, "A connection stays open after failed SASL authentication.";
    SaslSuper "sasl_super" Flag, "The SASL user bob is a super user.";
    EnsembleNames "ensemble_names" Number(0, 1), "Clients may name the ensemble: 0 by any name, 1 as east or west.";
    QuorumServerRequires "quorum_server_requires" Flag, "With quorum_logins, a server refuses one that has no login.";
    QuorumLoginServers "quorum_login_servers" Number(0, MAX_COUNT), "Only this many servers, from s1 on, log in.";
}

/// Returns the values of the named setting, if there is one.
fn values_of(name: &str) -> Option<Values> {
    let of_servers = Setting::ALL.iter().find(|setting| setting.name() == name).map(|setting| setting.values());
    let of_knob = || Knob::ALL.iter().any(|knob| knob.name() == name).then_some(Values::Flag);
    of_servers.or_else(of_knob).or_else(|| (name == GENERATOR).then_some(Values::Number(2, 2)))
}

/// Returns whether a key of [`Topology::weights`] names a setting, and not a server.
pub(crate) fn is_setting(name: &str) -> bool {
    values_of(name).is_some()
}

impl Topology {
    /// Returns the weights of servers, without the named settings.
    pub(crate) fn server_weights(&self) -> impl Iterator<Item = (&String, u64)> {
        self.weights.iter().filter(|(name, _)| !is_setting(name)).map(|(name, weight)| (name, *weight))
    }

    /// Replaces the weights of servers, and keeps the named settings.
    pub(crate) fn set_server_weights(&mut self, weights: impl IntoIterator<Item = (String, u64)>) {
        self.weights.retain(|name, _| is_setting(name));
        self.weights.extend(weights);
    }
}

impl RunSpec {
    /// Returns the value of a named setting, if the run has one. The names are those of `settings` and `knobs` in a
    /// scenario file. A duration is in ms, and a flag or a knob is 1 if it is on.
    #[must_use]
    pub fn setting(&self, name: &str) -> Option<i64> {
        self.topology.weights.get(name).map(|value| *value as i64)
    }

    /// Gives a named setting a value. With the name `generator` and the value 2, the run follows the rules of
    /// generator 2, which a scenario file requires for any other setting.
    ///
    /// # Errors
    /// Fails if there is no such setting, or if it cannot have this value.
    pub fn set_setting(&mut self, name: &str, value: i64) -> Result<(), String> {
        match values_of(name) {
            None => Err(format!("unknown setting {name:?}")),
            Some(values) if !values.contains(value) => Err(format!("the setting {name} cannot be {value}")),
            Some(_) => {
                self.topology.weights.insert(name.into(), value.unsigned_abs());
                Ok(())
            }
        }
    }

    /// Returns the version of the generator that this run comes from, or whose rules it follows.
    #[must_use]
    pub fn generator(&self) -> u32 {
        self.topology.weights.get(GENERATOR).map_or(1, |version| *version as u32)
    }

    /// Returns whether the servers manage their own membership, and follow the sizes in [`Topology::scaling`].
    pub(crate) fn joins(&self) -> bool {
        let is_small = self.servers() <= quorate_core::config::MAX_SIZE as usize;
        self.topology.reconfig && !self.topology.scaling.is_empty() && self.generator() > 1 && is_small
    }

    pub(crate) fn set_generator(&mut self, version: u32) {
        self.remove_setting(GENERATOR);
        self.topology.weights.extend((version > 1).then(|| (GENERATOR.into(), version.into())));
    }

    pub(crate) fn get(&self, setting: Setting) -> Option<i64> {
        self.topology.weights.get(setting.name()).map(|value| *value as i64)
    }

    pub(crate) fn set(&mut self, setting: Setting, value: u64) {
        self.topology.weights.insert(setting.name().into(), value);
    }

    /// Returns the knobs that are on.
    pub(crate) fn knobs(&self) -> impl Iterator<Item = Knob> {
        Knob::ALL.iter().copied().filter(|knob| self.topology.weights.get(knob.name()) == Some(&1))
    }

    pub(crate) fn turn_on(&mut self, knob: Knob) {
        self.topology.weights.insert(knob.name().into(), 1);
    }

    /// Returns the names of the run's settings and knobs, without the generator's version.
    pub(crate) fn setting_names(&self) -> impl Iterator<Item = &str> {
        self.topology.weights.keys().map(String::as_str).filter(|name| *name != GENERATOR && is_setting(name))
    }

    pub(crate) fn remove_setting(&mut self, name: &str) {
        self.topology.weights.remove(name);
    }
}
