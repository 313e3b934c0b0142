//! The content of a checkpoint, and its file, which is read at startup and replaced atomically.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use runtime::fs::{self, File, OpenOptions};

use super::error::CheckpointError;
use super::journal::{JournalRecord, JournalRef, read_journal};
use crate::log::LogState;
use crate::wal::ReplayPoint;

/// The state that a stream is recovered from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// The first frame to replay.
    pub replay_from: ReplayPoint,
    /// By owner, as in [`FrameTag`](crate::wal::FrameTag).
    pub owners: BTreeMap<u64, OwnerCheckpoint>,
    /// By name of the log's directory, such as `orders-3`.
    pub logs: BTreeMap<String, LogCheckpoint>,
    /// Opaque entries with ascending indexes: a snapshot of some state, then its changes. Only a
    /// journal stores them.
    pub history: Vec<(u64, Vec<u8>)>,
}

/// The state that an owner of frames needs in addition to its frames.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OwnerCheckpoint {
    /// The position in the owner's order (such as term and index) up to which, inclusive, frames
    /// are no longer needed.
    pub truncated_major: u64,
    pub truncated_minor: u64,
    /// Opaque state of the owner.
    pub blob: Bytes,
}

/// The checkpointed state of one log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogCheckpoint {
    pub state: LogState,
    /// Opaque state of the log's user, such as producer state for deduplication.
    pub blob: Bytes,
}

/// Orders the checkpoints of one run of a stream: a later one is never less.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct CheckpointAge {
    /// The sequence from which the WAL is replayed.
    pub replay_from: u64,
    /// The generation and the length of the journal.
    journal: (u64, u64),
    /// Sums over all logs, for changes that the journal does not record.
    log_starts: i128,
    closed_segment_ends: i128,
}

/// Extra size of the spare file, so that it need not grow with every checkpoint.
const SPARE_MARGIN_BYTES: usize = 64 << 10;

fn spare_of(path: &Path) -> PathBuf {
    let mut spare = path.as_os_str().to_owned();
    spare.push(".spare");
    spare.into()
}

/// Reserves `bytes` in the spare file, if the disk has space.
async fn keep_spare(spare: &Path, bytes: u64) {
    if let Err(error) = grow_spare(spare, bytes).await {
        tracing::debug!(file = %spare.display(), %error, "failed to reserve checkpoint space");
    }
}

async fn grow_spare(spare: &Path, bytes: u64) -> io::Result<()> {
    let options = OpenOptions { write: true, create: true, ..OpenOptions::default() };
    let file = File::open(spare, &options).await?;
    let len = file.len().await?;
    if len >= bytes {
        return Ok(());
    }
    file.write_all_at(len, vec![0; (bytes - len) as usize].into()).await?;
    // Checkpoints grow. If the margin fits on the disk, the next ones skip this write and sync.
    let _ = file.write_all_at(bytes, vec![0; SPARE_MARGIN_BYTES].into()).await;
    file.sync_data().await
}

impl Default for Checkpoint {
    /// A stream that has never been checkpointed.
    fn default() -> Checkpoint {
        Checkpoint {
            replay_from: ReplayPoint::START,
            owners: BTreeMap::new(),
            logs: BTreeMap::new(),
            history: Vec::new(),
        }
    }
}

pub(super) fn directory_of(path: &Path) -> &Path {
    path.parent().unwrap_or(Path::new("."))
}

/// Reads the checkpoint file, but not its journal.
pub(super) async fn read_file(
    path: &Path,
) -> Result<Option<(Checkpoint, Option<JournalRef>)>, CheckpointError> {
    let io = |operation| CheckpointError::io(operation, path);
    if !fs::exists(path).await.map_err(io("stat"))? {
        return Ok(None);
    }
    let decoded = Checkpoint::decode(&fs::read(path).await.map_err(io("read"))?);
    decoded.map(Some).map_err(|reason| CheckpointError::Corrupt { file: path.to_owned(), reason })
}

/// Replaces the checkpoint file, and keeps a spare file that is `growth_bytes` larger.
pub(super) async fn store_file(
    path: &Path,
    bytes: &[u8],
    growth_bytes: usize,
) -> Result<(), CheckpointError> {
    fs::write_atomic(path, bytes).await.map_err(CheckpointError::io("write", path))?;
    keep_spare(&spare_of(path), (bytes.len() + growth_bytes) as u64).await;
    Ok(())
}

