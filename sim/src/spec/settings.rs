//! The knobs of a run, and the settings that all its servers share, apart from those of `Timing` and `Limits`.

use std::collections::BTreeMap;

use quorate_core::knob::{Knob, Knobs};
use serde::{Deserialize, Serialize};

use super::{FaultKind, RunSpec};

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

/// Gives the type of a field of [`RunSettings`], and converts a number to it.
macro_rules! value {
    (Flag) => {
        bool
    };
    ($other:ident) => {
        i64
    };
    (Flag, $number:expr) => {
        $number != 0
    };
    ($other:ident, $number:expr) => {
        $number as i64
    };
}

macro_rules! settings {
    ($($variant:ident $name:ident $values:ident $(($($bound:expr),*))?, $doc:literal;)*) => {
        /// The settings and knobs of a run, named as in a scenario file. A duration is in ms. A setting that is `None`
        /// has the server's default, scaled to the tick.
        #[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
        #[serde(into = "BTreeMap<String, i64>", try_from = "BTreeMap<String, i64>")]
        #[non_exhaustive]
        pub struct RunSettings {
            /// The legal but poor choices that the servers make on purpose.
            pub knobs: Knobs,
            $(#[doc = $doc] pub $name: Option<value!($values)>,)*
        }

        impl RunSettings {
            pub(crate) fn get(&self, setting: Setting) -> Option<i64> {
                match setting { $(Setting::$variant => self.$name.map(i64::from),)* }
            }

            pub(crate) const fn set(&mut self, setting: Setting, value: u64) {
                match setting { $(Setting::$variant => self.$name = Some(value!($values, value)),)* }
            }

            const fn clear(&mut self, setting: Setting) {
                match setting { $(Setting::$variant => self.$name = None,)* }
            }
        }

        /// A setting that all servers of a run share.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub(crate) enum Setting {
            $(#[doc = $doc] $variant,)*
        }

        impl Setting {
            pub(crate) const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Returns the name in [`RunSpec::setting`] and in scenario files.
            pub(crate) const fn name(self) -> &'static str {
                match self { $(Self::$variant => stringify!($name),)* }
            }

            pub(crate) const fn values(self) -> Values {
                match self { $(Self::$variant => Values::$values $(($($bound),*))?,)* }
            }

            pub(crate) const fn doc(self) -> &'static str {
                match self { $(Self::$variant => $doc,)* }
            }
        }
    };
}

