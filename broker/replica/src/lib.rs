//! The partitions of one shard: append, acknowledge, apply, read, flush and checkpoint.
//!
//! [`ReplicaShard`] owns the state, and hands out one service per job (`services.rs`). The layer
//! knows no sockets: it reaches the cluster through the traits in `events.rs`.
#![forbid(unsafe_code)]

mod aborted;
mod acknowledgement;
mod adopter;
mod append;
mod append_check;
mod append_error;
mod append_part;
mod append_queue;
mod append_rules;
#[cfg(test)]
mod append_tests;
mod apply;
mod backlog;
mod cache_eviction;
mod checkpoint_audit;
mod checkpoint_format;
mod checkpoint_logs;
#[cfg(test)]
mod checkpoint_tests;
mod checkpoint_update;
mod checkpointing;
mod cold_logs;
mod cold_reader;
mod disk_state;
mod empty_batch;
pub mod entry;
mod events;
mod extent_flush;
mod extent_replay;
mod extents;
mod files;
#[cfg(any(test, feature = "fixture"))]
pub mod fixture;
mod flush_task;
#[cfg(test)]
mod golden_tests;
mod handover;
mod hook;
mod hosting;
mod large_batch;
mod leadership;
mod log_start;
mod lookups;
mod membership;
mod mirrored;
mod observers;
mod obsolete_files;
mod pace;
mod partition_extra;
mod partition_load;
mod partition_table;
mod partitions;
mod produce_timeouts;
mod producer_bound;
mod read;
mod read_budget;
mod read_fallback;
mod reassigned_replicas;
mod recovered_logs;
pub mod recovery;
mod rejected;
mod replica_acks;
mod replica_drives;
mod segment_errors;
mod segment_flush;
mod segments;
mod settings;
mod shard;
mod shard_moves;
mod spill;
mod stored_metadata;
mod stored_read;
mod tail_bytes;
mod traffic;
mod transaction_writer;
mod unreplayed;
mod waiters;
mod wal_ends;
mod watch;

pub use aborted::{AbortLookup, AbortQuery};
pub use acknowledgement::Acknowledger;
pub use append::Appender;
pub use append_check::{AppendCheck, BatchScan, BatchScanner, PendingCheck, ValidRecords};
pub use append_error::{AppendError, Rejected, VerifyError};
pub use append_part::{AppendPart, AppendResponse, Appended, Origin};
pub use apply::Applier;
pub use backlog::Backlog;
pub use checkpoint_format::{keep_newer, newest_logs};
pub use checkpoint_update::MetadataChanges;
pub use checkpointing::{CheckpointFailure, Checkpointer};
pub use cold_logs::ColdLogs;
pub use cold_reader::ColdReader;
pub use context::ImageSubscriber;
pub use disk_state::{DiskReport, DiskState};
pub use empty_batch::{GAP_MAX, without_records};
pub use entry::{Item, ItemKind};
pub use events::ClusterEvents;
pub use extent_replay::{ExtentReplay, UnreadableExtent};
pub use files::compacted_offset;
pub use hook::Hook;
pub use hosting::GroupHost;
pub use leadership::LeaderTracker;
pub use log_start::{DeleteRecordsError, LogStartProposer};
pub use lookups::{FoundOffset, LookupError, OffsetLookup, timestamp};
pub use membership::Membership;
pub use mirrored::{
    MirroredAppend, MirroredAppendError, MirroredAppender, MirroredPosition, PlacedAppend,
};
pub use observers::{Observers, ReplicaObserver};
pub use obsolete_files::is_deleted;
pub use pace::Pace;
pub use partition::{
    ActiveProducer, PeerCompaction, Preceding, ProducerStates, Purge, SequenceError, SourceOffsets,
    TxnGuard,
};
pub use partition_load::PartitionLoad;
pub use partition_table::Partitions;
pub use partitions::ImageInstaller;
pub use producer_bound::ProducerLimiter;
pub use read::{
    PartitionReader, Read, ReadError, ReadLimits, ReadPart, ReadResult, diverging, empty_read,
};
pub use read_budget::ReadBudget;
pub use read_fallback::ReadFallback;
pub use reassigned_replicas::ReassignedReplicas;
pub use recovered_logs::RecoveredLog;
pub use recovery::{RecoveredStream, StreamError};
pub use rejected::{RetryTracker, Unplaced};
pub use segment_errors::SegmentErrors;
pub use segment_flush::Flusher;
pub use segments::LogOpener;
pub use settings::pause_between_passes;
pub use shard::{Partition, Raft, ReplicaShard};
pub use shard_moves::HandoverStages;
pub use spill::{OfflineCheckpoint, Spill, Spills, partition_of_spill};
pub use stored_metadata::StoredMetadata;
pub use stored_read::StoredRead;
pub use tail_bytes::TailBytes;
pub use traffic::{TopicTraffic, TrafficCounters};
pub use transaction_writer::{TransactionWriter, TxnMarker, TxnProducer};
pub use unreplayed::keep_unreplayed_batches;
pub use watch::{WatchId, Watcher};