impl Checkpoint {
    /// Reads the checkpoint at `path` and its journal; `None` if there is none.
    pub async fn load(path: &Path) -> Result<Option<Checkpoint>, CheckpointError> {
        Ok(Checkpoint::load_with_age(path).await?.map(|(checkpoint, _)| checkpoint))
    }

    /// Like [`Checkpoint::load`], for comparing the copies of a stream.
    pub async fn load_with_age(
        path: &Path,
    ) -> Result<Option<(Checkpoint, CheckpointAge)>, CheckpointError> {
        let Some((mut checkpoint, journal)) = read_file(path).await? else { return Ok(None) };
        if let Some(journal) = &journal {
            read_journal(path, journal, |record, _| checkpoint.apply(record)).await?;
            checkpoint.set_log_starts(&journal.log_starts);
        }
        let sum = |field: fn(&LogState) -> i64| {
            checkpoint.logs.values().map(|log| i128::from(field(&log.state))).sum()
        };
        let age = CheckpointAge {
            replay_from: checkpoint.replay_from.position.sequence,
            journal: journal.map_or((0, 0), |journal| (journal.generation, journal.bytes)),
            log_starts: sum(|state| state.log_start_offset),
            closed_segment_ends: sum(|state| state.active.base_offset),
        };
        Ok(Some((checkpoint, age)))
    }

    fn apply(&mut self, record: JournalRecord) {
        match record {
            JournalRecord::Log(name, log) => _ = self.logs.insert(name, log),
            JournalRecord::Removed(name) => _ = self.logs.remove(&name),
            JournalRecord::History(index, piece) => match self.history.last_mut() {
                Some((last, entry)) if *last == index => entry.extend_from_slice(&piece),
                _ => self.history.push((index, piece.into())),
            },
        }
    }

    fn set_log_starts(&mut self, log_starts: &BTreeMap<String, i64>) {
        for (name, offset) in log_starts {
            if let Some(log) = self.logs.get_mut(name) {
                log.state.log_start_offset = *offset;
            }
        }
    }

    /// Replaces the checkpoint at `path` by one without a journal or a history, durably on return.
    /// A crash in the middle leaves the old one. Also keeps a spare file of the same size next to
    /// it, if the disk has space.
    pub async fn store(&self, path: &Path) -> Result<(), CheckpointError> {
        store_file(path, &self.encode(None), 0).await
    }

    /// Changes log start offsets in the checkpoint at `path`. Works on a full disk, because it
    /// reuses the blocks of the spare file. An open [`CheckpointWriter`](super::CheckpointWriter)
    /// must be given these logs with its next checkpoint.
    pub async fn amend_log_starts(
        path: &Path,
        log_starts: BTreeMap<String, i64>,
    ) -> Result<(), CheckpointError> {
        let Some((mut checkpoint, mut journal)) = read_file(path).await? else {
            return Err(CheckpointError::Corrupt {
                file: path.to_owned(),
                reason: "it is missing",
            });
        };
        match &mut journal {
            Some(journal) => journal.log_starts.extend(log_starts),
            None => checkpoint.set_log_starts(&log_starts),
        }
        let bytes = checkpoint.encode(journal.as_ref());
        let spare = spare_of(path);
        let replaced = async {
            let options = OpenOptions { write: true, ..OpenOptions::default() };
            let file = File::open(&spare, &options).await?;
            let len = bytes.len() as u64;
            // Later amendments may name more logs.
            let reserved = if journal.is_some() { file.len().await?.max(len) } else { len };
            file.write_all_at(0, bytes.into()).await?;
            file.set_len(len).await?;
            file.sync_data().await?;
            file.close().await?;
            fs::rename(&spare, path).await?;
            fs::sync_dir(directory_of(path)).await?;
            Ok((len, reserved))
        };
        let (len, reserved) = replaced.await.map_err(CheckpointError::io("write", &spare))?;
        // The blocks of the old checkpoint are now free for the next spare file.
        keep_spare(&spare, len.max(reserved.saturating_sub(SPARE_MARGIN_BYTES as u64))).await;
        Ok(())
    }
}
