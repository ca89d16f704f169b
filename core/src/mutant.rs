//! Planted bugs (docs/simulator-catalogue.md 4): deliberate mistakes that prove that the simulator's checks detect what
//! they should.
//!
//! A bug is planted with a `plant!` statement, which does nothing without the `mutants` feature. Deleting every such
//! statement leaves the code as one would write it anyway. A longer body, and state that only a bug needs, go into the
//! module's `planted.rs`. `tests/tools/catalogue.toml` lists which catalogue entries are planted, and why the others are not.

use serde::{Deserialize, Serialize};

/// Runs a statement, or shadows a variable, if the named bug is enabled.
///
/// ```text
/// plant!(cfg.mutants, AckBeforeFsync => self.send_ack(ctx));
/// plant!(cfg.mutants, HoldWithoutDeadline => let deadline = Millis::MAX);
/// ```
macro_rules! plant {
    ($mutants:expr, $bug:ident => let $name:ident = $value:expr) => {
        #[cfg(feature = "mutants")]
        let $name = if $mutants.has($crate::mutant::Planted::$bug) { $value } else { $name };
        #[cfg(not(feature = "mutants"))]
        let _ = &$mutants;
    };
    ($mutants:expr, $bug:ident => $body:expr) => {
        #[cfg(feature = "mutants")]
        if $mutants.has($crate::mutant::Planted::$bug) {
            $body;
        }
        #[cfg(not(feature = "mutants"))]
        let _ = &$mutants;
    };
}
pub(crate) use plant;

