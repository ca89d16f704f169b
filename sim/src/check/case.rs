//! Names the situations that scenario files exist for (`expect.reaches`). Stored files use these names, so they stay.

macro_rules! cases {
    ($($variant:ident $name:literal $text:literal,)*) => {
        /// A situation that a run can reach, and that no rule of the protocol monitor singles out.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub(crate) enum Case { $($variant,)* }

        impl Case {
            pub(crate) const ALL: &[Self] = &[$(Self::$variant,)*];

            pub(crate) const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }

            pub(crate) const fn text(self) -> &'static str {
                match self { $(Self::$variant => $text,)* }
            }
        }
    };
}

cases! {
    // Crashes.
    AllLosePower "all-lose-power" "every server is without power at once, after a commit",
    PowerLossBeforeFsync "power-loss-before-fsync" "a server loses power between a write to its log and the fsync",
    PowerLossAfterFailedFsync "power-loss-after-failed-fsync" "a server syncs after a failed fsync, then loses power",
    PowerLossInEpochWrite "power-loss-in-epoch-write" "a server loses power right after renaming an epoch file",
    PowerLossInIntent "power-loss-in-second-intent" "a server whose log needs its intent file loses power rewriting it",
    PowerLossInDiscovery "power-loss-in-discovery" "a learner loses power between connecting and ACKEPOCH",
    PowerLossInRecovery "power-loss-in-recovery" "a server loses power while it recovers",
    PowerLossInBatches "power-loss-in-batched-sync" "a learner loses power after it has applied a part of its sync",
    PowerLossInInstall "power-loss-in-first-install" "a learner records its first snapshot, and loses power at once",
    PowerLossAfterInstall "power-loss-after-install" "a learner loses power between storing a snapshot and its ACK",
    KillAfterSnapshot "kill-after-snapshot-rename" "a server is killed before the name of its own snapshot is durable",
    KillInInstall "kill-in-snapshot-install" "a learner is killed before the name of the leader's snapshot is durable",
    KillInEmptyRecovery "kill-in-empty-recovery" "a server without its data is killed while it recreates its files",
    KillInNewEpoch "kill-in-standalone-epoch-change" "a standalone server is killed before its next epoch is durable",

    // Failing disks.
    FailedAfterFalseFsync "failed-after-false-fsync" "an fsync of a log fails after an earlier one has lied",
    FullInSnapshot "disk-full-in-snapshot" "a server cannot write a snapshot, because its disk is full",
    FullOnFollower "disk-full-on-follower" "a follower cannot write its log or its state, because its disk is full",
    FullOnLeader "disk-full-on-leader" "a leader cannot write its log or its state, because its disk is full",
    SnapshotAfterFailure "snapshot-after-failed-one" "a server completes a snapshot after its previous one has failed",
    DeleteRetried "delete-retried" "a server deletes a file that it could not delete before",
    PurgeInInstall "purge-during-snapshot-sync" "a learner reads a snapshot back while it receives another",
    LeaderReadsBadLog "leader-reads-bad-log" "a leader reads a log file that is corrupt or unreadable",
    LeaderReadsBadSnapshot "leader-reads-bad-snapshot" "a leader reads a snapshot that is corrupt or unreadable",
    RepairsFiles "repairs-files" "a server writes its files again from memory",
    IntentRewritten "intent-rewritten" "a server repairs its files while its log needs the intent file",
    PartialCheck "partial-check" "a check of the files leaves out the small ones, one of which is being written",
    SnapshotRewritten "snapshot-rewritten" "a leader replaces a corrupt snapshot under the same name",

    // Recovery.
    TornTail "torn-tail" "recovery cuts a partly written record off the log",
    UnreadableLog "unreadable-log" "recovery cannot read a log file",
    UnreadableState "unreadable-state-record" "recovery cannot read the state record",
    RaisedCurrentEpoch "raised-current-epoch" "a server starts with a currentEpoch that corruption has raised",
    RaisedAcceptedEpoch "raised-accepted-epoch" "a server starts with an acceptedEpoch that corruption has raised",
    CurrentAboveAccepted "current-epoch-above-accepted" "a server starts with a currentEpoch above its acceptedEpoch",
    RecoversDamaged "recovers-damaged" "recovery reports that the server is damaged",
    RecoversDoubtful "recovers-doubtful" "recovery reports that the server is doubtful",
    DoubtedLoss "doubtful-after-loss" "a doubtful server really lacks transactions that were durable",
    UnnoticedLoss "unnoticed-loss" "recovery takes a corrupt last record for an interrupted write",
    EmptyAfterEpoch "empty-after-first-epoch" "a server that had an epoch, but no transaction, has lost its data",
    SnapshotReplaced "snapshot-replaced" "a server replaces an intact snapshot with its own of the same name",
    SnapshotAndLog "recovers-snapshot-and-log" "recovery loads a snapshot with transactions, and a log that goes on",
    SnapshotBeyondLog "snapshot-beyond-log" "recovery loads a snapshot that is newer than the whole log",
    ObserverForgets "observer-forgets-history" "an observer without a log starts empty after it has had transactions",
    QuotaChildLoaded "quota-child-in-snapshot" "a server loads a snapshot in which a quota's limits znode has a child",

    // Elections.
    LongElection "long-election" "a server finds a leader after more than a minute",
    OlderEpochLoses "longer-log-of-older-epoch-loses" "a voter elects one with a newer epoch and a smaller counter",
    EmptyServerLoses "empty-server-loses" "an empty voter elects one with a history and a smaller id",
    OwnOldVote "own-old-vote" "an empty server gets a vote for itself with the history that it has lost",
    FalseHistory "vote-with-false-history" "an empty server gets a vote with a history, although no server has one",
    ProbeMistaken "probe-mistaken" "a changed handshake makes a server take a probe for an election connection",
    QuorumWaits "quorum-waits-for-voter" "a voter starts when a quorum has been without a leader for a second",
    NoIntactQuorum "no-intact-quorum" "a leader with transactions is established, although no quorum was intact",
    FirstEpochInterrupted "first-epoch-interrupted" "the only server with an epoch leads, before any transaction",
    HistoryLeftOut "history-left-out" "a voter without transactions is elected beside an empty one, after a commit",
    LongerLogLeftOut "longer-log-left-out" "a leader is established while a running former leader has a longer log",
    LeaderRunsOn "leader-replaced-while-running" "a leader is established while its predecessor is still running",
    DeposedLeaderLeaves "deposed-leader-steps-down" "a leader steps down after its successor was established",
    LeaderUnfollowed "leader-without-followers" "an elected leader steps down before it is established",
    LeaderUnfollowedTwice "leader-without-followers-twice" "a leader steps down unestablished twice in a row",
    LeaderAbandoned "leader-abandoned-in-sync" "a leader starts its epoch, and is replaced before it is established",
    ConnectRetried "leader-connect-retried" "a learner reaches its leader with its second attempt",
    ConnectAtLast "last-leader-connect" "a learner reaches its leader after at least four failed attempts",
    StaleLeader "leader-below-accepted-epoch" "a learner refuses a leader, because it has accepted a later epoch",
    SharedEpoch "epoch-with-two-leaders" "two parts of a split ensemble establish the same epoch",
    WrongServer "address-of-another-server" "a server connects to an address that leads to another server",
    RememberedAddress "remembered-address" "a server connects to the last address of a name that it cannot look up",

    // Quorums.
    FollowersGiveUp "followers-give-up-leader" "a follower leaves its leader after a pre-vote",
    LeaderGivesUp "leader-hears-no-quorum" "an established leader steps down while it doubts that it has a quorum",
    FollowerReassured "follower-hears-leader-again" "a follower applies a transaction after it has suspected its leader",
    TimersResumed "timers-resumed" "a leader continues the session timers of a predecessor that had only stalled",
    ConnectionsKept "connections-kept" "a server resumes the connections that it has held",
    ResentInEpoch "resent-in-same-epoch" "a learner rejoins its leader, and sends a request again",
    LongHold "hold-outlasts-failover-hold" "a server resumes connections after a hold longer than its failoverHold",
    SlowLeaderCommits "slow-leader-commits" "a leader whose disk is slow commits a transaction",
    RestartedServerLoses "restarted-server-loses" "a server that has just started lets a smaller id win with an equal log",
    SlowDiskLoses "slow-disk-loses-tie" "a voter with a slow disk elects one with the same history and a smaller id",
    LeaderReassured "leader-hears-quorum-again" "a leader commits again after it has doubted its quorum",
    QuorumReturns "quorum-returns" "a leader is established after too few voters were running",
    ObserversOutnumber "majority-only-with-observers" "a majority of the servers is running, but no quorum of voters",
    RejoinedVoterNeeded "rejoined-follower-needed" "a commit needs a follower that joined while cut off from another",
    TornVoterNeeded "torn-voter-needed" "a commit needs a voter that has cut a torn tail at its last start",
    NewVoterNeeded "new-voter-needed" "a leader is established that needs a voter which a reconfiguration has added",

    // Synchronisation.
    LogTruncated "log-truncated" "a learner truncates its log for its leader",
    TailDropped "leaders-tail-dropped" "a former leader gives up proposals that were never committed",
    TruncationRefused "truncation-refused" "a learner that was told to truncate needs a snapshot after all",
    SnapForLag "snapshot-for-lagging-learner" "a learner with an intact history gets a snapshot",
    FreshSnapshot "learner-waits-for-snapshot" "a leader with a bad file writes a new snapshot, and then sends it",
    ClosedAtUpToDate "closed-at-uptodate" "a learner closes its connection in the step in which it gets UPTODATE",
    SnapshotStalls "snapshot-stalls" "a learner times out while it receives a snapshot",
    LeaderLostInSnapshot "leader-lost-in-snapshot" "a leader stops while a learner receives its snapshot",
    LeaderLostInBatches "leader-lost-in-batched-sync" "a leader stops when a learner has applied a part of its sync",
    OlderSnapshot "snapshot-older-than-log" "a learner stores a snapshot with the transactions after it",
    SnapshotTwin "snapshot-of-same-zxid" "a learner installs a snapshot whose zxid it has under another file name",
    MasterSendsSnapshot "observer-master-sends-snapshot" "an observer master sends a snapshot",
    DamagedSynced "damaged-server-synced" "a damaged server completes a sync",
    RestartedCatchesUp "restarted-learner-catches-up" "a learner has restarted, and gets transactions that it has missed",
    ObserverCatchesUp "observer-catches-up" "an observer has kept running, and gets transactions that it has missed",
    ServedFromLog "learner-served-from-log" "a leader reads its log for a learner that is already synced",
    DigestMismatch "tree-differs" "a server finds that its tree differs from the leader's",
    MixedDigests "mixed-digests" "a learner syncs with a leader, and only one of them has tree digests",
    Conflict "history-conflict" "a leader and a learner report conflicting histories",

    // Membership.
    Reconfigured "reconfigured" "a leader activates a configuration that was proposed in this run",
    LeaderRemoved "leader-removed" "a leader activates a configuration in which it has no vote",
    ReconfigInSync "promoted-during-sync" "a learner becomes a voter between the start of its sync and UPTODATE",
    InheritedWithSnapshot "inherited-with-snapshot" "a learner gets a snapshot, and a proposal that is in no log",
    ReconfigInElection "reconfig-during-election" "a configuration is activated while another server is in an election",
    ConfigFromVote "configuration-from-vote" "a server learns in an election that it has become a voter",
    NonMemberRestarts "non-member-restarts" "a server restarts that the active configuration does not list",
    StandaloneReturns "standalone-member-returns" "a member enters an election with transactions that it made alone",
    EndsStandalone "member-ends-standalone" "the run ends while a member is standalone and has made transactions",
    LeaveInFounding "leave-during-founding" "a server with `--join` is asked to leave before any leader was established",
    FounderExtended "founder-list-extended" "an operator gives server 1 a longer list, because a resize waits for that",
    ChecksResume "checks-resume" "the checks resume from the history that has survived an operator's step",
    StaleVolumeResolved "stale-volume-resolved" "an operator sets aside the volume of an earlier installation",
    RestoreOfOtherSize "restore-of-other-size" "an operator restores a backup from when the ensemble had another size",
    CloneSyncs "clone-syncs" "a machine completes a sync under the id of another server",
    DuplicateId "duplicate-id" "a server meets another one that has its id",

    // Operators.
    OperatorInitialises "operator-initialises" "an operator creates the file `initialize` to restore a quorum",
    OperatorReplacesDisk "operator-replaces-disk" "an operator replaces a damaged disk to restore a quorum",
    OperatorKeepsHistory "operator-keeps-damaged-history" "an operator tells a damaged server to keep its history",
    OperatorAcceptsLoss "operator-accepts-loss" "an operator keeps the history of one voter, because most disks are lost",
    StopInElection "shutdown-in-election" "a server is told to stop in an election, while its disk is busy",
    StopInInstall "shutdown-in-snapshot-sync" "a learner is told to stop while it stores a snapshot",
    StopWithoutLog "shutdown-without-log" "an observer that has transactions, but no log, is told to stop",
    HoldEndsInStop "hold-ends-in-shutdown" "a server that shuts down closes a connection that it has held",

    // Clients.
    WriteLosesReply "write-loses-reply" "a connection to a serving server breaks, and its unanswered write is proposed",
    EphemeralSurvives "ephemeral-survives-failover" "the owner of an ephemeral znode is answered under a later leader",
    WriteAfterExpiry "late-write-of-expired-session" "a write is refused a session timeout after its session expired",
    ReusedXid "late-error-for-reused-xid" "an old connection's write fails while the new one waits with the same xid",
    OldObserverMaster "write-through-old-observer-master" "a write from an observer's earlier link is refused",
    UnfinishedHandshake "handshake-outlasts-leader" "a learner serves again while a handshake is unfinished",
    ReadOnlyRefuses "read-only-refuses-session" "a read-only server refuses to resume a session",
    PingRejected "ping-rejected" "a ping on a session's old connection is answered with an error",
    DelayedWriteAbandoned "delayed-write-abandoned" "a client leaves while a rate limit delays its write",
    SlowReply "reply-after-session-timeout" "a write succeeds after it has waited longer than the session timeout",
    ListOutlastsDelete "list-outlasts-delete" "a list of children arrives after the reply to a later delete",
    OverBudget "write-over-budget" "the memory budget refuses a write",
    ConnectionLimit "connection-limit-reached" "a server refuses a connection because of maxCnxns",
    KeeperRead "keeper-read" "a read in Keeper's dialect succeeds",
    KeeperWrite "keeper-write" "a write in Keeper's dialect succeeds",
    KeeperWriteRefused "keeper-write-refused" "a write in Keeper's dialect is refused as unimplemented",

    // Backups.
    BackupRepeatsSnapshot "backup-repeats-snapshot" "a single backup cannot list its snapshot, and takes another",
    BackupPrunesInSteps "backup-prune-stores-twice" "pruning a backup stores the manifest twice",
}

/// Returns the name and the description of each case.
pub fn cases() -> impl Iterator<Item = (&'static str, &'static str)> {
    Case::ALL.iter().map(|case| (case.name(), case.text()))
}
