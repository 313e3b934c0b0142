//! Partition logs in Kafka's own file format.
//!
//! A log is a directory of segments: `.log` with the batches as produced, `.index`, `.timeindex`,
//! `.txnindex` and `.snapshot`, plus `leader-epoch-checkpoint` and `partition.metadata`. Kafka's
//! tools can read the files, and Kafka can start on them.
//!
//! Only committed batches become part of a log, so an online log is never truncated. Writes go
//! to the page cache; [`Log::sync`] makes them durable and returns the [`LogState`] for the
//! checkpoint. After a crash a log is restored to that state, and the WAL replays the rest.

mod aborted;
mod active_segment;
mod allocation;
mod append;
mod batch_search;
mod cached_read;
mod checkpointed;
mod chunk;
mod chunk_load;
mod cleaner_chunks;
mod cleaner_output;
mod compaction;
mod config;
mod corruption;
mod dir_batches;
mod dirty_files;
mod epoch_cache;
mod epoch_check;
mod erasure;
mod error;
mod extents;
mod file_check;
mod file_names;
mod hints;
mod holes;
mod index_check;
mod index_rebuild;
mod index_search;
mod kept_segments;
mod known_corruption;
mod leader_epochs;
mod listing;
mod log_dir;
mod lost_batches;
mod lost_ranges;
mod missing;
mod offline;
mod offset_index;
mod open_files;
mod open_transactions;
mod partition_log;
mod partition_metadata;
mod prepare;
mod producer_snapshot;
mod producers;
mod read;
mod read_cache;
mod readable;
mod reaper;
mod relocation;
mod removal;
mod repair;
mod replacement;
mod resume;
mod retention;
mod scrub;
mod segment_check;
mod segment_scan;
mod segments;
mod state;
mod store;
mod stretch;
mod surplus;
mod sync;
mod sync_together;
mod tiering;
mod time_index;
mod timestamps;
mod txn_index;
mod txn_index_check;
mod txn_index_rebuild;
mod txn_verification;
mod uncleanable;
mod unrepairable;
mod volumes;

pub use append::{Appended, WRITE_BATCHES_MAX, append_copied};
pub use cached_read::CachedBatches;
pub use compaction::{Compacted, CompactionBounds, Dirty};
pub use config::LogConfig;
pub use dir_batches::{DirCursor, Stored, end_offset_in, has_batches_in};
pub use epoch_cache::restore_epochs;
pub use erasure::{Erasure, WholeBatch};
pub use error::LogError;
pub(crate) use error::is_unreadable_sector;
pub use extents::{ExtentObstacle, SegmentPosition, UncommittedExtents, read_extent};
pub use file_check::Probe;
pub use file_names::{PARTITION_METADATA, STRAY_DIR_SUFFIX, UNCONFIRMED_DIR_SUFFIX};
pub use holes::{HoleKind, Holes};
pub use kept_segments::keep_segments;
pub use known_corruption::Corruption;
pub use leader_epochs::{EpochStart, LeaderEpochs};
pub use lost_batches::{FoundBatches, UNCOMMITTED_PREFIX, lost_batches_in};
pub use lost_ranges::{LostRange, LostRanges, StoredRange};
pub use missing::BATCH_OFFSETS_MAX;
pub use open_transactions::OpenTransactions;
pub use partition_log::Log;
pub use partition_metadata::{
    DirOwner, TopicId, UnfinishedDir, owner_of_dir, topic_id_from_file, topic_id_from_text,
};
pub use producer_snapshot::{PRODUCERS_MAX, ProducerEntries, ProducerEntry};
pub use read::{READ_BYTES_MAX, ReadBatches, ReadRequest};
pub use read_cache::ReadCache;
pub use relocation::{FUTURE_DIR_SUFFIX, Relocation};
pub use removal::{Proof, Proven, RenameReason, rename_dirs};
pub use repair::{Repair, RepairChunk};
pub use resume::ResumePoint;
pub use retention::Retained;
pub use scrub::{SCRUB_STEP_BYTES, ScrubStep, SegmentScrub};
pub use state::{ActiveState, LogState};
pub use store::{LogStore, LogStoreOptions};
pub use surplus::{keep_batches, keep_unconfirmed_batches};
pub use sync_together::{Leave, SYNCFS_LOGS_MIN};
pub use tiering::Backlog;
pub use time_index::TimestampOffset;
pub use timestamps::{TimestampHit, first_record};
pub use txn_index::AbortedTransaction;
pub use txn_index_check::TxnIndexCheck;
