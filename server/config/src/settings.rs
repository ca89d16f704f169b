//! The parsed values of all keys, before they are checked against each other.

pub(crate) mod http;
pub(crate) mod join;
pub(crate) mod logins;
pub mod memory;

use quorate_core::config::{MemberKind, PeerConfig};
use quorate_tls::TlsSettings;

use self::http::HttpSettings;
use self::join::JoinSettings;
use self::logins::LoginSettings;
use self::memory::MemorySettings;
use crate::DEFAULT_RECORD_MIB;

/// The parsed configuration values. A field is `None` if its key is absent and its default depends on other keys.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The values that go into the state machine's configuration unchanged.
    pub peer: PeerConfig,
    /// The value of `dataDir`.
    pub data_dir: Option<String>,
    /// The value of `dataLogDir`.
    pub data_log_dir: Option<String>,
    /// The value of `clientPort`, or 0 if it is unset.
    pub client_port: u16,
    /// The value of `clientPortAddress`.
    pub client_address: Option<String>,
    /// The value of `initLimit`, in ticks.
    pub init_limit: Option<i64>,
    /// The value of `syncLimit`, in ticks.
    pub sync_limit: Option<i64>,
    /// The value of `minSessionTimeout`, in ms.
    pub(crate) min_session: Option<i64>,
    /// The value of `maxSessionTimeout`, in ms.
    pub(crate) max_session: Option<i64>,
    /// The value of `jute.maxbuffer.extrasize`, in bytes.
    pub frame_extra: Option<i64>,
    /// The value of `connection_throttle_weight_enabled`.
    pub(crate) weigh_connects: bool,
    /// The global, local and renew session weights of the connection throttler.
    pub(crate) connect_weights: (u32, u32, u32),
    /// The value of `autopurge.snapRetainCount`.
    pub retain_count: i64,
    /// The value of `standaloneEnabled`.
    pub(crate) standalone_enabled: bool,
    /// The value of `peerType`.
    pub(crate) peer_type: Option<MemberKind>,
    /// The value of `quorumListenOnAllIPs`.
    pub(crate) listen_on_all_ips: bool,
    /// The value of `multiAddress.enabled`.
    pub multi_address: bool,
    /// The value of `electionPortBindRetry`. 0 means no limit.
    pub(crate) election_bind_retries: u32,
    /// The value of `dynamicConfigFile`.
    pub dynamic_file: Option<String>,
    /// The value of `clientPortListenBacklog`.
    pub backlog: Option<u32>,
    /// The value of `datadir.autocreate`.
    pub datadir_autocreate: bool,
    /// The value of `enforce.auth.enabled`.
    pub(crate) enforce_auth: bool,
    /// The value of `enforce.auth.schemes`.
    pub(crate) enforced_schemes: Vec<String>,
    /// The value of `ensembleAuthName`.
    pub ensemble_names: Vec<String>,
    /// Whether an `authProvider.*` key names the x509 provider.
    pub(crate) x509_provider: bool,
    /// The value of `secureClientPort`, or 0 if it is unset.
    pub(crate) secure_client_port: u16,
    /// The value of `secureClientPortAddress`.
    pub(crate) secure_client_address: Option<String>,
    /// The value of `client.portUnification`.
    pub(crate) client_port_unification: bool,
    /// The values of `ssl.*`.
    pub client_tls: TlsSettings,
    /// The value of `sslQuorum`.
    pub(crate) ssl_quorum: bool,
    /// The value of `portUnification`.
    pub(crate) port_unification: bool,
    /// The values of `ssl.quorum.*`.
    pub(crate) quorum_tls: TlsSettings,
    /// The value of `sslQuorumReloadCertFiles`.
    pub(crate) quorum_cert_reload: bool,
    /// The value of `ssl.quorum.handshakeDetectionTimeoutMillis`.
    pub(crate) quorum_handshake_ms: i64,
    /// The value of `fips-mode`.
    pub(crate) fips_mode: bool,
    /// The value of `request_throttle_drop_stale`.
    pub drop_stale: bool,
    /// The value of `request_stale_latency_check`.
    pub(crate) latency_check: bool,
    /// The value of `tcpKeepAlive`.
    pub quorum_keep_alive: bool,
    /// The value of `clientTcpKeepAlive`.
    pub client_keep_alive: bool,
    /// The value of `fsync.warningthresholdms`.
    pub fsync_warning_ms: i64,
    /// The value of `4lw.legacyDate`.
    pub legacy_date: bool,
    /// The value of `quorate.record`.
    pub record: Option<String>,
    /// The value of `quorate.recordSize`, in MiB.
    pub record_mib: i64,
    /// The values of `quorate.join*`.
    pub join: JoinSettings,
    /// The values of `quorate.memory.*`.
    pub memory: MemorySettings,
    /// The values of the SASL and Kerberos keys.
    pub logins: LoginSettings,
    /// The values of `admin.*` and `metricsProvider.*`.
    pub http: HttpSettings,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            peer: PeerConfig::default(),
            data_dir: None,
            data_log_dir: None,
            client_port: 0,
            client_address: None,
            init_limit: None,
            sync_limit: None,
            min_session: None,
            max_session: None,
            frame_extra: None,
            weigh_connects: false,
            connect_weights: (3, 1, 2),
            retain_count: 3,
            standalone_enabled: true,
            peer_type: None,
            listen_on_all_ips: false,
            multi_address: false,
            election_bind_retries: 3,
            dynamic_file: None,
            backlog: None,
            datadir_autocreate: true,
            enforce_auth: false,
            enforced_schemes: Vec::new(),
            ensemble_names: Vec::new(),
            x509_provider: false,
            drop_stale: true,
            latency_check: false,
            secure_client_port: 0,
            secure_client_address: None,
            client_port_unification: false,
            client_tls: TlsSettings::default(),
            ssl_quorum: false,
            port_unification: false,
            quorum_tls: TlsSettings::default(),
            quorum_cert_reload: false,
            quorum_handshake_ms: 5000,
            fips_mode: true,
            quorum_keep_alive: false,
            client_keep_alive: false,
            fsync_warning_ms: 1000,
            legacy_date: false,
            record: None,
            record_mib: DEFAULT_RECORD_MIB,
            join: JoinSettings::default(),
            memory: MemorySettings::default(),
            logins: LoginSettings::default(),
            http: HttpSettings::default(),
        }
    }
}
