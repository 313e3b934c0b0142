//! Recovers one WAL stream and its checkpoint. Nothing is changed on disk.
//!
//! Runs on the shard with the stream's number. A stream left over from a larger shard count is read
//! by the shard whose number is the stream's modulo the shard count.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use config::{NodeConfig, WalBackend};
use context::data_dir;
use futures_util::future::LocalBoxFuture;
use local_store::checkpoint::{Checkpoint, CheckpointError, LogCheckpoint};
use local_store::wal::{WalError, WalOptions, WalReader};
use metadata::METADATA_GROUP;
use partition::DecodeColdLog;
use raft_group::{GroupCheckpoint, RaftOptions, RecoveredGroup, RecoveryError, StreamReplay};
use runtime::fs::WriteBackend;

use crate::format::checkpoint::OwnerState;
use crate::format::partition_extra::PartitionExtra;
use crate::format::stored_metadata::StoredMetadata;

/// The contents of one stream.
pub struct RecoveredStream {
    /// Raft groups, with the entries to replay.
    pub groups: Vec<RecoveredGroup>,
    /// Segments, by [name](crate::startup::recovered_logs::newest_logs).
    pub logs: BTreeMap<String, LogCheckpoint>,
    /// The metadata image, in the stream of the metadata shard.
    pub metadata: Option<StoredMetadata>,
    /// The reader at the end of the stream, from which writing continues.
    pub reader: WalReader,
}

/// Why a stream cannot be recovered.
#[derive(Debug, thiserror::Error)]
pub enum StreamError {
    /// The WAL cannot be read.
    #[error("{0}{remedy}", remedy = remedy(.0))]
    Wal(#[from] WalError),
    /// The Raft frames in the WAL are invalid.
    #[error(transparent)]
    Raft(#[from] RecoveryError),
    /// The checkpoint cannot be read.
    #[error("{0}{remedy}", remedy = checkpoint_remedy(.0))]
    Checkpoint(#[from] CheckpointError),
    /// There is no checkpoint, and the WAL cannot be replayed from its beginning.
    #[error("checkpoint {file} does not exist, and the WAL alone is incomplete ({cause}){remedy}", remedy = data_dir::LOST_WAL_REMEDY)]
    MissingCheckpoint {
        /// Where the checkpoint was expected.
        file: PathBuf,
        /// The WAL file that replay from the beginning needs.
        cause: Box<WalError>,
    },
    /// The state in the checkpoint cannot be decoded.
    #[error("the checkpoint of WAL stream {stream} has an incompatible version: {reason}")]
    Version {
        /// The stream's number.
        stream: u16,
        /// The decoding error.
        reason: String,
    },
}

fn remedy(error: &WalError) -> &'static str {
    match error {
        WalError::Corrupt { .. }
        | WalError::Truncated { .. }
        | WalError::MissingFile { .. }
        | WalError::BadIdentity { .. } => data_dir::LOST_WAL_REMEDY,
        WalError::Failed { .. } | WalError::Io { .. } => "",
    }
}

fn checkpoint_remedy(error: &CheckpointError) -> &'static str {
    match error {
        CheckpointError::Corrupt { .. } => data_dir::LOST_WAL_REMEDY,
        CheckpointError::Io { .. } => "",
    }
}

const WAL_BLOCK: u64 = local_store::wal::FRAME_ALIGNMENT as u64;
/// Most bytes that a frame needs besides its payload: the header and the padding to whole blocks.
const FRAME_OVERHEAD_MAX: usize = 2 * local_store::wal::FRAME_ALIGNMENT;

/// WAL settings of this node.
pub fn wal_options(config: &NodeConfig) -> WalOptions {
    let backend = match config.wal_backend {
        WalBackend::IoUring => WriteBackend::IoUring,
        WalBackend::CommitThread => WriteBackend::CommitThread,
    };
    // The configuration accepts any size from 1 MiB up. The WAL needs whole blocks, and a first
    // file that is no larger than the later ones.
    let file_bytes = config.wal_file_bytes & !(WAL_BLOCK - 1);
    let defaults = WalOptions::default();
    let first_file_bytes = defaults.first_file_bytes.min(file_bytes);
    WalOptions { file_bytes, first_file_bytes, backend, ..defaults }
}

/// Caps `options` so that every entry fits in a WAL file, and the log kept in memory for other
/// members is no larger than the tail cache.
pub(crate) fn within_wal_files(options: RaftOptions, config: &NodeConfig) -> RaftOptions {
    let file = usize::try_from(wal_options(config).file_bytes).unwrap_or(usize::MAX);
    let entry_bytes_max = options.entry_bytes_max.min(file.saturating_sub(FRAME_OVERHEAD_MAX));
    let window_bytes_max = options.window_bytes_max.min(entry_bytes_max);
    // Entries kept for lagging members get the same memory bound as batches kept for consumers.
    let peer_log_bytes_max = options.peer_log_bytes_max.min(config.tail_cache_bytes);
    RaftOptions { entry_bytes_max, window_bytes_max, peer_log_bytes_max, ..options }
}

/// Reads stream `stream` below `dir`.
///
/// # Errors
/// [`StreamError`]; corruption names the file and the position.
pub fn read_stream<'a>(
    dir: &'a Path,
    stream: u16,
    config: &'a NodeConfig,
    decode_cold_log: DecodeColdLog,
) -> LocalBoxFuture<'a, Result<RecoveredStream, StreamError>> {
    Box::pin(async move {
        let file = data_dir::checkpoint_path(dir, stream);
        let Some(checkpoint) = Checkpoint::load(&file).await? else {
            return replay(dir, stream, config, decode_cold_log, Checkpoint::default())
                .await
                .map_err(|error| match error {
                    StreamError::Wal(cause @ WalError::MissingFile { .. }) => {
                        StreamError::MissingCheckpoint { file, cause: Box::new(cause) }
                    }
                    other => other,
                });
        };
        replay(dir, stream, config, decode_cold_log, checkpoint).await
    })
}

