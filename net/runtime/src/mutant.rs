//! Injected bugs, to prove that the simulator detects them.
//!
//! A mutant is one wrong line in the node's code: `if Mutant::Name.is_on() { wrong }`. With
//! `--cfg mutants`, which only the simulator is built with, one mutant can be enabled per thread.
//! Without it [`Mutant::is_on`] is `false` at compile time, and the mutants are compiled out.
//! `cargo xtask sim --mutants` runs them all; `tools/simulator/src/mutants.rs` describes each defect.

macro_rules! mutants {
    ($($variant:ident = $name:literal,)*) => {
        /// An injected bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Mutant {
            $($variant,)*
        }

        impl Mutant {
            /// Every mutant.
            pub const ALL: &[Mutant] = &[$(Mutant::$variant,)*];

            /// The name on the simulator's command line.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Mutant::$variant => $name,)*
                }
            }
        }
    };
}

mutants! {
    AbortedOffsetsCommitted = "aborted-offsets-committed",
    AbortsNotIndexed = "aborts-not-indexed",
    AbortsNotUploaded = "aborts-not-uploaded",
    AbsenceTakenForTheEnd = "absence-taken-for-the-end",
    AcknowledgedBeforeDurable = "acknowledged-before-durable",
    AnswersOutOfOrder = "answers-out-of-order",
    ArrivalNotAwaited = "arrival-not-awaited",
    BadSectorFailsWholeRead = "bad-sector-fails-whole-read",
    CheckpointClaimsTooMuch = "checkpoint-claims-too-much",
    CheckpointMissesLogChanges = "checkpoint-misses-log-changes",
    CheckpointWithoutSync = "checkpoint-without-sync",
    ClaimNotReplicated = "claim-not-replicated",
    ClaimNotStored = "claim-not-stored",
    CleanerDropsUnchangedBatches = "cleaner-drops-unchanged-batches",
    CleanerKeepsAborted = "cleaner-keeps-aborted",
    CommitBeforeDurable = "commit-before-durable",
    CommittedWithoutMajority = "committed-without-majority",
    CompleteBeforeMarkers = "complete-before-markers",
    ConditionIgnoresUncommitted = "condition-ignores-uncommitted",
    CopiedTransactionsStayOpen = "copied-transactions-stay-open",
    CopyForgetsAborts = "copy-forgets-aborts",
    CopyForgetsProducers = "copy-forgets-producers",
    CopyForgetsRemoteSegments = "copy-forgets-remote-segments",
    CorruptBatchStopsUploads = "corrupt-batch-stops-uploads",
    CorruptionTakenForTheEnd = "corruption-taken-for-the-end",
    DamageStays = "damage-stays",
    DeleteBeforeUploadCommits = "delete-before-upload-commits",
    DeletedTopicKeepsFiles = "deleted-topic-keeps-files",
    DeletionForgotten = "deletion-forgotten",
    EarlierAssignmentContinued = "earlier-assignment-continued",
    FlippedEpochServed = "flipped-epoch-served",
    LaggingReplicaNotCopied = "lagging-replica-not-copied",
    LargeBatchIndexedLate = "large-batch-indexed-late",
    LastWalPageReused = "last-wal-page-reused",
    PackedFramesNotRead = "packed-frames-not-read",
    UncommittedNotSalvaged = "uncommitted-not-salvaged",
    ExtentBeforeDriveCheckpoint = "extent-before-drive-checkpoint",
    ExtentNotSynced = "extent-not-synced",
    QueuedBatchSkipsReplicaAcks = "queued-batch-skips-replica-acks",
    RelocationDropsExtents = "relocation-drops-extents",
    ReplacedExtentKept = "replaced-extent-kept",
    BlankBatchServed = "blank-batch-served",
    LostDuplicateAcknowledged = "lost-duplicate-acknowledged",
    LostRangeNotCheckpointed = "lost-range-not-checkpointed",
    CopyForgetsLostRanges = "copy-forgets-lost-ranges",
    LastCopyOverwritten = "last-copy-overwritten",
    ReopenTruncatesLostRange = "reopen-truncates-lost-range",
    RefillIgnoresLostRange = "refill-ignores-lost-range",
    StrayNotRead = "stray-not-read",
    StrayOfAnyEpoch = "stray-of-any-epoch",
    SkipIgnoresStray = "skip-ignores-stray",
    SpilledRunNotSynced = "spilled-run-not-synced",
    HungDriveKeepsLeaders = "hung-drive-keeps-leaders",
    SaturatedDriveHangs = "saturated-drive-hangs",
    StallsKeepShortTimeout = "stalls-keep-short-timeout",
    StopRepeatsTransferee = "stop-repeats-transferee",
    LostExtentForgotten = "lost-extent-forgotten",
    LostExtentApplied = "lost-extent-applied",
    ReplicaExtentNotSynced = "replica-extent-not-synced",
    DeletedExtentAwaited = "deleted-extent-awaited",
    LostReportedAsAbsent = "lost-reported-as-absent",
    LostRunBlamesNetwork = "lost-run-blames-network",
    MinorityRunBecomesStub = "minority-run-becomes-stub",
    ReopenDropsUnappliedRun = "reopen-drops-unapplied-run",
    RestoredRunNotWritten = "restored-run-not-written",
    SalvageSkipsDroppedTail = "salvage-skips-dropped-tail",
    StubSentBeforeV13 = "stub-sent-before-v13",
    StubSkipsProducerState = "stub-skips-producer-state",
    StubWithoutAllVoters = "stub-without-all-voters",
    SurveySkipsSegments = "survey-skips-segments",
    FinishedPartsDropped = "finished-parts-dropped",
    FirstWalCopyWins = "first-wal-copy-wins",
    FollowerAppliesTooMuch = "follower-applies-too-much",
    FollowerSkipsItsDisk = "follower-skips-its-disk",
    FullDiskDropsCommits = "full-disk-drops-commits",
    FutureTimestampPinsDisk = "future-timestamp-pins-disk",
    GapBehindARefusal = "gap-behind-a-refusal",
    GracePeriodIgnored = "grace-period-ignored",
    HandOverNotCheckpointed = "hand-over-not-checkpointed",
    HighWatermarkTooHigh = "high-watermark-too-high",
    HighWatermarkTooLow = "high-watermark-too-low",
    IndexPointsTooFar = "index-points-too-far",
    IsrJoinedEarly = "isr-joined-early",
    JournalNotSynced = "journal-not-synced",
    LargeBatchOvertaken = "large-batch-overtaken",
    LeaderlessReplicaServes = "leaderless-replica-serves",
    LinkPromotesUndrained = "link-promotes-undrained",
    LinkPromotesWithOldOffsets = "link-promotes-with-old-offsets",
    LinkResumesPastItsEnd = "link-resumes-past-its-end",
    LogStartTooFar = "log-start-too-far",
    LostEntriesNotFetched = "lost-entries-not-fetched",
    LostLeadAcknowledges = "lost-lead-acknowledges",
    LostLeadKeepsItsTail = "lost-lead-keeps-its-tail",
    LostUploadsNotRepeated = "lost-uploads-not-repeated",
    MarkersNotResumed = "markers-not-resumed",
    MemoryNotStaged = "memory-not-staged",
    MetadataNotWaitedFor = "metadata-not-waited-for",
    MinInSyncNotWaitedFor = "min-in-sync-not-waited-for",
    MissingCountsAsDeleted = "missing-counts-as-deleted",
    MoveDropsReceivedBytes = "move-drops-received-bytes",
    MovedBeforeItsEnd = "moved-before-its-end",
    NeverOffline = "never-offline",
    NewLeaderForgetsProducers = "new-leader-forgets-producers",
    NewPartitionsIgnored = "new-partitions-ignored",
    NewSegmentNameNotSynced = "new-segment-name-not-synced",
    NewerRecordsTruncated = "newer-records-truncated",
    OldLeaderEpochServed = "old-leader-epoch-served",
    OldProducerEpochTaken = "old-producer-epoch-taken",
    OldVoteCounts = "old-vote-counts",
    OlderLogWins = "older-log-wins",
    OpenTransactionIsStable = "open-transaction-is-stable",
    OpenTransactionsForgotten = "open-transactions-forgotten",
    OtherReplicasNotRead = "other-replicas-not-read",
    OwnerNotChecked = "owner-not-checked",
    ProducersForgotten = "producers-forgotten",
    ReadOnlyNotInSnapshot = "read-only-not-in-snapshot",
    ReadyBeforeFinalized = "ready-before-finalized",
    RecoveryForgetsFactor = "recovery-forgets-factor",
    LowSpaceSkipsReadingBack = "low-space-skips-reading-back",
    ReleasedWithoutReadingBack = "released-without-reading-back",
    RemoteChecksumIgnored = "remote-checksum-ignored",
    RemoteIndexNotRebuilt = "remote-index-not-rebuilt",
    RemoteOrphansStay = "remote-orphans-stay",
    RemovalKeepsEpoch = "removal-keeps-epoch",
    RelayOmitsChanges = "relay-omits-changes",
    RemovedLogStaysCheckpointed = "removed-log-stays-checkpointed",
    ReplacedTailComesBack = "replaced-tail-comes-back",
    ReplacementNotRefilled = "replacement-not-refilled",
    ReplaySkipsBatches = "replay-skips-batches",
    ReplicasDiffer = "replicas-differ",
    RestoreIgnoresLostMarkers = "restore-ignores-lost-markers",
    RestorePointCutByTimestamps = "restore-point-cut-by-timestamps",
    RestoreSkipsMissingIndex = "restore-skips-missing-index",
    RestoredAgesTrusted = "restored-ages-trusted",
    RetentionPerReplica = "retention-per-replica",
    RetryWindowIgnored = "retry-window-ignored",
    RevocationNotAwaited = "revocation-not-awaited",
    RunningSyncShared = "running-sync-shared",
    RunsWhileVoterDown = "runs-while-voter-down",
    ScrubberIdle = "scrubber-idle",
    SealedTakesBatches = "sealed-takes-batches",
    SecurityNotInSnapshot = "security-not-in-snapshot",
    ShardDirectNamesFirstShard = "shard-direct-names-first-shard",
    ShareAbortedDelivered = "share-aborted-delivered",
    ShareAcceptBeforeDurable = "share-accept-before-durable",
    ShareBatchesForgotten = "share-batches-forgotten",
    ShareDeadLetterDropped = "share-dead-letter-dropped",
    ShareGapsSkipped = "share-gaps-skipped",
    SnapshotClaimsTooMuch = "snapshot-claims-too-much",
    SnapshotWithoutData = "snapshot-without-data",
    StagedFramesNotErased = "staged-frames-not-erased",
    StartMountsOneWalCopy = "start-mounts-one-wal-copy",
    StartNotAnnounced = "start-not-announced",
    StaleDirectoryKept = "stale-directory-kept",
    StaleEpochCommits = "stale-epoch-commits",
    StaleLogContinued = "stale-log-continued",
    StaleNodeKeepsClients = "stale-node-keeps-clients",
    StaleWalCopyStaysCurrent = "stale-wal-copy-stays-current",
    StraysStay = "strays-stay",
    SyncErrorNotShared = "sync-error-not-shared",
    TombstonesIgnoreReplicas = "tombstones-ignore-replicas",
    TransactionNotVerified = "transaction-not-verified",
    TrimmedBatchKeptWhole = "trimmed-batch-kept-whole",
    TwoMembersOnOnePartition = "two-members-on-one-partition",
    TxnIndexTrusted = "txn-index-trusted",
    UncommittedMarkerKept = "uncommitted-marker-kept",
    UndecidedCountsAsCommitted = "undecided-counts-as-committed",
    UnflushedEntriesReleased = "unflushed-entries-released",
    UnknownSegmentsDeleted = "unknown-segments-deleted",
    UnknownRemoteTopicsDeleted = "unknown-remote-topics-deleted",
    UnknownTopicDeleted = "unknown-topic-deleted",
    UnreleasedPartitionAssigned = "unreleased-partition-assigned",
    UnreleasedPartitionForgotten = "unreleased-partition-forgotten",
    UnstableOffsetsFetched = "unstable-offsets-fetched",
    UnwrittenIndexClaimed = "unwritten-index-claimed",
    UploadsIgnoreStoreSpeed = "uploads-ignore-store-speed",
    VoteBeforeDurable = "vote-before-durable",
    VoteForgotten = "vote-forgotten",
    WalCopyNotWritten = "wal-copy-not-written",
    WalErrorIgnored = "wal-error-ignored",
    WalFilesNotErased = "wal-files-not-erased",
    WalWriteNotAwaited = "wal-write-not-awaited",
    WalWriteNotSynced = "wal-write-not-synced",
    WrittenOutNotSynced = "written-out-not-synced",
}

#[cfg(mutants)]
thread_local! {
    static CHOSEN: std::cell::Cell<Option<Mutant>> = const { std::cell::Cell::new(None) };
}

impl Mutant {
    /// Whether this mutant is enabled.
    #[cfg(mutants)]
    pub fn is_on(self) -> bool {
        CHOSEN.get() == Some(self)
    }

    /// Always false: mutants are compiled out.
    #[cfg(not(mutants))]
    #[inline(always)]
    pub const fn is_on(self) -> bool {
        false
    }

    /// Enables a mutant on this thread, or none.
    #[cfg(mutants)]
    pub fn choose(mutant: Option<Mutant>) {
        CHOSEN.set(mutant);
    }
}