macro_rules! planted {
    ($($(#[$doc:meta])* $id:ident $name:ident,)* ; $($(#[$later_doc:meta])* $later_id:ident $later:ident,)*) => {
        /// The planted bugs that are implemented. `--mutant` and scenario files refer to them by catalogue id.
        #[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
        pub enum Planted {
            $($(#[$doc])* $name,)*
            $($(#[$later_doc])* $later,)*
        }

        impl Planted {
            /// Every planted bug with its id, in the catalogue's order.
            pub const ALL: &'static [(&'static str, Self)] =
                &[$((stringify!($id), Self::$name),)* $((stringify!($later_id), Self::$later),)*];
        }

        /// Aliases named after the catalogue ids, which external programs may use.
        #[doc(hidden)]
        #[allow(missing_docs)]
        impl Planted {
            $(pub const $id: Self = Self::$name;)*
        }
    };
}

planted! {
    /// The leader chooses DIFF if the learner's zxid is within the range of its history, without checking that the
    /// history contains it.
    B01 DiffByRange,
    /// Truncating the log also removes the last byte that should be kept.
    B02 CutTakesOneByteMore,
    /// A new leader continues to propose in the old epoch after its initial history.
    B03 NewLeaderExtendsOldEpoch,
    /// After a truncation, the log continues writing at its old file and offset.
    B04 LogWritesOnAtOldPlaceAfterCut,
    /// A snapshot includes all logged transactions, even uncommitted ones.
    B05 SnapshotOfUncommitted,
    /// Installing a snapshot does not remove the older log.
    B06 InstalledSnapshotKeepsOlderLog,
    /// Transactions that were logged but not applied count as applied when the server leaves its role.
    B07 LoggedTailCountsAsApplied,
    /// A snapshot that was received but not installed stays in memory when the sync is aborted.
    B08 UninstalledSnapshotStaysInMemory,
    /// A received snapshot is not fsynced before it is installed.
    B09 InstalledSnapshotNotSynced,
    /// A server names its snapshot after the newest logged zxid instead of the zxid of its tree.
    B10 SnapshotNamedByNewestLogged,
    /// A learner acknowledges NEWLEADER first and logs the history only after UPTODATE.
    B11 NewLeaderAckedBeforeHistoryIsLogged,
    /// A learner acknowledges NEWLEADER while the history is still being written to the log.
    B12 NewLeaderAckedWhileHistoryIsLogged,
    /// A learner writes the current epoch before the history of that epoch.
    B13 CurrentEpochBeforeHistory,
    /// A learner writes the current epoch while the received snapshot is still being written.
    B14 CurrentEpochBeforeSnapshot,
    /// After acknowledging NEWLEADER, a learner treats a COMMIT for an earlier proposal as an error.
    B15 CommitBehindNewLeaderIsAnError,
    /// A learner acknowledges a proposal before NEWLEADER, which the leader treats as a protocol violation.
    B16 ProposalAckedBeforeNewLeader,
    /// The next election begins while log writes from the previous role are still in flight.
    B17 ElectionBeforeLogIsQuiet,
    /// Transactions that are applied before the server starts serving are not added to the window of recent commits.
    B18 AppliedBeforeServingMissesWindow,
    /// The leader treats the first chunk that it reads from the log as the entire history before the window of recent
    /// commits.
    B19 FirstLogChunkCountsAsAll,
    /// The log from before an installed snapshot is kept, and is sent to learners without a check for gaps.
    B20 LogWithGapBelowSnapshotIsRead,
    /// Read-only mode clears the window of recent commits but does not update its lower bound.
    B21 ReadOnlyPhaseKeepsWindowFloor,
    /// A learner that is older than the window of recent commits receives only the window, without the transactions
    /// before it.
    B22 WindowWithoutItsBase,
    /// History that was received but not logged stays in memory when a sync is interrupted.
    B23 UnloggedHistorySurvivesInterruptedSync,
    /// A learner treats UPTODATE as a COMMIT of all earlier proposals.
    B24 UpToDateCommitsEverything,
    /// Truncation keeps snapshots that are newer than the truncation point.
    B25 CutKeepsSnapshotsAboveIt,
    /// A failed truncation is treated as successful.
    B26 FailedCutCountsAsDone,
    /// The zxid in a DIFF header counts as committed before the transactions up to it have arrived.
    B27 DiffHeaderCountsAsCommitted,
    /// A leader that failed to gather a quorum votes with the first zxid of the epoch that never started.
    B28 VoteWithEpochThatNeverBegan,
    /// The current epoch is written after UPTODATE instead of before the ACK of NEWLEADER.
    B29 CurrentEpochAfterUpToDate,
    /// An observer is not sent the commits that happen before its UPTODATE, and does not check for gaps.
    B30 ObserverMissesCommitsBeforeUpToDate,
    /// Epoch files are renamed into place before their content is durable.
    B31 EpochFileNamedBeforeContentIsDurable,
    /// The accepted epoch is written to the file of the current epoch.
    B32 PromiseInCurrentEpochFile,
    /// Votes are compared by server id even if their epochs differ, so the order of votes is not total.
    B33 VotesOrderedByIdAcrossEpochs,
    /// A server that joins an election late counts only responses from its own round.
    B34 LateJoinerCountsOwnRoundOnly,
    /// An observer may be proposed and elected.
    B35 ObserverIsElected,
    /// Servers wait forever for an elected leader that has crashed.
    B36 DeadElectedServerAwaitedForever,
    /// A leader waits forever for voters that have abandoned it.
    B37 AbandonedLeaderWaitsForever,
    /// An epoch continues after its zxid counter has overflowed.
    B38 EpochGoesOnBehindCounterEnd,
    /// A server keeps its role after a log write has failed.
    B39 FailedLogWriteKeepsRole,
    /// A transaction is matched to the oldest pending write of its session, regardless of the xid.
    B40 TxnAnswersOldestWriteOfSession,
    /// Records that were batched during an fsync are not written until the next append.
    B41 GatheredAppendsWaitForTheNext,
    /// The purge counts unreadable snapshots as retained, and logs without a snapshot are replayed onto an empty tree.
    B42 PurgeCountsUnreadableSnapshots,
    /// A log file with an incomplete header makes recovery fail.
    B43 HalfHeaderStopsRecovery,
    /// A check outside a multi becomes a transaction.
    B44 LoneCheckBecomesTxn,
    /// A znode whose data changes during a snapshot is written with the new data.
    B45 SnapshotHasNewerData,
    /// A snapshot in progress includes the effects of all but the first operation of a multi.
    B46 SnapshotSeesPartOfMulti,
    /// A session that is created or closed during a snapshot is written in its new state.
    B47 SnapshotHasSessionsAsTheyAreNow,
    /// A snapshot in progress omits the ephemerals that a closing session deletes.
    B48 SnapshotMissesEphemeralsOfClosingSession,
    /// ACL ids are reused while a snapshot is in progress.
    B49 AclNumbersReusedDuringSnapshot,
    /// Recovery treats a transaction with a NoNode error as corruption.
    B50 NoNodeTxnCountsAsDamage,
    /// The leader ignores in-flight changes to a parent's child counter, so a sequential name is assigned twice.
    B51 ChildCounterInFlightIsNotSeen,
    /// A new leader does not track the sessions that are created in its initial history.
    B52 SessionsOfInitialHistoryUntracked,
    /// A request is accepted after its session's close was queued.
    B53 RequestBehindCloseIsAccepted,
    /// A heartbeat revives a session that is being closed.
    B54 TouchWakesClosingSession,
    /// A local session stays local after it has become global.
    B55 UpgradedSessionStaysLocal,
    /// A connection stays open after the server has reported on it that its session has moved.
    B57 MovedSessionKeepsItsConnection,
    /// Sessions expire by the wall clock.
    B58 SessionsExpireByWallClock,
    /// Sign extension of the clock bits in a session id overwrites the server byte.
    B59 SessionIdClockBitsSpillIntoServerByte,
    /// The reply to a read carries the last zxid that the client had already seen.
    B60 ReadNamesTheZxidThatTheClientKnew,
    /// A connection can have only one watch mode per path, so a new watch replaces the old one.
    B61 OneWatchModePerPath,
    /// Recursive watches receive child-change events.
    B62 RecursiveWatchersHearOfChildren,
    /// A server acknowledges a proposal before the fsync that covers it.
    K01 AckBeforeFsync,
    /// Half of the voters, rounded down, count as a quorum.
    K02 HalfOfTheVotersIsAQuorum,
    /// The leader counts its own vote before its own fsync.
    K03 LeaderCountsItselfBeforeFsync,
    /// ACKs are counted without checking the sender, so duplicates count.
    K04 DuplicateAcksCount,
    /// An observer's ACKs and votes count.
    K05 ObserverAcksCount,
    /// A learner sends ACKEPOCH before the accepted epoch is durable.
    K06 AckEpochBeforeAcceptedEpochIsDurable,
    /// A quorum for a later zxid also commits an earlier uncommitted proposal.
    K07 LaterQuorumCommitsEarlierProposal,
    /// TRUNC truncates to the leader's last zxid instead of the last common zxid.
    K08 TruncToLastOfLeader,
    /// The uncommitted tail of the log is dropped at restart.
    K09 UncommittedTailDroppedAtRestart,
    /// The uncommitted tail is applied at restart before a leader confirms it.
    K10 UncommittedTailAppliedAtRestart,
    /// A leader derives the new epoch from its own accepted epoch instead of the largest one in a quorum.
    K11 NewEpochFromOwnPromiseOnly,
    /// An ACK from an old epoch counts for the proposal with the same counter in the current epoch.
    K12 AckOfOldEpochCounts,
    /// During a reconfiguration, no quorum of the old configuration is required.
    K13 ReconfigNeedsNewQuorumOnly,
    /// A learner expires sessions by its own clock.
    K14 LearnerExpiresSessions,
    /// Session heartbeats are lost when the leader changes, so sessions expire immediately.
    K15 TouchesLostWithLeader,
    /// The session id base is a constant after every start.
    K16 SessionIdsBeginAnew,
    /// Watches do not fire for changes that happened while the client was reconnecting.
    K17 WatchesSetWithoutCatchUp,
    /// Watch events are queued after the reply that shows the new value.
    K18 EventBehindReply,
    /// A client that has seen a higher zxid is accepted by a lagging server.
    K19 ClientAheadOfServerIsAccepted,
    /// A leader that is partitioned from its quorum keeps serving clients.
    K20 LeaderServesWithoutQuorum,
    /// A checksum error in the middle of the log is treated as the end of the log.
    K21 DamagedRecordEndsLog,
    /// A failed fsync is retried.
    K22 FailedFsyncIsRetried,
    /// A snapshot is renamed into place before its content is durable.
    K23 SnapshotNamedBeforeContentIsDurable,
    /// A sequential suffix is derived from the current number of children.
    K24 SequenceFromNumberOfChildren,
    /// The first operation of a multi takes effect before the others.
    K25 MultiInTwoSteps,
    /// Error transactions are not logged.
    K26 ErrorTxnsAreNotLogged,
    /// The order of messages comes from a map with random keys.
    K27 OrderFromRandomHasher,
    /// A follower never times out a silent leader.
    K28 SilentLeaderIsFollowedForever,
    /// A leader that may have been deposed reports an unknown session as expired.
    Q01 DeposedLeaderEndsSession,
    /// With local sessions enabled, a pending write from a closed session is still accepted.
    Q02 EndedSessionWrites,
    /// A leader that may have been deposed answers a sync request.
    Q03 DeposedLeaderAnswersSync,
    /// A leader that may have been deposed confirms that a session can be resumed.
    Q04 DeposedLeaderResumesSession,
    /// An observer accepts an epoch before a quorum of voters has accepted it.
    Q05 ObserverPromisesBeforeQuorum,
    /// A hard quota is compared with the current usage, ignoring what the request adds.
    Q10 HardQuotaIgnoresTheRequest,
    /// A delete checks the permissions on the znode itself instead of its parent.
    Q11 DeleteAsksForRightsOnZnode,
    /// removeWatches removes the watches of every connection on the path.
    Q12 RemovesWatchesOfOthers,
    /// getACL shows the password hashes of digest identities to any client with READ permission.
    Q13 GetAclShowsSecrets,
    /// Watch events are sent to connections that lack READ permission on the znode.
    Q14 EventsWithoutReadPermission,
    /// A learner applies the leader's response about a session's earlier connection to its current connection.
    Q15 FirstAnswerAboutSessionCounts,
    /// Quorums are computed by counting servers, ignoring groups and weights.
    Q16 GroupsAndWeightsIgnored,
    /// An unreadable state file is treated as proof that the disk is intact.
    Q17 UnreadableTrustCountsAsTrust,
    /// A server keeps its role while its disk hangs.
    Q18 HangingDiskKeepsRole,
    /// A partially received history on a server that started empty counts as complete.
    Q19 HalfHistoryAfterWipeCountsAsWhole,
    /// A prospective leader waits for every voter that has not voted for another server, including restarted ones.
    Q20 WouldBeLeaderWaitsForRestartedVoters,
    /// A write is ordered before the preceding sync request is answered, so its reply has an older zxid than the sync
    /// reply.
    Q21 ReplyNamesOlderZxid,
    /// A read that is delayed by a slow client's output sees that client's later writes.
    Q22 SlowReadSeesLaterWrite,
    /// Client output that exactly reaches its limit counts as over the limit.
    Q23 OutputAtItsBoundIsTooMuch,
    /// The last slot for in-flight requests is never reused.
    Q24 LastPlaceInFlightIsLost,
    /// An epoch has one transaction more than its counter allows.
    Q25 EpochHasOneTxnTooMany,
    /// A learner that lacks only the transaction just before the window of recent commits receives just the window.
    Q26 WindowForOneBeforeItsBase,
    /// A learner is dropped based on its queue size alone, and nothing stops clients from filling that queue.
    Q27 SlowNetworkCountsAsSlowLearner,
    /// Time during which the server was paused counts towards session timeouts.
    Q28 StandstillCountsAsSilence,
    /// Silent election connections always get the same timeout, however slow the network is.
    Q29 SlowElectionLinksGetNoMoreTime,
    /// A follower keeps serving although its tree digest differs from the leader's.
    Q30 FollowerServesAnotherTree,
    /// A server that loses an election connection reconnects immediately, regardless of latency, so the attempts of
    /// both sides collide.
    Q32 ElectionCallsCross,
    /// A prospective leader waits for a voter that has accepted the epoch from another leader.
    Q33 PromiseToAnotherIsAwaited,
    /// The leader waits the full initLimit for learners that go silent before UPTODATE.
    Q34 SilentLearnersHaveInitLimit,
    /// During a reconfiguration, no quorum of the new configuration is required.
    Q35 ReconfigNeedsOldQuorumOnly,
    /// Proposals that follow a reconfiguration are committed by the old members, even by a leader that the new
    /// configuration removes.
    Q36 OldMembersDecideBehindReconfig,
    /// Log replay also applies transactions that were never committed.
    Q40 ReplayAppliesUndecided,
    /// Once a snapshot exists, no further snapshot is taken.
    Q41 FirstSnapshotIsTheLast,
    /// Clients are served before they complete the required authentication.
    Q42 ServedBeforeLogin,
    /// Identities that were authenticated on one connection carry over to the session's next connection.
    Q43 IdentitySurvivesConnection,
    /// A server joins the ensemble although its authentication failed.
    Q44 RefusedServerJoins,
    /// An observer master answers its observers' sync requests itself.
    Q50 FollowerAnswersSyncsOfObservers,
    /// An observer that does not know that it is becoming a voter is not asked for its vote.
    Q52 NewVoterIsNotAsked,
    /// A configuration that was received once during an election is trusted, even if it was corrupted in transit.
    Q53 NewsOfMembersBelievedAtOnce,
    /// A server that does not know that it is becoming a voter stays in a later election round than the voters that
    /// need it.
    Q54 NewVoterStaysInItsRound,
    /// A voter ignores votes for a server that is only in a proposed configuration, unless its own log contains that
    /// proposal.
    Q55 NewCandidateIsIgnored,
    /// A server that receives votes for itself with a history that it lacks neither accepts them nor starts a new
    /// round.
    Q56 UntrueVoteStands,
    /// A server that is only in a proposed configuration never stands for election, although it has the newest history.
    Q57 NewVoterNeverStands,
    /// A configuration that ZooKeeper proposed only in its `.next` file is ignored.
    Q58 InheritedChangeIsIgnored,
    /// At the start of each election round, a voter forgets its vote for a server that is only in a proposed
    /// configuration.
    Q59 NewRoundForgetsNewVoter,
    /// Servers that missed the reconfiguration that raised a voter's weight from 0 refuse to elect that voter.
    Q60 NewWeightIsIgnored,
    /// A server connects back to a member at the locally configured address, although the member announced a different
    /// one.
    Q61 MovedMemberIsCalledWhereItWas,
    /// A leader rejects a new voter that has a later epoch, although that voter is unaware of the reconfiguration and
    /// can never be elected.
    Q62 UnawareNewVoterHasASay,
    /// A non-voting server adopts the first vote that it receives in a round, even for a voter of weight 0.
    Q63 ObserverTakesAnyVote,
    /// A configuration that ZooKeeper proposed only in its `.next` file is dropped if the log proposes an earlier one.
    Q64 LoggedChangeHidesInherited,
    /// A server takes part in elections although its authentication failed.
    Q65 RefusedServerVotes,
    /// A candidate that cannot reach a quorum keeps offering itself in elections.
    Q66 UnreachableCandidateStays,
    /// A leader transfers leadership to a follower that has not responded since the transfer began.
    Q67 TransferToSilentFollower,
    /// A leader ignores the newer accepted epoch of a server that was about to become a voter.
    Q68 EpochOfNonVoterIsIgnored,
    /// An observer master keeps its observers while it fetches a snapshot.
    Q69 ObserversKeptDuringResync,
    /// A sync round stays open although a reconfiguration has made its responses a quorum.
    Q70 RecountLeavesSyncRoundOpen,
    /// A leader assumes that a learner has the same history if the zxids match.
    Q80 HistoriesComparedByZxid,
    /// A learner claims that its whole log is committed.
    Q81 WholeLogClaimed,
    /// The feed for backups includes transactions that are logged but not committed.
    Q82 FeedIncludesUncommitted,
    /// Keeper's check-not-exists ignores znodes that are still in flight.
    Q83 NotExistsIgnoresInFlight,
    /// Keeper's create-if-not-exists reports success without creating the znode if its parent has other children.
    Q84 CreateIfMissingSkipsSibling,
    /// Keeper's recursive remove does not see children that are still in flight.
    Q85 RemoveRecursiveMissesInFlight,
    /// Keeper's check-stat compares only the version.
    Q86 CheckStatComparesOnlyVersion,
    /// Keeper's try-remove deletes a znode whose version differs.
    Q87 TryRemoveIgnoresVersion,
    /// The memory budget does not count the writes that are still in flight.
    Q88 BudgetIgnoresInFlight,
    /// Beyond the memory budget, the leader also refuses writes that do not grow the tree.
    Q89 BudgetRefusesShrinking,
    /// A connection is served until its input is used up, whatever the work costs.
    Q90 TurnWithoutBudget,
    /// The leader sends a learner the records of a log file that begins later than its name says.
    Q91 LogReaderIgnoresFileName,
    /// An observer does not report the activity of its sessions.
    Q92 ObserverOmitsSessionActivity,
    /// A leader transfer ignores which server was requested.
    Q93 TransferIgnoresRequestedServer,
    /// Recovery does not activate the configuration in the snapshot.
    Q94 RecoveryKeepsOldMembers,
    /// Recovery doubts the log after every interrupted write.
    Q95 InterruptedWriteIsDoubtful,
    /// A leader steps down whenever a learner disconnects.
    Q96 LeaderLeavesWithAnyLearner,
    /// A server closes a connection that has been idle for a quarter of its session timeout.
    Q97 IdleConnectionClosedEarly,
    /// A learner whose sync ends after the snapshot votes with the configuration that it had before.
    Q98 SnapshotOfFailedSyncKeepsOldMembers,
    /// A server adopts the round 0 that ZooKeeper reports after a reconfiguration, and stops answering votes.
    Q99 RoundZeroIsAdopted,
    /// An observer master lets commits overtake the response to a ZooKeeper observer's `sync`.
    Q100 RelayedSyncIsUnordered,
    /// A learner acknowledges NEWLEADER without storing the configuration in it.
    Q101 ConfigurationOfNewLeaderIsNotStored,
    /// A standalone server that has used up its zxids logs in the next epoch without recording that epoch.
    Q102 StandaloneEpochIsNotRecorded,
    /// The unsent output of a closed connection still counts as buffered.
    Q103 OutputOfClosedConnectionStaysCounted,
    /// A held connection gets replies to its pings even without confirmed contact.
    Q104 PingAnsweredDuringHold,
    /// A connection is held until the server has a leader again.
    Q105 HoldWithoutDeadline,
    /// Writes are sent again before the new leader's history is applied.
    Q106 ResendBeforeCatchUp,
    /// Writes are sent again to the leader that may already have them.
    Q107 ResendInSameEpoch,
    /// The writes of a connection that closed during a hold are sent again.
    Q108 ResendForClosedConnection,
    /// A write is sent again with identities that the connection gained after it.
    Q109 ResendWithLaterIdentities,
    /// After a hold, new requests are submitted ahead of those that are sent again.
    Q110 InputOvertakesResend,
    /// The queued reads of a held connection run after the whole history is applied.
    Q111 HeldReadsRunAfterCatchUp,
    /// A server holds a connection that its session has left.
    Q112 MoveRecordIsIgnored,
    /// A resumed session is served before its move record is committed.
    Q113 ResumeAnsweredBeforeMoveCommits,
    /// Connections are kept although another leader was established in between.
    Q114 MissedEpochIsIgnored,
    /// Connections are kept although a snapshot replaced the tree.
    Q115 ConnectionKeptThroughSnapshot,
    /// A pending sync is forgotten in a leader change.
    Q116 SyncIsNotResent,
    /// A server that hears nothing from its leader answers clients until syncLimit.
    Q117 SessionServedWithoutContact,
    /// A server that is stopped closes connections whose writes are in flight.
    Q118 ShutdownDoesNotDrain,
    /// A learner retries at once, however often its sync has failed.
    Q119 FailedSyncsAreRetriedAtOnce,
    /// A leader expires sessions during a transfer, although it can no longer propose to close them.
    Q120 SessionsExpireDuringTransfer,
    /// A purge queues the removals again that an earlier purge still has in flight.
    Q121 PurgeRepeatsQueuedRemovals,
    /// A leader confirms a learner's contact without a quorum.
    Q122 ContactIsNotConfirmed,
    /// A backup's retention believes a clock that has just stepped forward.
    Q123 RetentionTrustsTheClock,
    /// A voter's agreement in a pre-vote never expires.
    Q124 StalePreVoteCounts,
    /// A learner leaves a silent leader without a quorum's agreement.
    Q125 LoneSuspectLeaves,
    /// A snapshot gets its name before the log has its transactions.
    Q126 SnapshotAheadOfLog,
    /// An ensemble is founded once a majority of the desired servers is empty.
    J01 FoundingOnMajority,
    /// A server above the desired size takes the absence of a leader for its removal.
    J02 StopWithoutConfirmation,
    /// A voter is removed because it stops.
    J03 RemovalOnStop,
    // No release has aliases for the bugs below.
    ;
    /// An ensemble grows whatever the founder's initial size is, and never probes the founder.
    J04 FounderIsForgotten,
    /// A server takes the configuration of another ensemble.
    J05 ForeignConfigurationIsAdopted,
    /// A restore brings back the desired size.
    J06 SizeIsRestored,
    /// A record between two servers is passed on although its checksum is wrong.
    Q127 ChangedRecordIsAccepted,
    /// A pass over a server's files verifies only the snapshot.
    Q128 ScrubSkipsTheLog,
    /// A damaged voter takes its last readable record for the last that it has acknowledged.
    Q129 DamagedLogEndsAtTheDamage,
    /// A leader change closes the connections of local sessions.
    Q130 LocalSessionsAreNotHeld,
    /// A hold ends after `quorate.failoverHold`, although a session cannot survive a move.
    Q131 StallHoldIsShort,
    /// A stalled leader does not pass its timers on.
    Q132 ElectionRestartsTimers,
    /// An election ignores the speed of disks.
    Q133 SlowDiskWinsTie,
    /// A pre-vote is decided before the other side can answer.
    Q134 PreVoteDoesNotWait,
    /// Each pause of the leader grants every session a full timeout.
    Q135 PauseRenewsSessions,
    /// A server takes the members on its disk, although it has no address in common with them.
    Q136 CopiedMembersAreTaken,
    /// A server never asks whether the servers of its list are another ensemble.
    Q137 RivalsAreIgnored,
    /// A server keeps an election connection that leads to another ensemble.
    Q138 WrongAddressIsKept,
    /// A conflict with the leader of another ensemble costs a server its vote.
    Q139 ForeignLeaderCostsTheVote,
    /// A standalone server takes files that hold less than its record for a restore.
    Q140 PartialCopyPassesAsRestore,
    /// A server whose tree fails its digests leads if no other does.
    Q141 WrongTreeLeads,
    /// An ensemble goes on once all voters answer, although most are empty.
    Q142 EmptyMajorityGoesOn,
    /// Servers elect a leader although one of their members leads another ensemble.
    Q143 OldVolumesVoteBesideALeader,
    /// A server takes the silence of its list for consent.
    Q144 SilenceIsConsent,
    /// Server lines that name none of the stored members always count.
    Q145 OutdatedLinesElect,
    /// An ensemble grows to almost twice its founder's list.
    Q146 EnsembleOutgrowsFounder,
    /// The old session passwords stop working without a reconnection of the clients.
    Q147 ClientsKeepOldPasswords,
    /// A value that changes while it is being sent is not copied.
    Q148 OverwrittenValueIsNotKept,
    /// After a batch of transactions, only the first crowd of watchers gets its events.
    Q149 OnlyOneCrowdIsWoken,
    /// What a client sends behind a request that waits does not renew its session.
    Q150 WaitingClientIsNotHeard,
    /// A server that sets its history aside keeps the version of that history's members.
    Q151 AbandonedVersionStays,
}

/// The former name of [`Planted`].
pub type Mutant = Planted;

impl Planted {
    /// The planted bug with this catalogue id.
    #[must_use]
    pub fn by_id(id: &str) -> Option<Self> {
        Self::ALL.iter().find(|(name, _)| *name == id).map(|(_, m)| *m)
    }
}

/// Returns a value that changes from call to call and does not depend on the seed. It imitates nondeterminism such as a
/// randomly keyed hash map.
#[must_use]
pub fn unseeded_coin_flip() -> bool {
    #[cfg(feature = "mutants")]
    {
        static CALLS: core::sync::atomic::AtomicU64 = core::sync::atomic::AtomicU64::new(1);
        let call = CALLS.fetch_add(0x9e37_79b9_7f4a_7c15, core::sync::atomic::Ordering::Relaxed);
        (call ^ (call >> 31)).wrapping_mul(0xbf58_476d_1ce4_e5b9) >> 63 == 1
    }
    #[cfg(not(feature = "mutants"))]
    false
}

/// The planted bug that is enabled in one `Peer`. Release binaries never have one.
#[derive(Clone, Copy, Default, Debug, Serialize, Deserialize)]
pub struct Mutants {
    #[cfg(feature = "mutants")]
    planted: Option<Planted>,
}

impl Mutants {
    /// Returns the value with no planted bug enabled.
    #[must_use]
    pub const fn none() -> Self {
        Self {
            #[cfg(feature = "mutants")]
            planted: None,
        }
    }

    /// Enables one planted bug. This requires the `mutants` feature.
    #[cfg(feature = "mutants")]
    #[must_use]
    pub const fn planted(bug: Planted) -> Self {
        Self { planted: Some(bug) }
    }

    /// Returns whether this planted bug is enabled.
    #[inline]
    #[must_use]
    pub fn has(self, bug: Planted) -> bool {
        #[cfg(feature = "mutants")]
        {
            self.planted == Some(bug)
        }
        #[cfg(not(feature = "mutants"))]
        {
            let _ = bug;
            false
        }
    }
}
