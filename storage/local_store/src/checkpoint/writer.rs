//! Writes a checkpoint by appending what has changed to its journal.
//!
//! Every crash point is safe because of this order: append to the journal -> sync it -> replace the
//! checkpoint file, which names the new length -> remove the journals that it no longer names.
//!
//! Invariant: `journal.bytes <= 2 * live_bytes + SLACK_BYTES` before an append. Beyond that the
//! journal is rewritten under the next generation, which the appends that caused it have paid for.
//!
//! After an error or a cancellation the writer must be dropped: only [`CheckpointWriter::open`] can
//! tell which checkpoint file is in place.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::path::{Path, PathBuf};

use runtime::Mutant;
use runtime::fs::{self, File, OpenOptions};
use runtime::task::yield_if_slice_used;

use super::journal::{
    JournalRecord, JournalRef, generation_of, journal_path, put_history_record, put_log_record,
    put_removed_record, read_journal,
};
use super::stream_checkpoint::{directory_of, read_file, store_file};
use super::{Checkpoint, CheckpointError, LogCheckpoint};

/// Obsolete bytes that never cause a rewrite. The simulator's small journals must be rewritten too.
const SLACK_BYTES: u64 = if cfg!(simulation) { 2 << 10 } else { 256 << 10 };
/// The most history entries in a journal; a start applies them one by one.
const HISTORY_ENTRIES_MAX: usize = 10_000;
/// The size of one write, and of one piece of a history entry.
const WRITE_BYTES: usize = 128 << 10;
/// Space in the spare file for the name and the start offset of one log.
const LOG_START_BYTES_MAX: usize = 48;

/// The newest record of a log in the journal.
struct Stored {
    digest: u64,
    bytes: u32,
    /// The last checkpoint that was given this log.
    round: u32,
}

/// The writer of one stream's checkpoints. It keeps a digest of each log's state, not the state.
#[derive(Default)]
pub struct CheckpointWriter {
    path: PathBuf,
    /// Includes the records of the current checkpoint that are written, but not `buffer`.
    journal: JournalRef,
    logs: BTreeMap<Box<str>, Stored>,
    /// The bytes of `logs` and of the first history entry.
    live_bytes: u64,
    /// The index of the last history entry, and the number of entries.
    history: Option<(u64, usize)>,
    round: u32,
    is_rewriting: bool,
    /// Journals that are removed once a rewrite is durable.
    obsolete: Vec<u64>,
    buffer: Vec<u8>,
    file: Option<File>,
}

fn digest(record: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(record);
    hasher.finish()
}

impl CheckpointWriter {
    /// Continues the journal of the checkpoint at `path`. If it has none, or a corrupt one, the
    /// writer starts with a rewrite.
    pub async fn open(path: &Path) -> Result<CheckpointWriter, CheckpointError> {
        let dir = directory_of(path);
        let listed = fs::read_dir(dir).await.map_err(CheckpointError::io("list", dir))?;
        let found: Vec<u64> =
            listed.iter().filter_map(|it| generation_of(path, &it.name)).collect();
        let empty = || CheckpointWriter { path: path.to_owned(), ..CheckpointWriter::default() };
        let mut writer = empty();
        let is_intact = match writer.read_stored().await {
            Err(error @ CheckpointError::Corrupt { .. }) => {
                tracing::warn!(%error, "the last checkpoint is corrupt; writing a complete one");
                writer = empty();
                false
            }
            read => read.map(|()| true)?,
        };
        let current = writer.journal.generation;
        writer.obsolete = found.into_iter().filter(|it| *it != current).collect();
        if is_intact && !writer.obsolete.is_empty() {
            // Until the checkpoint file is durable, a power loss may restore its predecessor.
            fs::sync_dir(dir).await.map_err(CheckpointError::io("sync", dir))?;
            writer.remove_obsolete().await;
        }
        if current == 0 {
            writer.begin_rewrite();
        }
        Ok(writer)
    }

    async fn read_stored(&mut self) -> Result<(), CheckpointError> {
        let path = self.path.clone();
        let Some((_, Some(journal))) = read_file(&path).await? else { return Ok(()) };
        let visit = |record, bytes: &[u8]| match record {
            JournalRecord::Log(name, _) => _ = self.note_log(&name, digest(bytes), bytes.len()),
            JournalRecord::Removed(name) => _ = self.note_removed(&name),
            JournalRecord::History(index, piece) => self.note_history(index, piece.len()),
        };
        read_journal(&path, &journal, visit).await?;
        self.journal = JournalRef { log_starts: BTreeMap::new(), ..journal };
        self.round = 1;
        Ok(())
    }

    /// Whether the journal has grown enough to call for [`CheckpointWriter::begin_rewrite`].
    pub fn is_rewrite_due(&self) -> bool {
        self.journal.bytes > 2 * self.live_bytes + SLACK_BYTES
            || self.history.is_some_and(|(_, entries)| entries > HISTORY_ENTRIES_MAX)
    }

    /// Makes the current checkpoint start a new journal. It must then be given every log and the
    /// whole history, followed by [`CheckpointWriter::remove_others`].
    pub fn begin_rewrite(&mut self) {
        if std::mem::replace(&mut self.is_rewriting, true) {
            return;
        }
        self.obsolete.extend(Some(self.journal.generation).filter(|it| *it > 0));
        let generation = self.obsolete.iter().max().map_or(1, |last| last + 1);
        self.journal = JournalRef { generation, ..JournalRef::default() };
        (self.history, self.live_bytes) = (None, 0);
    }

    /// Whether the current checkpoint starts a new journal.
    pub fn is_rewriting(&self) -> bool {
        self.is_rewriting
    }

