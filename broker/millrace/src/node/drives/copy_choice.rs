//! Compares the copies of a WAL stream before any of them is overwritten or deleted. Writes nothing.
//!
//! Generations order the copies only as long as the node alone changes them. A drive that was put
//! back from a snapshot, or a file that was truncated, keeps its generation. So a copy is given up
//! only for one that holds every write that was durable in it.

use std::cmp::Reverse;
use std::io;
use std::path::{Path, PathBuf};

use config::NodeConfig;
use context::{DataDirError, checkpoint_path, stream_dir};
use local_store::checkpoint::{Checkpoint, CheckpointAge};
use local_store::wal::WalCopy;
use replica::RecoveredStream;
use runtime::{Mutant, fs};

use crate::node::boot::BootError;
use crate::node::shard::DECODE_COLD_LOG;

#[derive(Default)]
struct Candidate {
    drive: PathBuf,
    wal: WalCopy,
    checkpoint: CheckpointAge,
    /// It holds all that the others show to have been durable, and has not failed.
    is_usable: bool,
    failure: Option<BootError>,
}

impl Candidate {
    /// All frames with a lower sequence have been durable.
    fn durable_end(&self) -> u64 {
        self.wal.durable_end().max(self.checkpoint.replay_from)
    }
}

/// The choice among the copies of a stream that have the highest generation.
pub(super) struct CopyChoice {
    stream: u16,
    /// The most promising first.
    candidates: Vec<Candidate>,
}

impl CopyChoice {
    /// Inspects the copies on `drives`. Of equal ones, the first is preferred.
    ///
    /// # Errors
    /// [`DataDirError::Forked`] if none continues all others.
    pub async fn among(stream: u16, drives: &[PathBuf]) -> Result<CopyChoice, DataDirError> {
        let mut candidates = Vec::new();
        for drive in drives {
            let mut candidate = Candidate { drive: drive.clone(), ..Candidate::default() };
            // A copy that cannot be read shows nothing, and so yields to any other.
            if drives.len() > 1 && !is_comparison_off() {
                candidate.wal = inspect(drive, stream).await.unwrap_or_default();
                let loaded = Checkpoint::load_with_age(&checkpoint_path(drive, stream)).await;
                candidate.checkpoint = loaded.ok().flatten().unwrap_or_default().1;
            }
            candidates.push(candidate);
        }
        candidates
            .sort_by_key(|it| Reverse((it.wal.written_end(), it.checkpoint, it.wal.file_bytes())));
        let uncovered = |all: &[Candidate], at: usize| {
            all.iter().find(|other| !all[at].wal.covers(&other.wal)).map(|it| it.drive.clone())
        };
        for at in 0..candidates.len() {
            candidates[at].is_usable = uncovered(&candidates, at).is_none();
        }
        if let Some(first) = candidates.first()
            && !candidates.iter().any(|it| it.is_usable)
            && let Some(other) = uncovered(&candidates, 0)
        {
            return Err(DataDirError::Forked { one: first.drive.clone(), other });
        }
        Ok(CopyChoice { stream, candidates })
    }

    /// Recovers the copy that reaches furthest, and returns it with its drive. Further copies are
    /// read only if their frame headers promise more.
    pub async fn read(
        &mut self,
        config: &NodeConfig,
    ) -> Result<(PathBuf, RecoveredStream), BootError> {
        let end = |it: &RecoveredStream| it.reader.position().sequence;
        let mut best: Option<(PathBuf, RecoveredStream)> = None;
        for at in 0..self.candidates.len() {
            let (candidate, reached) = (&self.candidates[at], best.as_ref().map(|it| end(&it.1)));
            if !candidate.is_usable || reached >= Some(candidate.wal.written_end()) {
                continue;
            }
            let drive = candidate.drive.clone();
            match replica::read_stream(&drive, self.stream, config, DECODE_COLD_LOG).await {
                Ok(read) if Some(end(&read)) > reached => best = Some((drive, read)),
                Ok(_) => {}
                Err(error) => self.reject(&drive, error.into()),
            }
        }
        let Some((drive, recovered)) = best else { return Err(self.failure()) };
        match self.candidates.iter().find(|it| it.durable_end() > end(&recovered)) {
            Some(newer) => Err(self.older_copy(&drive, newer)),
            None => {
                self.log_older_than(end(&recovered));
                Ok((drive, recovered))
            }
        }
    }