settings! {
    Production production Flag, "Default intervals, TCP's back-off, the Java client's timing, and a ZooKeeper twin.";
    IdleClients idle_clients Number(0, MAX_COUNT), "This many clients, from c1 on, send only their listed operations.";
    OutcomesOnly outcomes_only Flag, "The protocol rules and self-checks, P1 to P7, are off, which halves the time.";
    Episodes episodes Flag, "The faults of a production run differ, so it is judged without a twin.";
    ResumesChecks resumes_checks Flag, "After an operator's step that may give up data, sessions and checks start again.";
    PageCache page_cache Flag, "Bit rot shows only once a file has left the page cache.";
    LosesLogs loses_logs Flag, "The fault lose-files deletes one log, and nothing else.";
    RestartSession restart_session_timeout Millis(1), "A server that has restarted grants only this session timeout.";
    RestartLeaderTimeout restart_leader_timeout Millis(1), "A server that has restarted has this quorate.leaderTimeout.";

    ConnectLimit connect_limit Number(0, 100_000), "The ticks in which a learner must connect to its leader.";
    CnxTimeout cnx_timeout Millis(1), "The time in which an election connection must open.";
    MinNotification min_notification Millis(1), "The first wait for a vote, and the wait for a better one.";
    MaxNotification max_notification Millis(1), "The longest wait for a vote.";
    LeaderConnectRetry leader_connect_retry Millis(1), "The delay before a learner connects to its leader again.";
    ObserverDelay observer_delay Millis(0), "The longest delay before an observer looks for a new leader.";
    Sessionless sessionless Millis(1), "When a connection without a session is closed.";
    ContainerCheck container_check Millis(1), "The time between two checks for container and TTL znodes.";
    ContainerMaxPerMinute container_max_per_minute Number(1, MAX_COUNT), "How many of them are deleted per minute.";
    SlowRequest slow_request Millis(0), "A request that takes longer is reported; 0s is never.";
    LeaderTimeout leader_timeout Millis(0), "When a silent leader is replaced (quorate.leaderTimeout); 0s is off.";

    ConnectFillCount connect_fill_count Number(1, MAX_COUNT), "The tokens that are added per limits.connect_fill.";
    ConnectDropIncrease connect_drop_increase Number(0, MILLION), "The step up of the share of drops, per million.";
    ConnectDropDecrease connect_drop_decrease Number(0, MILLION), "The step down of the share of drops, per million.";
    ConnectDecreaseBelow connect_decrease_below Number(0, MILLION), "It falls below this use of tokens, per million.";
    GlobalWeight connect_global_weight Number(1, MAX_COUNT), "The tokens that a new global session costs.";
    LocalWeight connect_local_weight Number(1, MAX_COUNT), "The tokens that a new local session costs.";
    RenewWeight connect_renew_weight Number(1, MAX_COUNT), "The tokens that resuming a session costs.";

    MaxBuffer max_buffer Number(1024, MAX_BYTES), "The bytes of the longest request (jute.maxbuffer).";
    MaxBufferExtra max_buffer_extra Number(1024, MAX_BYTES), "The bytes by which a transaction may exceed that.";
    PathDepth path_depth Number(0, MAX_COUNT), "The names in the path of a new znode; 0 is unlimited.";
    PathBytes path_bytes Number(0, MAX_BYTES), "The bytes in the path of a new znode; 0 is unlimited.";
    AclEntries acl_entries Number(0, MAX_COUNT), "The entries in the ACL of a request; 0 is unlimited.";
    Identities identities Number(0, MAX_COUNT), "The identities of one connection; 0 is unlimited.";
    InputBytes input_bytes Number(1, MAX_BYTES), "The bytes of buffered requests of all clients of a server.";
    WatchBytes watch_bytes Number(1, MAX_BYTES), "The bytes that the watches of a server may take.";
    ProcessBytes process_bytes Number(64 << 20, 1 << 40), "The memory limit of a server's process.";
    BudgetBadArguments budget_bad_arguments Flag, "A write over the memory budget fails with bad-arguments.";

    SmallSnapshot small_snapshot Number(0, MAX_BYTES), "Up to these bytes, only snap_count makes a snapshot due.";
    SnapSize snap_size Number(0, 1 << 40), "The bytes of log that make a snapshot due; 0 is never.";
    Compression compression Number(0, 2), "Snapshots are named as 0 uncompressed, 1 gzip or 2 Snappy files.";
    FileCheck file_check Millis(0), "The time between two checks that the files are there; 0s turns repairs off.";
    ScrubInterval scrub_interval Millis(0), "The time between two passes over the files (quorate.scrubInterval).";
    SlowDiskTransfer slow_disk_transfer Flag, "A leader leaves a disk that stalls (quorate.transferOnSlowDisk).";
    Checksums checksums Flag, "Connections between servers have checksums. By default, if the run corrupts traffic.";

    TreeDigest tree_digest Flag, "Transactions and snapshots carry the tree digest (digest.enabled).";
    LeaderServes leader_serves Flag, "The leader accepts clients (leaderServes).";
    KeeperDialect keeper_dialect Flag, "Clients may speak ClickHouse Keeper's dialect (quorate.keeper.enabled).";
    Emulate353 emulate_353 Flag, "TTL znodes of ZooKeeper 3.5.3 are recognised (emulate353TTLNodes).";
    FourLetterWords four_letter_words Flag, "All four-letter words are enabled.";
    LoneVoter lone_voter Flag, "A reconfiguration may leave one voter (standaloneEnabled=false).";
    JoinResize join_resize Millis(1), "With scaling and reconfig, the time between two desired sizes.";
    JoinStale join_stale Millis(0), "The age of the oldest size that a server may read. Some reads then fail.";
    JoinEvictions join_evictions Number(0, 1000), "The chance per thousand, at each read, that a server must leave.";
    JoinLostDisks join_lost_disks Number(0, 1000), "The chance per thousand, at each read, that disks are lost.";
    OperatorSteps operator_steps Number(1, 1000), "An operator takes this many steps of the manual, drawn by the seed.";
    OperatorMishaps operator_mishaps Number(1, 1000), "An operator of two sites mixes up volumes and names this often.";
    VolumeAccidents volume_accidents Flag, "That operator has one site, and its mishaps are old, partial and missing volumes.";
    MultiAddress multi_address Flag, "A member may have several addresses (multiAddress.enabled).";

    SkipAcl skip_acl Flag, "ACLs are not checked (skipACL).";
    EagerAclCheck eager_acl_check Flag, "A server checks ACLs before it forwards a write (enableEagerACLCheck).";
    DigestAuth digest_auth Flag, "Clients can authenticate with a digest.";
    DigestAlgorithm digest_algorithm Algorithm, "The hash algorithm of digest authentication.";
    Certificates certificates Flag, "Some clients have a TLS identity.";
    X509Super x509_super Flag, "The certificate of CN=admin is that of a super user.";
    SaslMayFail sasl_may_fail Flag, "A connection stays open after failed SASL authentication.";
    SaslSuper sasl_super Flag, "The SASL user bob is a super user.";
    EnsembleNames ensemble_names Number(0, 1), "Clients may name the ensemble: 0 by any name, 1 as east or west.";
    QuorumServerRequires quorum_server_requires Flag, "With quorum_logins, a server refuses one that has no login.";
    QuorumLoginServers quorum_login_servers Number(0, MAX_COUNT), "Only this many servers, from s1 on, log in.";
}

