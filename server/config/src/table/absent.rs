//! Keys for features that Quorate lacks and for tuning ZooKeeper's Java internals. Most are accepted and have no
//! effect.

use super::no_effect;
use crate::key::Property::{File, Named, Zookeeper};
use crate::key::{Key, Property, Rule};

const JAVA_INTERNAL: &str = "it tunes a ZooKeeper internal that Quorate does not have";
const NO_JVM: &str = "Quorate does not run on a JVM";

const fn tuning(name: &'static str, effect: &'static str) -> Key {
    Key::new(name, Zookeeper, "", "", no_effect(&[], JAVA_INTERNAL), effect)
}

const fn of_client(name: &'static str, effect: &'static str) -> Key {
    Key::new(name, Zookeeper, "", "", no_effect(&[], "it is a setting of ZooKeeper's client"), effect)
}

const fn of_kerberos(name: &'static str, effect: &'static str) -> Key {
    Key::new(name, Zookeeper, "", "", no_effect(&[], "Quorate uses the system's Kerberos library"), effect)
}

const fn rejected(name: &'static str, property: Property, why: &'static str, effect: &'static str) -> Key {
    Key::new(name, property, "", "none", Rule::Only { values: &[], why }, effect)
}

#[rustfmt::skip]
pub(super) static KEYS: &[Key] = &[
    Key::new("audit.enable", Zookeeper, "", "false", Rule::Flag(|s, v| s.peer.audit = v),
        "Enables the audit log, which records each write and its user in the server log."),
    Key::new("audit.impl.class", Zookeeper, "", "", no_effect(&[], "audit entries always go to the server log"),
        "The Java class that implements the audit log."),
    Key::new("observerMaster.*", Zookeeper, "", "",
        no_effect(&[], "an observer master syncs observers from its transaction log, as a leader does"),
        "Queue sizes of an observer master (a follower that serves observers)."),
    Key::new("observer.reconnectDelayMs", Zookeeper, "ms", "0",
        no_effect(&["0"], "set observer.election.DelayMs instead"),
        "How long an observer waits before it retries after failing to connect to every server."),
    Key::new("quorumCnxnTimeoutMs", Zookeeper, "ms", "-1",
        no_effect(&["-1"], "syncLimit sets the timeout of election connections"),
        "The read timeout of election connections."),
    Key::new("leader.maxTimeToWaitForEpoch", Zookeeper, "ms", "-1", no_effect(&["-1"], "initLimit sets this timeout"),
        "How long a newly elected leader waits for a quorum to agree on the epoch."),
    Key::new("oraclePath", File, "path", "none", Rule::Text(|_, _| Ok(None)),
        "The oracle file that lets one server of a two-server ensemble serve on its own.")
        .java("Quorate has no oracle. The key is an error in an ensemble of one or two voters, and causes a warning \
             otherwise."),
    rejected("testingonly.initialZxid", Zookeeper, "this key is only for ZooKeeper's own tests; remove it",
        "Sets the initial zxid."),
    Key::new("test.allowDiscontinuousProposals", Zookeeper, "", "false",
        Rule::Only { values: &["false", ""], why: "this key is only for ZooKeeper's own tests; remove it" },
        "Allows gaps in the sequence of proposals."),
    Key::new("serverCnxnFactory", Zookeeper, "class", "",
        no_effect(&["org.apache.zookeeper.server.NIOServerCnxnFactory",
            "org.apache.zookeeper.server.NettyServerCnxnFactory"], NO_JVM),
        "The Java class that handles client connections. ZooKeeper's NIO and Netty classes are accepted without a \
         warning."),
    Key::new("clientCnxnSocket", Zookeeper, "class", "", no_effect(&[], NO_JVM),
        "The Java class that ZooKeeper's client uses for connections."),
    of_client("client.secure", "Makes a client use TLS."),
    of_client("sasl.client*", "Whether and how a client authenticates with SASL."),
    of_client("server.principal", "The Kerberos principal that a client expects of the server."),
    of_client("server.realm", "The realm of that principal."),
    of_kerberos("kerberos.canonicalizeHostNames", "Resolves aliases in the principals of other servers."),
    of_kerberos("kerberos.minReLoginTimeMs", "The shortest time between two renewals of a ticket."),
    of_kerberos("kerberos.shutdownTimeoutMs", "How long a shutdown waits for the thread that renews tickets."),
    of_kerberos("kinit", "The program that renews tickets."),
    of_kerberos("requireKerberosConfig", "Makes a missing default realm an error."),
    Key::new("letAnySaslUserDoX", Zookeeper, "", "", no_effect(&[], "an ACL entry matches only the user that it names"),
        "A SASL name whose ACL entries match every SASL user."),
    tuning("nio.*", "Threads and buffers of ZooKeeper's NIO layer."),
    tuning("netty.*", "Flow control of ZooKeeper's Netty layer."),
    tuning("commitProcessor.*", "Threads and batch sizes of ZooKeeper's commit processor."),
    tuning("watchManagerName", "The Java class that stores watches."),
    tuning("watcherClean*", "Cleanup of dead watchers in ZooKeeper's watch manager."),
    tuning("maxInProcessingDeadWatchers", "The maximum number of dead watchers that may wait for cleanup."),
    tuning("bitHashCacheSize", "The cache size of ZooKeeper's optimised watch manager."),
    tuning("intBufferStartingSizeBytes", "The initial size of ZooKeeper's serialisation buffers."),
    tuning("learner.asyncSending", "Makes a ZooKeeper learner send on a separate thread."),
    tuning("learner.closeSocketAsync", "Makes a ZooKeeper learner close sockets on a separate thread."),
    tuning("leader.closeSocketAsync", "Makes a ZooKeeper leader close sockets on a separate thread."),
    tuning("follower.skipLearnerRequestToNextProcessor",
        "Shortens ZooKeeper's request processor chain for requests from learners."),
    tuning("skipLearnerRequestToNextProcessor*",
        "Shortens ZooKeeper's request processor chain for requests from learners."),
    tuning("forward_learner_requests_to_commit_processor_disabled",
        "Shortens ZooKeeper's request processor chain for requests from learners."),
    tuning("messageTracker.*", "ZooKeeper's ring buffer of recent quorum messages."),
    tuning("pathStats.*", "Request statistics per znode path."),
    tuning("leader.ackLoggingFrequency", "How often the leader logs acknowledgements."),
    tuning("closeSessionTxn.*", "The format of closeSession transactions."),
    Key::new("quorum.cnxn.threads.size", File, "threads", "20", no_effect(&["20"], JAVA_INTERNAL),
        "The size of the thread pool for election connections."),
    Key::new("leader.nodelay", Named("leader.nodelay"), "", "true", no_effect(&["true"], "TCP_NODELAY is always on"),
        "Enables TCP_NODELAY on the leader's quorum connections."),
    Key::new("follower.nodelay", Named("follower.nodelay"), "", "true",
        no_effect(&["true"], "TCP_NODELAY is always on"), "Enables TCP_NODELAY on a follower's quorum connection."),
    Key::new("jvm.pause.*", File, "", "", no_effect(&["false"], NO_JVM), "Detection of JVM pauses."),
    Key::new("jmx.*", Zookeeper, "", "", no_effect(&[], NO_JVM), "JMX settings."),
    Key::new("log.*", Zookeeper, "", "", no_effect(&[], "logs go to standard output"),
        "Location and settings of ZooKeeper's log files."),
    Key::new("root.logger", Zookeeper, "", "", no_effect(&[], "logs go to standard output"),
        "The level and appenders of ZooKeeper's root logger."),
];
