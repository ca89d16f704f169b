//! Steps, mostly recorded on a standalone server, whose outcome must differ in Quorate. A listed step that
//! matches the recording fails the test.

use crate::client_vectors::script::{Script, Step};

/// A step that is expected to differ from the recording.
#[derive(Clone, Copy)]
pub(crate) struct Deviation {
    pub(crate) script: &'static str,
    pub(crate) step: &'static str,
    /// The reason why the step cannot match the recording.
    pub(crate) reason: &'static str,
    pub(crate) kind: DeviationKind,
}

/// How a step differs from the recording.
#[derive(Clone, Copy)]
pub(crate) enum DeviationKind {
    /// The request carries this zxid at this byte offset. The response must match the recording.
    RequestZxid(usize, i64),
    /// The response differs from the recording and matches this regular expression over bytes.
    ResponseMatches(&'static str),
    /// The connection is still open, and its client closes it.
    StaysOpen,
}

impl Deviation {
    /// Whether the step belongs to a script that needs dynamic reconfiguration.
    pub(crate) fn needs_reconfig(&self) -> bool {
        self.script == "members"
    }
}

/// A zxid that no ensemble has reached. It replaces the recorded zxid that was ahead of the standalone server.
const AHEAD: i64 = 0x7fff_ffff_7fff_ffff;

const CONFIG: &str =
    "an ensemble writes its members into /zookeeper/config, with version -1; a standalone server leaves it empty";
const EPOCHS: &str =
    "0x7fffffff is ahead of a standalone server; an ensemble's zxids have an epoch in their upper half";
const MODE: &str = "the server is a follower";

/// The deviation of a standalone server too.
pub(crate) const WRONG_PASSWORD: Deviation = Deviation {
    script: "resume",
    step: "C was closed by the failed attempt",
    reason: "anyone could disconnect any client",
    kind: DeviationKind::StaysOpen,
};

/// All expected deviations.
pub(crate) const LIST: &[Deviation] = &[
    WRONG_PASSWORD,
    Deviation {
        script: "handshake",
        step: "lastZxidSeen ahead of the server",
        reason: EPOCHS,
        kind: DeviationKind::RequestZxid(8, AHEAD),
    },
    Deviation {
        script: "setwatches",
        step: "setWatches2 with persistent kinds",
        reason: EPOCHS,
        kind: DeviationKind::RequestZxid(12, AHEAD),
    },
    Deviation {
        script: "reads",
        step: "exists /zookeeper/config",
        reason: CONFIG,
        // Header; czxid, mzxid and ctime 0; mtime; version -1; cversion 0; aversion -1; owner 0; a non-zero data
        // length.
        kind: DeviationKind::ResponseMatches(r"^.{16}\x00{4}\x00{24}.{8}\xff{4}\x00{4}\xff{4}\x00{8}\x00\x00.[^\x00]"),
    },
    Deviation {
        script: "reads",
        step: "getData /zookeeper/config",
        reason: CONFIG,
        kind: DeviationKind::ResponseMatches(
            r"server\.1=[^\n]*\nserver\.2=[^\n]*\nserver\.3=[^\n]*\n(server\.4=[^\n]*:observer\n)?version=0\x00",
        ),
    },
    Deviation {
        script: "reads",
        step: "getACL /zookeeper/config",
        reason: CONFIG,
        kind: DeviationKind::ResponseMatches(
            r"world\x00\x00\x00\x06anyone\x00{24}.{8}\xff{4}\x00{4}\xff{4}\x00{8}\x00\x00",
        ),
    },
    Deviation {
        script: "reserved",
        step: "getData /zookeeper/config",
        reason: CONFIG,
        kind: DeviationKind::ResponseMatches(
            r"server\.1=[^\n]*\nserver\.2=[^\n]*\nserver\.3=[^\n]*\n(server\.4=[^\n]*:observer\n)?version=0\x00",
        ),
    },
    Deviation {
        script: "acl_auth",
        step: "super writes config",
        reason: "the znode's version was -1, so the write makes it 0 instead of 1",
        kind: DeviationKind::ResponseMatches(r"^.{16}\x00{4}.{32}\x00{4}\x00{4}\xff{4}\x00{8}\x00\x00\x00\x03"),
    },
    Deviation {
        script: "fourletter",
        step: "srvr",
        reason: MODE,
        kind: DeviationKind::ResponseMatches(r"\nZxid: 0x0\nMode: follower\nNode count: 5\n$"),
    },
    Deviation {
        script: "fourletter",
        step: "stat",
        reason: MODE,
        kind: DeviationKind::ResponseMatches(r"\nClients:\n(.*\n)*Mode: follower\n"),
    },
    Deviation {
        script: "fourletter",
        step: "mntr",
        reason: MODE,
        kind: DeviationKind::ResponseMatches(r"\nzk_server_state\tfollower\n(.*\n)*zk_znode_count\t5\n"),
    },
    Deviation {
        script: "fourletter",
        step: "conf",
        reason: "an ensemble member reports its server id and the membership",
        kind: DeviationKind::ResponseMatches(r"\nserverId=[123]\n(.*\n)*peerType=0\nmembership: \nserver\.1="),
    },
    Deviation {
        script: "members",
        step: "a line without client port",
        reason: "no file would name the server's client port any more, so it would serve no clients after a restart",
        // The length, the xid and a zxid, then error -8 and no body.
        kind: DeviationKind::ResponseMatches(r"^.{4}.{4}.{8}\xff\xff\xff\xf8$"),
    },
    Deviation {
        script: "fourletter_disabled",
        step: "srvr",
        reason: MODE,
        kind: DeviationKind::ResponseMatches(r"\nMode: follower\n"),
    },
];

/// Returns the entry of `list` for this step, if there is one.
pub(crate) fn find<'a>(list: &'a [Deviation], script: &Script, step: &Step) -> Option<&'a Deviation> {
    list.iter().find(|o| o.script == script.name && o.step == step.name)
}