impl Setting {
    fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|setting| setting.name() == name)
    }
}

impl From<RunSettings> for BTreeMap<String, i64> {
    fn from(settings: RunSettings) -> Self {
        settings.named().map(|(name, value)| (name.into(), value)).collect()
    }
}

impl TryFrom<BTreeMap<String, i64>> for RunSettings {
    type Error = String;

    fn try_from(named: BTreeMap<String, i64>) -> Result<Self, String> {
        let mut settings = Self::default();
        named.iter().try_for_each(|(name, value)| settings.set_named(name, *value))?;
        Ok(settings)
    }
}

impl RunSettings {
    /// Returns the settings that have a value and the knobs that are on, by name.
    pub(crate) fn named(&self) -> impl Iterator<Item = (&'static str, i64)> {
        let values = Setting::ALL.iter().filter_map(|setting| Some((setting.name(), self.get(*setting)?)));
        values.chain(self.each_knob().map(|knob| (knob.name(), 1)))
    }

    fn set_named(&mut self, name: &str, value: i64) -> Result<(), String> {
        match (Setting::named(name), Knob::ALL.iter().find(|knob| knob.name() == name)) {
            (None, None) => return Err(format!("unknown setting {name:?}")),
            (Some(setting), _) if setting.values().contains(value) => self.set(setting, value.unsigned_abs()),
            (_, Some(knob)) if value == 1 => self.knobs = self.each_knob().chain([*knob]).collect(),
            (_, Some(_)) if value == 0 => self.remove(name),
            _ => return Err(format!("the setting {name} cannot be {value}")),
        }
        Ok(())
    }

    /// Gives a setting its default, or turns a knob off.
    pub(crate) fn remove(&mut self, name: &str) {
        match Setting::named(name) {
            Some(setting) => self.clear(setting),
            None => self.knobs = self.each_knob().filter(|knob| knob.name() != name).collect(),
        }
    }

    /// Returns the knobs that are on.
    pub(crate) fn each_knob(&self) -> impl Iterator<Item = Knob> {
        Knob::ALL.iter().copied().filter(|knob| self.knobs.has(*knob))
    }

    /// Returns whether servers, the network and clients behave as in production (docs/production-runs.md).
    pub(crate) fn is_production(&self) -> bool {
        self.production == Some(true)
    }
}

impl RunSpec {
    /// Returns the value of a setting, if the run has one. The names are those of `settings` and `knobs` in a scenario
    /// file. A duration is in ms, and a flag or a knob is 1 if it is on.
    #[must_use]
    pub fn setting(&self, name: &str) -> Option<i64> {
        self.settings.named().find(|(own, _)| *own == name).map(|(_, value)| value)
    }

    /// Gives a setting or a knob a value, in the form of [`RunSpec::setting`].
    ///
    /// # Errors
    /// Fails if there is no such setting, or if it cannot have this value.
    pub fn set_setting(&mut self, name: &str, value: i64) -> Result<(), String> {
        self.settings.set_named(name, value)
    }

    /// Returns whether the servers manage their own membership, and follow the sizes in `topology.scaling`.
    pub(crate) const fn joins(&self) -> bool {
        let is_small = self.servers() <= quorate_core::config::MAX_SIZE as usize;
        self.topology.reconfig && !self.topology.scaling.is_empty() && is_small
    }

    /// Returns whether the run has what an operator with this many machines needs.
    pub(crate) const fn suits_operator(&self, machines: usize) -> bool {
        let top = &self.topology;
        let is_plain = top.observers == 0 && top.groups.is_empty() && top.scaling.is_empty() && !top.forced_members;
        is_plain && self.servers() == machines && top.clients > 0 && top.reconfig && top.super_digest
    }

    /// Returns whether the servers other than ZooKeeper have checksums. They change nothing unless bytes are corrupted,
    /// so other runs do without them by default.
    pub(crate) fn has_checksums(&self) -> bool {
        self.settings.checksums.unwrap_or_else(|| self.has_fault(FaultKind::Corrupt))
    }

    /// Returns the position of a client among those that generate operations, if it does, and their number.
    pub(crate) fn worker(&self, client: usize) -> (Option<usize>, usize) {
        let idle = self.settings.idle_clients.unwrap_or(0) as usize;
        (client.checked_sub(idle), (self.topology.clients as usize).saturating_sub(idle))
    }
}
