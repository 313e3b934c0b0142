//! The content of a checkpoint, and its file, which is read at startup and replaced atomically.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use runtime::fs::{self, File, OpenOptions};

use super::error::CheckpointError;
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
        }
    }
}

impl Checkpoint {
    /// Reads the checkpoint at `path`; `None` if there is none.
    pub async fn load(path: &Path) -> Result<Option<Checkpoint>, CheckpointError> {
        let io = |operation| CheckpointError::io(operation, path);
        if !fs::exists(path).await.map_err(io("stat"))? {
            return Ok(None);
        }
        let bytes = fs::read(path).await.map_err(io("read"))?;
        let decoded = Checkpoint::decode(&bytes);
        decoded
            .map(Some)
            .map_err(|reason| CheckpointError::Corrupt { file: path.to_path_buf(), reason })
    }

    /// Replaces the checkpoint at `path`, durably on return. A crash in the middle leaves the old
    /// one. Also keeps a spare file of the same size next to it, if the disk has space.
    pub async fn store(&self, path: &Path) -> Result<(), CheckpointError> {
        let bytes = self.encode();
        fs::write_atomic(path, &bytes).await.map_err(CheckpointError::io("write", path))?;
        keep_spare(&spare_of(path), bytes.len() as u64).await;
        Ok(())
    }

    /// Like [`Checkpoint::store`], for a full disk: a checkpoint no larger than the previous one
    /// reuses the blocks of the spare file.
    pub async fn store_without_space(&self, path: &Path) -> Result<(), CheckpointError> {
        let spare = spare_of(path);
        let replaced = async {
            let bytes = self.encode();
            let options = OpenOptions { write: true, ..OpenOptions::default() };
            let file = File::open(&spare, &options).await?;
            let len = bytes.len() as u64;
            file.write_all_at(0, bytes.into()).await?;
            file.set_len(len).await?;
            file.sync_data().await?;
            file.close().await?;
            fs::rename(&spare, path).await?;
            fs::sync_dir(path.parent().unwrap_or(Path::new("."))).await?;
            Ok(len)
        };
        let len = replaced.await.map_err(CheckpointError::io("write", &spare))?;
        // The blocks of the old checkpoint are now free for the next spare file.
        keep_spare(&spare, len).await;
        Ok(())
    }
}
