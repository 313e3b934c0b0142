//! The data path of one shard: append, acknowledge, apply, read, flush and checkpoint.
//!
//! [`ReplicaShard`] builds the parts and lists them. The crate knows no sockets and no features: it
//! reaches them through the traits in `hooks/`. Outside tests, a folder imports only earlier ones:
//!
//! | folder | job |
//! |---|---|
//! | `format/` | the stored bytes of entries and checkpoints |
//! | `partitions/` | a partition, its waiters and counters; the table of partitions |
//! | `hooks/` | calls to the layers above |
//! | `handles/` | Raft, membership, disk state, the backlog and the maintenance lock |
//! | `startup/` | what the WAL and the checkpoints held at startup |
//! | `acks/` | the results of appends, and when they may be sent |
//! | `producers/` | the bound on producer state; expected retries |
//! | `spill/` | substitute logs for segments that cannot be written |
//! | `extents/` | large batches that bypass the WAL |
//! | `read/` | fetches and offset lookups |
//! | `flush/` | from the tail caches to segments |
//! | `checkpoint/` | checkpoints, and the task that schedules them and flushes |
//! | `jobs/` | the handles through which background jobs reach a log |
//! | `leadership/` | changes of leadership; proposing log start offsets |
//! | `append/` | validation, claims, offsets and proposals |
//! | `transactions/` | first batches and markers of transactions |
//! | `mirrored/` | appends at the offsets of another cluster |
//! | `apply/` | committed entries |
//! | `hosting/` | opening, handing over and removing groups and partitions |
#![forbid(unsafe_code)]

mod acks;
mod append;
mod apply;
mod checkpoint;
mod extents;
#[cfg(any(test, feature = "fixture"))]
pub mod fixture;
mod flush;
mod format;
mod handles;
mod hooks;
mod hosting;
mod jobs;
mod leadership;
mod mirrored;
mod partitions;
mod producers;
mod read;
mod shard;
mod spill;
mod startup;
mod transactions;

pub use acks::append_error::{AppendError, Rejected, VerifyError};
pub use acks::append_part::{AppendPart, AppendResponse, Appended, Origin};
pub use append::appender::Appender;
pub use append::check::{AppendCheck, BatchScanner, PendingCheck, ValidRecords};
pub use append::claims::{ClaimError, ClaimResult, Claims};
pub use append::stopwatch::ProduceStopwatch;
pub use append::times::AppendTimes;
pub use append::validation::BatchScan;
pub use apply::extent_replay::{ExtentReplay, UnreadableExtent};
pub use apply::handover_stages::HandoverStages;
pub use apply::lost_run::{LostRun, move_runs_into_wal, uncommitted_payloads};
pub use apply::run_replay::describe_lost_runs;
pub use apply::salvage::Salvager;
pub use checkpoint::checkpointer::{CheckpointFailure, Checkpointer};
pub use extents::follower::Follower;
pub use flush::flusher::Flusher;
pub use format::empty_batch::{GAP_MAX, without_records};
pub use format::entry;
pub use format::entry::{Item, ItemKind};
pub use format::offline_checkpoint::OfflineCheckpoint;
pub use format::run_ref::{is_blank, stub_bytes};
pub use format::stored_metadata::StoredMetadata;
pub use handles::backlog::Backlog;
pub use handles::disk_state::DiskState;
pub use handles::maintenance::{Maintenance, MaintenanceLock};
pub use handles::membership::Membership;
pub use handles::raft::Raft;
pub use handles::space_report::{DiskReport, GroupShortage, SpaceReport};
pub use hooks::cluster_events::{ClusterEvents, MetadataChanges};
pub use hooks::cold_logs::ColdLogs;
pub use hooks::hook::Hook;
pub use hooks::observers::{Observers, ReplicaObserver};
pub use hosting::groups::GroupHost;
pub use hosting::installer::ImageInstaller;
pub use hosting::log_opener::LogOpener;
pub use hosting::obsolete_files::{DeletedTopic, is_deleted};
pub use hosting::reassigned_replicas::ReassignedReplicas;
pub use hosting::unreplayed::UnreplayedBatches;
pub use jobs::locked_log::{LockedLog, LogLocks};
pub use jobs::offline_log::OfflineLog;
pub use jobs::online_log::{Expired, OnlineLog, Operation};
pub use jobs::steps::{LogRelocation, LogRepair, LogScrub};
pub use leadership::log_start::{DeleteRecordsError, LogStartProposer};
pub use leadership::tracker::LeaderTracker;
pub use limiter::Sender;
pub use mirrored::append::{MirroredAppender, MirroredPosition, PlacedAppend};
pub use mirrored::part::{MirroredAppend, MirroredAppendError};
pub use partition::{ActiveProducer, SequenceError};
pub use partitions::fetch_signal::FetchSignal;
pub use partitions::files::Spill;
pub use partitions::load::PartitionLoad;
pub use partitions::log_summary::LogSummary;
pub use partitions::partition::Partition;
pub use partitions::passes::pause_between_passes;
pub use partitions::proof::{Discard, Obsolete, SpillObsolete};
pub use partitions::table::Partitions;
pub use partitions::tail_bytes::TailBytes;
pub use partitions::traffic::{TopicTraffic, TrafficCounters};
pub use producers::limiter::ProducerLimiter;
pub use producers::retries::{RetryTracker, Unplaced};
pub use read::aborted::{AbortLookup, check_outcomes_known};
pub use read::budget::ReadBudget;
pub use read::cold_reader::ColdReader;
pub use read::fallback::{OtherSources, ReadFallback};
pub use read::found_offset::{FoundOffset, LookupError};
pub use read::lookups::{OffsetLookup, timestamp};
pub use read::part::{AbortQuery, Read, ReadError, ReadLimits, ReadOutcome, ReadPart, ReadResult};
pub use read::reader::{PartitionReader, diverging, empty_read};
pub use read::segment_errors::SegmentErrors;
pub use read::stored_read::StoredRead;
pub use read::strays::{
    find_in_strays, first_supplied_by_strays, index_of_stray, longest_restored,
};
pub use read::subscriptions::{Subscription, SubscriptionHandle, Subscriptions};
pub use shard::ReplicaShard;
pub use spill::directory::partition_of_spill;
pub use spill::spills::Spills;
pub use startup::recovered_logs::{RecoveredLog, keep_newer, newest_logs};
pub use startup::stream::{RecoveredStream, StreamError, read_stream, wal_options};
pub use startup::wal_format::upgrade_wal;
pub use transactions::writer::{TransactionWriter, TxnMarker, TxnProducer};