    /// The other drives whose copies have every write that was durable in the copy on `drive`.
    pub fn peers_of(&self, drive: &Path) -> Vec<PathBuf> {
        let (own, others): (Vec<_>, Vec<_>) =
            self.candidates.iter().partition(|it| it.drive == drive);
        let peers = others.into_iter().filter(|it| own.iter().all(|own| it.wal.covers(&own.wal)));
        peers.map(|it| it.drive.clone()).collect()
    }

    /// Excludes the copy on `drive` from the choice.
    pub fn reject(&mut self, drive: &Path, error: BootError) {
        let dir = stream_dir(drive, self.stream);
        tracing::warn!(dir = %dir.display(), %error, "cannot use this copy of the WAL");
        if let Some(candidate) = self.candidates.iter_mut().find(|it| it.drive == drive) {
            (candidate.is_usable, candidate.failure) = (false, Some(error));
        }
    }

    fn log_older_than(&self, end: u64) {
        for older in self.candidates.iter().filter(|it| !it.is_usable && it.failure.is_none()) {
            tracing::error!(
                dir = %stream_dir(&older.drive, self.stream).display(),
                missing_frames = end.saturating_sub(older.wal.written_end()),
                "replacing a copy of the WAL that lacks durable writes; if its drive was put back \
                 from a snapshot, the partitions on that drive have lost records too"
            );
        }
    }

    /// Why no copy is left.
    fn failure(&mut self) -> BootError {
        let newer = self.candidates.iter().position(|it| it.failure.is_some());
        let older = self.candidates.iter().find(|it| it.failure.is_none());
        if let Some((newer, older)) = newer.zip(older.filter(|it| it.wal.written_end() > 0)) {
            return self.older_copy(&older.drive, &self.candidates[newer]);
        }
        let path = stream_dir(Path::new(""), self.stream);
        let failure = newer.and_then(|at| self.candidates[at].failure.take());
        failure.unwrap_or_else(|| DataDirError::StreamMissing { path }.into())
    }

    fn older_copy(&self, usable: &Path, newer: &Candidate) -> BootError {
        let cause = newer.failure.as_ref().map_or("it is incomplete".into(), BootError::to_string);
        let [usable, newer] = [usable, &newer.drive].map(|it| stream_dir(it, self.stream));
        DataDirError::OlderCopy { usable, newer, cause }.into()
    }
}

/// Whether a superseded copy may be deleted.
pub(super) enum Superseded {
    Obsolete,
    /// It cannot be compared, for this reason.
    Unreadable(io::Error),
}

/// Compares the copy of `stream` on the drive `old` with those on the `current` drives.
///
/// # Errors
/// If it has durable writes that they lack, or if none of them can be read.
pub(super) async fn check_superseded(
    stream: u16,
    current: &[PathBuf],
    old: &Path,
) -> Result<Superseded, DataDirError> {
    let superseded = match inspect(old, stream).await {
        Ok(copy) if copy.written_end() > 0 && !is_comparison_off() => copy,
        Ok(_) => return Ok(Superseded::Obsolete),
        Err(error) => return Ok(Superseded::Unreadable(error)),
    };
    let mut failure = DataDirError::StreamMissing { path: stream_dir(old, stream) };
    for drive in current {
        let path = stream_dir(drive, stream);
        failure = match inspect(drive, stream).await {
            // A stream is created again only after its groups have moved to others.
            Ok(copy) if copy.covers(&superseded) || copy.is_of_another_stream(&superseded) => {
                return Ok(Superseded::Obsolete);
            }
            Ok(copy) if superseded.covers(&copy) => {
                let cause = "it is not marked as a current copy".to_owned();
                DataDirError::OlderCopy { usable: path, newer: stream_dir(old, stream), cause }
            }
            Ok(_) => DataDirError::Forked { one: drive.clone(), other: old.to_owned() },
            Err(source) => DataDirError::Io { action: "read", path, source },
        };
    }
    Err(failure)
}

/// The copy on `drive` itself, whatever is mounted at its path. A missing one is empty.
async fn inspect(drive: &Path, stream: u16) -> io::Result<WalCopy> {
    let dir = fs::path_of_copy(&stream_dir(drive, stream));
    match fs::exists(&dir).await? {
        true => WalCopy::inspect(&dir).await.map_err(io::Error::other),
        false => Ok(WalCopy::default()),
    }
}

/// The comparison would make up for a generation that was not raised.
pub(super) fn is_comparison_off() -> bool {
    Mutant::FirstWalCopyWins.is_on() || Mutant::StaleWalCopyStaysCurrent.is_on()
}
