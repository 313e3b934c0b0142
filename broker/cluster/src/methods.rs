//! The method numbers of all peer calls, including those of the layers above.
//!
//! A node serves only the methods of this table, and two methods with one number do not compile.
//! Numbers are never changed or reused.

macro_rules! method_enum {
    (
        $(#[$doc:meta])*
        $vis:vis enum $name:ident, disjoint from $other:ident {
            $($(#[$meta:meta])* $method:ident = $number:literal,)*
        }
    ) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[repr(u16)]
        $vis enum $name {
            $($(#[$meta])* $method = $number,)*
        }

        impl $name {
            /// The number on the wire.
            pub(crate) const fn number(self) -> u16 {
                self as u16
            }

            /// The method with this number, if this release has one.
            pub(crate) const fn from_number(number: u16) -> Option<$name> {
                match number {
                    $($number => Some($name::$method),)*
                    _ => None,
                }
            }
        }

        // The compiler itself rejects a duplicate within one enum.
        $(const _: () = assert!(
            $other::from_number($number).is_none(),
            concat!("two peer calls have the number ", $number)
        );)*
    };
}

method_enum! {
    /// The calls that `link.rs` dispatches. `messages.rs` has the types whose file is not named.
    pub(crate) enum BuiltInMethod, disjoint from RegisteredMethod {
        /// Asks for the metadata leader. Responds with `ClusterView`, extended by
        /// `founding::MetadataLog`.
        FindLeader = 1,
        /// A node that is not a voter asks the leader to replicate the metadata to it: `Join`,
        /// extended by the latest format version that it supports. The response is empty.
        Join = 2,
        /// Requests a lease to change metadata. The request is empty; responds with `Lease`.
        BeginChange = 3,
        /// The change itself: `Commit`; responds with the index (u64) of its entry.
        CommitChange = 4,
        /// The image as records, for a lagging replica; `catch_up.rs` has the type of the response.
        MetadataSnapshot = 5,
        /// A replica's state of a data group; `catch_up.rs` has the type of the response.
        DescribeGroup = 6,
        /// Committed batches of a partition; `replica_reads.rs` has the type of the request.
        ReadBatches = 7,
        /// A replica's log start offset: topic id and partition index; responds with the offset
        /// (i64).
        LogStart = 8,
        /// Where a replica's log is readable again after corruption: topic id, partition index and
        /// offset; responds with the two offsets of a `local_store::log::ResumePoint`.
        ResumePoint = 9,
        /// A page of the response to `MetadataSnapshot`, `DescribeGroup` or `DescribePartition`
        /// (`paged_calls.rs`).
        Paged = 10,
        /// Asks which of the given reassignments have nearly caught up. `reassignment/calls.rs` has
        /// the types of this call and the next three.
        ReassignmentProgress = 20,
        /// Asks for the end offsets of sealed partitions.
        SealPartitions = 21,
        /// Completes the copies of sealed partitions, and responds which are durable up to their
        /// ends.
        CompleteCopies = 22,
        /// The leader's state of one partition.
        DescribePartition = 23,
        /// Asks the leader of a data group to transfer leadership: `TransferLeadership`. The
        /// response is empty.
        TransferLeadership = 30,
        /// The metadata group as its leader sees it; `quorum.rs` has the type of the response.
        Quorum = 31,
        /// Adds or removes a voter of the metadata group; `voters.rs` has the types.
        ChangeVoters = 32,
        /// A node whose disk is full, or no longer is, sends its `DiskReport` and gets the
        /// receiver's.
        DiskReport = 45,
        /// The caller's offline replicas (`offline_announcer.rs`). The response is empty.
        OfflineReplicas = 50,
        /// Where the checkpointed segments of these partitions end (`offline_peers.rs`).
        CheckpointedEnds = 51,
        /// The format versions that a node supports; `upgrade.rs` has the type of the response.
        FormatSupport = 90,
        /// The aborted transactions in a range of offsets (`transaction_peers.rs`).
        AbortedTransactions = 150,
        /// How far a replica has compacted a partition: its id; responds with the offset (i64),
        /// extended by whether the replica is absent (bool).
        CleanedOffset = 151,
        /// Like `ReadBatches`, with `replica::SourceOffsets` before the batches of the response.
        CopyBatches = 158,
        /// Waits briefly for changes of group leaders, in large clusters (`leader_relay.rs`).
        LeaderChanges = 270,
    }
}

method_enum! {
    /// The calls that are served through [`crate::PeerCall`]. Each belongs to one type.
    pub enum RegisteredMethod, disjoint from BuiltInMethod {
        /// Checks that partitions belong to a transaction.
        VerifyPartitions = 100,
        /// Writes transaction markers.
        WriteMarkers = 101,
        /// Like `WriteMarkers`, with the partition of the sending coordinator.
        WriteMarkersFrom = 102,
        /// A request to the share coordinator.
        ShareCoordinator = 120,
        /// Whether a share group has members.
        ShareHasMembers = 121,
        /// The high watermark of a partition, for share groups.
        ShareHighWatermark = 122,
        /// Appends dead letters.
        ShareAppend = 123,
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
        /// The progress of mirrors.
        LinkProgress = 220,
        /// Commits the group offsets that a link copies.
        LinkCommit = 221,
        /// Checks that mirrors have caught up, before their promotion.
        LinkDrain = 222,
        /// The problems of a link's last round.
        LinkNotices = 223,
        /// A shard's traffic, for the balancer.
        MeasureLoad = 240,
        /// The balancer's state.
        DescribeBalancer = 241,
        /// A node's problems, for the health check.
        NodeHealth = 281,
    }
}
