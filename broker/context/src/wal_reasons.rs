//! Why a replica writes a batch to the WAL instead of an extent, and the bytes for each reason.

use crate::Counter;

macro_rules! wal_reasons {
    ($(#[doc = $doc:literal] $reason:ident = $name:literal,)*) => {
        /// Why a batch is written twice: to the WAL, and later to its segment.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum WalReason {
            $(#[doc = $doc] $reason,)*
        }

        impl WalReason {
            /// All reasons, in the order of their discriminants.
            pub const ALL: &[WalReason] = &[$(WalReason::$reason),*];

            /// The value of the metric's label.
            pub fn name(self) -> &'static str {
                match self {
                    $(WalReason::$reason => $name,)*
                }
            }
        }
    };
}

wal_reasons! {
    /// The batch, with those that are pending, is too small to be worth a sync of its own.
    SmallBatch = "small_batch",
    /// The partition's recent batches are mostly small.
    MostlySmallBatches = "mostly_small_batches",
    /// A coordinator has written the batch.
    Coordinator = "coordinator",
    /// `millrace.extent.min.bytes` is 0.
    Disabled = "disabled",
    /// The Raft group has two voters, or is a replicated group of latency topics.
    GroupKind = "group_kind",
    /// The cluster's format version does not allow extents here.
    FormatVersion = "format_version",
    /// The shard's disk has stalled, or is much slower than those of its followers.
    SlowDisk = "slow_disk",
    /// The replica is being added.
    AddingReplica = "adding_replica",
    /// The replica or its drive is offline, or its files are being replaced.
    Offline = "offline",
    /// The replica's drive is full.
    DriveFull = "drive_full",
    /// The leader has several drives, and another voter is offline.
    VoterOffline = "voter_offline",
    /// No checkpoint names the replica's drive yet.
    NewDrive = "new_drive",
    /// No checkpoint names the active segment yet.
    NewSegment = "new_segment",
    /// Like `NewSegment`, with segments that are too small to be worth a checkpoint each.
    SmallSegment = "small_segment",
    /// The active segment is about to be rolled.
    FullSegment = "full_segment",
    /// Extents from before a restart or a change of leader are in the way until the next flush.
    EarlierExtents = "earlier_extents",
    /// On a follower, earlier batches are in the WAL and were not committed in time.
    EarlierBatches = "earlier_batches",
    /// The extent's write has failed.
    WriteFailed = "write_failed",
    /// The extent's write, or an earlier one of the partition, has stalled.
    WriteStalled = "write_stalled",
    /// The partition's leader or files have changed during the extent's write.
    WriteInterrupted = "write_interrupted",
}

/// The bytes of batches that one shard has routed to the WAL.
#[derive(Debug, Default)]
pub struct WalRouteBytes([Counter; WalReason::ALL.len()]);

impl WalRouteBytes {
    /// The counter of one reason.
    pub fn of(&self, reason: WalReason) -> &Counter {
        &self.0[reason as usize]
    }
}