async fn replay(
    dir: &Path,
    stream: u16,
    config: &NodeConfig,
    decode_cold_log: DecodeColdLog,
    mut checkpoint: Checkpoint,
) -> Result<RecoveredStream, StreamError> {
    let version = |reason: String| StreamError::Version { stream, reason };
    for (name, log) in &checkpoint.logs {
        PartitionExtra::check(&log.blob, decode_cold_log)
            .map_err(|e| version(format!("partition {name}: {e}")))?;
    }
    let mut groups = Vec::new();
    let mut metadata = None;
    for (group, owner) in &checkpoint.owners {
        let state = OwnerState::decode(&owner.blob).map_err(|e| version(e.to_string()))?;
        groups.push(GroupCheckpoint::decode(&state.raft).map_err(|e| version(e.to_string()))?);
        let index = state.snapshot_index;
        if let Some(records) = state.snapshot {
            metadata = Some(StoredMetadata { parts: vec![(index, records)], index });
        } else if *group == METADATA_GROUP.0 && !checkpoint.history.is_empty() {
            let parts = std::mem::take(&mut checkpoint.history);
            metadata = Some(StoredMetadata { parts, index });
        }
    }
    let wal_dir = data_dir::stream_dir(dir, stream);
    let backend = wal_options(config).backend;
    let mut reader = WalReader::open(&wal_dir, checkpoint.replay_from, backend).await?;
    let mut replay = StreamReplay::new(stream, groups);
    while let Some(frame) = reader.next().await? {
        replay.frame(frame.tag, frame.position, frame.payload)?;
    }
    Ok(RecoveredStream { groups: replay.finish()?, logs: checkpoint.logs, metadata, reader })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_corrupt_or_missing_checkpoint_is_named_with_the_remedy() {
        crate::fixture::on_a_shard(|bench| async move {
            bench.write(0, 1).await;
            let (config, dir) =
                (&bench.shard.shard.node.config, &bench.shard.shard.node.config.data_dir);
            let error =
                async || read_stream(dir, 0, config, |_| Ok(None)).await.err().unwrap().to_string();
            let file = data_dir::checkpoint_path(dir, 0);
            runtime::fs::write_atomic(&file, &[7; 30]).await.unwrap();
            let corrupt = error().await;
            runtime::fs::remove_file(&file).await.unwrap();
            let first = data_dir::stream_dir(dir, 0).join("00000000000000000001.wal");
            runtime::fs::rename(&first, first.with_file_name("00000000000000000009.wal"))
                .await
                .unwrap();
            for message in [corrupt, error().await] {
                assert!(
                    message.starts_with(&format!("checkpoint {}", file.display())),
                    "{message}"
                );
                assert!(message.ends_with(data_dir::LOST_WAL_REMEDY), "{message}");
            }
        });
    }
}