    /// The index of the last history entry.
    pub fn history_index(&self) -> Option<u64> {
        self.history.map(|(index, _)| index)
    }

    /// Whether the current checkpoint was given this log.
    pub fn was_given(&self, name: &str) -> bool {
        self.logs.get(name).is_some_and(|stored| stored.round == self.round)
    }

    /// Sets the state of a log, at most once per checkpoint. An unchanged state writes nothing.
    pub async fn put(&mut self, name: &str, log: &LogCheckpoint) -> Result<(), CheckpointError> {
        let start = self.buffer.len();
        put_log_record(&mut self.buffer, name, log);
        let record = &self.buffer[start..];
        let (digest, bytes) = (digest(record), record.len());
        if !self.note_log(name, digest, bytes) {
            self.buffer.truncate(start);
        }
        self.write_if_full().await
    }

    /// Removes a log, if the checkpoint has it.
    pub async fn remove(&mut self, name: &str) -> Result<(), CheckpointError> {
        if self.note_removed(name) {
            put_removed_record(&mut self.buffer, name);
        }
        self.write_if_full().await
    }

    /// Removes the logs that the current checkpoint was not given.
    pub async fn remove_others(&mut self) -> Result<(), CheckpointError> {
        let mut others = Vec::new();
        for (name, stored) in &self.logs {
            if stored.round != self.round {
                others.push(name.clone());
            }
            yield_if_slice_used().await;
        }
        for name in others {
            self.remove(&name).await?;
            yield_if_slice_used().await;
        }
        Ok(())
    }

    /// Appends an entry to the history. Indexes must ascend.
    pub async fn push_history(&mut self, index: u64, entry: &[u8]) -> Result<(), CheckpointError> {
        let last = self.history_index();
        assert!(last < Some(index), "history entry {index} does not follow {last:?}");
        for piece in entry.chunks(WRITE_BYTES) {
            put_history_record(&mut self.buffer, index, piece);
            self.note_history(index, piece.len());
            self.write_if_full().await?;
        }
        Ok(())
    }

    /// Completes the current checkpoint with the replay position and the owners of `head`. It is
    /// durable on return.
    pub async fn commit(&mut self, head: &Checkpoint) -> Result<(), CheckpointError> {
        if self.is_rewriting || !self.buffer.is_empty() {
            self.write().await?;
        }
        let path = journal_path(&self.path, self.journal.generation);
        if let Some(file) = self.file.take()
            && !Mutant::JournalNotSynced.is_on()
        {
            file.sync_data().await.map_err(CheckpointError::io("sync", &path))?;
        }
        if self.is_rewriting {
            let dir = directory_of(&self.path);
            fs::sync_dir(dir).await.map_err(CheckpointError::io("sync", dir))?;
        }
        let bytes = head.encode(Some(&self.journal));
        store_file(&self.path, &bytes, self.logs.len() * LOG_START_BYTES_MAX).await?;
        if std::mem::take(&mut self.is_rewriting) {
            self.remove_obsolete().await;
        }
        self.round = self.round.wrapping_add(1);
        Ok(())
    }

    /// Returns whether the journal needs the record.
    fn note_log(&mut self, name: &str, digest: u64, bytes: usize) -> bool {
        let stored = Stored { digest, bytes: bytes as u32, round: self.round };
        self.live_bytes += u64::from(stored.bytes);
        let Some(known) = self.logs.get_mut(name) else {
            self.logs.insert(name.into(), stored);
            return true;
        };
        let before = std::mem::replace(known, stored);
        if !self.is_rewriting {
            self.live_bytes -= u64::from(before.bytes);
        }
        self.is_rewriting || before.digest != digest
    }

    /// Returns whether the journal needs the record.
    fn note_removed(&mut self, name: &str) -> bool {
        let Some(before) = self.logs.remove(name).filter(|_| !self.is_rewriting) else {
            return false;
        };
        self.live_bytes -= u64::from(before.bytes);
        true
    }

    fn note_history(&mut self, index: u64, bytes: usize) {
        let entries = self.history.map_or(1, |(last, entries)| entries + usize::from(last < index));
        self.history = Some((index, entries));
        if entries == 1 {
            self.live_bytes += bytes as u64;
        }
    }

    async fn write_if_full(&mut self) -> Result<(), CheckpointError> {
        if self.buffer.len() >= WRITE_BYTES { self.write().await } else { Ok(()) }
    }

    async fn write(&mut self) -> Result<(), CheckpointError> {
        let path = journal_path(&self.path, self.journal.generation);
        let io = |operation| CheckpointError::io(operation, &path);
        let file = match self.file.take() {
            Some(file) => file,
            None => {
                let existing = OpenOptions { write: true, ..OpenOptions::READ };
                let options = if self.is_rewriting { OpenOptions::REPLACE } else { existing };
                let file = File::open(&path, &options).await.map_err(io("open"))?;
                if file.len().await.map_err(io("stat"))? < self.journal.bytes {
                    let reason = "unexpected end of file";
                    return Err(CheckpointError::Corrupt { file: path.clone(), reason });
                }
                file
            }
        };
        let (bytes, position) = (std::mem::take(&mut self.buffer), self.journal.bytes);
        self.journal.checksum = crc32c::crc32c_append(self.journal.checksum, &bytes);
        self.journal.bytes += bytes.len() as u64;
        file.write_all_at(position, bytes.into()).await.map_err(io("write"))?;
        self.file = Some(file);
        Ok(())
    }

    async fn remove_obsolete(&mut self) {
        for generation in std::mem::take(&mut self.obsolete) {
            let path = journal_path(&self.path, generation);
            if let Err(error) = fs::remove_file(&path).await {
                tracing::warn!(file = %path.display(), %error, "failed to remove an old journal");
            }
        }
    }
}
