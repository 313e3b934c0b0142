//! The method numbers of all peer calls, including those of the layers above.
//!
//! A node serves only the methods of this table, and two methods with one number do not compile.
//! Numbers are never changed or reused.

macro_rules! methods {
    ($($(#[$meta:meta])* $method:ident = $number:literal,)*) => {
        /// A method of the peer protocol. Each belongs to one [`crate::PeerCall`] type.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[repr(u16)]
        pub enum Method {
            $($(#[$meta])* $method = $number,)*
        }

        impl Method {
            /// The number on the wire.
            pub const fn number(self) -> u16 {
                self as u16
            }

            /// The method with this number, if this release has one.
            pub const fn from_number(number: u16) -> Option<Method> {
                match number {
                    $($number => Some(Method::$method),)*
                    _ => None,
                }
            }
        }
    };
}

methods! {
    /// Asks for the metadata leader.
    FindLeader = 1,
    /// A node that is not a voter asks the leader to replicate the metadata to it.
    Join = 2,
    /// Requests a lease to change metadata.
    BeginChange = 3,
    /// The change under a lease.
    CommitChange = 4,
    /// The image as records, for a lagging replica.
    MetadataSnapshot = 5,
    /// A replica's state of a data group.
    DescribeGroup = 6,
    /// Committed batches of a partition.
    ReadBatches = 7,
    /// A replica's log start offset.
    LogStart = 8,
    /// Where a replica's log is readable again after corruption.
    ResumePoint = 9,
    /// A page of the response to `MetadataSnapshot`, `DescribeGroup` or `DescribePartition`.
    Paged = 10,
    /// Notifies a node that it was removed or expelled.
    Excluded = 11,
    /// The data directory of a node, with the index of the responder's metadata.
    LookUpMember = 12,
    /// Asks which of the given reassignments have nearly caught up.
    ReassignmentProgress = 20,
    /// Asks for the end offsets of sealed partitions.
    SealPartitions = 21,
    /// Completes the copies of sealed partitions.
    CompleteCopies = 22,
    /// The leader's state of one partition.
    DescribePartition = 23,
    /// What replicas would continue with after an unclean election.
    SurveyReplicas = 24,
    /// Completes the replicas that unclean elections have chosen.
    SalvageReplicas = 25,
    /// Ends the transactions that unclean elections leave in doubt.
    SettleTransactions = 26,
    /// What the object store would add to replicas; only within a node.
    SurveyStore = 27,
    /// Asks the leader of a data group to transfer leadership.
    TransferLeadership = 30,
    /// The metadata group as its leader sees it.
    Quorum = 31,
    /// Adds or removes a voter of the metadata group.
    ChangeVoters = 32,
    /// A node's metadata log, for the rebuild of the quorum.
    SurveyMetadata = 33,
    /// The metadata at the end of that log.
    SalvageMetadata = 34,
    /// Makes a node reject lost nodes for good.
    GiveUp = 35,
    /// Makes a node the only voter of the metadata group.
    RebuildQuorum = 36,
    /// A node with a drive that is full, or no longer is, sends its report and gets the receiver's.
    SpaceReport = 44,
    /// Like `SpaceReport`, with one state for the whole node; for releases before 0.5.
    DiskReport = 45,
    /// A node whose disk is slow sends its lag and gets the receiver's.
    DiskLag = 46,
    /// The caller's offline replicas.
    OfflineReplicas = 50,
    /// Where the checkpointed segments of partitions end.
    CheckpointedEnds = 51,
    /// The lost ranges of a replica, before a copy skips their offsets.
    LostRanges = 53,
    /// What a voter has of a run that the caller has lost.
    SurveyRun = 54,
    /// What a node's strays have of the records that all replicas have lost.
    FirstInStrays = 55,
    /// The offline replicas of a shard that has reconnected.
    OfflineOnShard = 56,
    /// The format versions that a node supports.
    FormatSupport = 90,
    /// Checks that partitions belong to a transaction.
    VerifyPartitions = 100,
    /// Writes transaction markers.
    WriteMarkers = 101,
    /// Like `WriteMarkers`, with the partition of the sending coordinator.
    WriteMarkersFrom = 102,
    /// The open transactions of replicas, for an unclean election.
    ListOpenTransactions = 103,
    /// The last markers of producers in replicas.
    TraceMarkers = 104,
    /// The unfinished transactions of coordinators, which abort those of elected partitions.
    SurveyCoordinators = 105,
    /// The transactions of producers in the logs of coordinators.
    ReadHistories = 106,
    /// Appends markers to elected replicas.
    AppendMarkers = 107,
    /// Retires the transactional ids of elected replicas.
    RetireTransactionalIds = 108,
    /// A request to the share coordinator.
    ShareCoordinator = 120,
    /// Whether a share group has members.
    ShareHasMembers = 121,
    /// The high watermark of a partition, for share groups.
    ShareHighWatermark = 122,
    /// Appends dead letters.
    ShareAppend = 123,
    /// The aborted transactions in a range of offsets.
    AbortedTransactions = 150,
    /// How far a replica has compacted a partition.
    CleanedOffset = 151,
    /// Like `ReadBatches`, with what the source has compacted and purged.
    CopyBatches = 158,
    /// Like `CopyBatches`, from where the previous call of the same stream has ended.
    StreamBatches = 159,
    /// A Kafka request of the console or the schema registry.
    ForwardRequest = 160,
    /// A node's statistics.
    NodeStats = 161,
    /// The end offsets of partitions, for consumer lag.
    PartitionEnds = 170,
    /// The positions of share groups, for their lag.
    SharePositions = 171,
    /// Whether schema ids are registered.
    FindSchemaIds = 190,
    /// Whether schema GUIDs are registered.
    FindSchemaGuids = 191,
    /// A partition's segments in the object store.
    RemoteSegments = 210,
    /// The offset up to which a partition's uploads have begun.
    BegunEnd = 211,
    /// Writes a transaction's markers with the time of its decision.
    WriteMarkersAt = 212,
    /// A page of a coordinator's committed offsets, for a backup's manifest.
    ManifestGroups = 213,
    /// The offsets of partitions and of their uploads, for a backup's manifest.
    ManifestPartitions = 214,
    /// Asks a leader to release uploaded segments, for a replica that lacks space.
    ReleaseLocal = 215,
    /// Asks a leader to upload the rest of partitions that are being deleted.
    FinishUploads = 216,
    /// The progress of mirrors.
    LinkProgress = 220,
    /// Commits the group offsets that a link copies.
    LinkCommit = 221,
    /// Checks that mirrors have caught up, before their promotion.
    LinkDrain = 222,
    /// The problems of a link's last round.
    LinkNotices = 223,
    /// Summaries of batches, which the reversal of a link compares.
    LinkListing = 224,
    /// The committed offsets of groups, which the reversal of a link compares.
    LinkOffsets = 225,
    /// Removes the group offsets that the source of a reversed link lacks.
    LinkOffsetRemoval = 226,
    /// A shard's traffic, for the balancer.
    MeasureLoad = 240,
    /// The balancer's state.
    DescribeBalancer = 241,
    /// Waits briefly for changes of group leaders, in large clusters.
    LeaderChanges = 270,
    /// A node's problems, for the health check.
    NodeHealth = 281,
    /// The response of a third node to `NodeHealth`.
    RelayHealth = 282,
    /// A neighbour's time, and the nodes that it reaches.
    Probe = 283,
    /// Why a node must not stop.
    RestartObstacle = 284,
    /// Tries a new connection to the caller.
    DialBack = 285,
}
