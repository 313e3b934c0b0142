//! The copies of a shard's WAL stream: which drives hold them, and replacing those that fail.
//!
//! Lives on: every shard. The stream keeps its usual path, below `NodeConfig::data_dir`, where a
//! mirror is mounted. A start recovers the copy that reaches furthest (`copy_choice.rs`), makes the
//! other valid copies equal to it, and mounts them all before its first write. Each of them stays
//! valid throughout, so any drive may fail at any step.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use config::NodeConfig;
use context::drives::Drive;
use context::{DataDirError, NodeContext, data_dir, stream_dir};
use local_store::wal::Wal;
use replica::RecoveredStream;
use runtime::Mutant;
use runtime::fs::{self, EqualizeError, Mirror, MountedMirror};
use runtime::task::{self, Class};
use runtime::time::{Instant, next_round};

use super::copy_choice::{CopyChoice, Superseded, check_superseded};
use super::inspection::is_shortage;
use super::survey::StreamCopies;
use crate::node::boot::BootError;
use crate::node::shard::DECODE_COLD_LOG;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The pause after a copy could not be made.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// Each start has this many bits for the generations of its run.
const GENERATION_BITS: u32 = 32;

/// The WAL streams that a start has found.
pub struct Streams {
    /// Their numbers.
    pub numbers: Vec<u16>,
    /// `None` on a node with one directory.
    copies: Option<BTreeMap<u16, StreamCopies>>,
    /// Higher than that of any copy from an earlier start, even on a drive that is away.
    generation: u64,
    /// The start continues without a drive, which may hold a current copy of any stream.
    lacks_a_drive: bool,
}

impl Streams {
    pub(super) fn single(numbers: Vec<u16>) -> Streams {
        Streams { numbers, copies: None, generation: 0, lacks_a_drive: false }
    }

    pub(super) fn mirrored(
        copies: BTreeMap<u16, StreamCopies>,
        sequence: u64,
        lacks_a_drive: bool,
    ) -> Streams {
        let numbers = copies.keys().copied().collect();
        Streams {
            numbers,
            copies: Some(copies),
            generation: sequence << GENERATION_BITS,
            lacks_a_drive,
        }
    }

    /// Recovers a stream. With several drives it stays mounted as long as the result is kept.
    pub(in crate::node) async fn read(
        &self,
        node: &NodeContext,
        stream: u16,
    ) -> Result<(RecoveredStream, Option<MountedMirror>), BootError> {
        let (config, dir) = (&node.config, &node.config.data_dir);
        let Some(all) = &self.copies else {
            return Ok((replica::read_stream(dir, stream, config, DECODE_COLD_LOG).await?, None));
        };
        let found = match all.get(&stream) {
            Some(found) => found.clone(),
            None => self.create(node, stream).await?,
        };
        let (equal, mut recovered) = recover(config, stream, &found.drives).await?;
        let path = stream_dir(dir, stream);
        let mounted = async {
            let mirror = Mirror::mount(&path, &equal, found.generation).await?;
            // The failed creation of a copy may have left its marker.
            let is_new = !all.contains_key(&stream);
            // Not at every start: a crash between the markers of two copies supersedes one of them.
            if is_new || self.lacks_a_drive || equal.len() < found.drives.len() {
                mirror.supersede_others(self.generation).await?;
            }
            Ok(mirror)
        };
        let failed = |source| DataDirError::Io { action: "open", path: equal[0].clone(), source };
        let mirror = mounted.await.map_err(failed)?;
        recovered.reader.continue_at(&path);
        Ok((recovered, Some(mirror)))
    }

    /// Creates the empty copies of a new stream.
    async fn create(&self, node: &NodeContext, stream: u16) -> Result<StreamCopies, DataDirError> {
        let (mut drives, mut failure) = (Vec::new(), None);
        for drive in ranked(node, stream, &[]) {
            if drives.len() == node.config.drives.wal_copies {
                break;
            }
            let path = stream_dir(&drive.path, stream);
            match fs::mark_as_copy(&path, self.generation).await {
                Ok(()) => drives.push(drive.path.clone()),
                Err(source) => failure = Some(DataDirError::Io { action: "create", path, source }),
            }
        }
        match failure {
            Some(error) if drives.is_empty() => Err(error),
            _ => Ok(StreamCopies { generation: self.generation, drives }),
        }
    }
}

/// Recovers the best of the copies on `drives`. Returns the directories that now hold that state.
async fn recover(
    config: &NodeConfig,
    stream: u16,
    drives: &[PathBuf],
) -> Result<(Vec<PathBuf>, RecoveredStream), BootError> {
    let (mut choice, mut first_recovered) = (CopyChoice::among(stream, drives).await?, None);
    loop {
        let (drive, recovered) = match choice.read(config).await {
            Ok(read) => read,
            Err(error) => {
                // No copy can be read completely, but this one had all that a recovery needs.
                let Some(drive) = first_recovered else { return Err(error) };
                let (drive, recovered) =
                    CopyChoice::among(stream, &[drive]).await?.read(config).await?;
                return Ok((vec![stream_dir(&drive, stream)], recovered));
            }
        };
        match equalize_peers(stream, &drive, &choice.peers_of(&drive)).await {
            Ok(equal) => return Ok((equal, recovered)),
            Err(source) => {
                let path = stream_dir(&drive, stream);
                choice.reject(&drive, DataDirError::Io { action: "read", path, source }.into());
                first_recovered.get_or_insert(drive);
            }
        }
    }
}

/// Returns the directories that are equal to the copy on `drive`, or the error of reading that copy.
async fn equalize_peers(stream: u16, drive: &Path, peers: &[PathBuf]) -> io::Result<Vec<PathBuf>> {
    let mut equal = vec![stream_dir(drive, stream)];
    for peer in peers.iter().filter(|_| !Mutant::StartMountsOneWalCopy.is_on()) {
        let dir = stream_dir(peer, stream);
        match fs::equalize(&equal[0], &dir).await {
            Ok(()) => equal.push(dir),
            Err(EqualizeError::Source(error)) => return Err(error),
            Err(EqualizeError::Target(error)) => {
                tracing::warn!(dir = %dir.display(), %error, "dropping a failed copy of the WAL");
            }
        }
    }
    Ok(equal)
}

/// The online drives, the best for `stream` first. Drives that hold a `current` copy keep it unless
/// they are cordoned; the others take turns, whatever their order in `log.dirs`.
fn ranked(node: &NodeContext, stream: u16, current: &[PathBuf]) -> Vec<Arc<Drive>> {
    let mut drives = node.drives.online();
    drives.sort_by_key(|drive| drive.id);
    let turn = usize::from(stream) * node.config.drives.wal_copies % drives.len().max(1);
    drives.rotate_left(turn);
    let has_copy = |drive: &Drive| current.contains(&stream_dir(&drive.path, stream));
    drives.retain(|drive| has_copy(drive) || !drive.is_full());
    drives.sort_by_key(|drive| (drive.is_cordoned(), !has_copy(drive)));
    drives
}

/// Keeps `millrace.wal.copies` copies of one shard's stream.
pub(in crate::node) struct WalCopies {
    node: Arc<NodeContext>,
    stream: u16,
    mirror: Rc<Mirror>,
    wal: Weak<Wal>,
}

impl WalCopies {
    /// Completes the copies of a stream that was just started, and keeps them complete.
    pub async fn start(node: &Arc<NodeContext>, stream: u16, mirror: &Rc<Mirror>, wal: &Rc<Wal>) {
        let (mirror, wal) = (mirror.clone(), Rc::downgrade(wal));
        let copies = WalCopies { node: node.clone(), stream, mirror, wal };
        // A start redistributes the streams, so that an added drive gets its share.
        let wanted = copies.wanted(&[]);
        if copies.add_missing(&wanted).await {
            copies.remove_surplus(&wanted).await;
        }
        task::spawn(Class::Latency, copies.run_loop()).detach();
    }

    /// Stops using the copy on a failed drive. Stops the node if it was the last.
    pub async fn detach(node: &NodeContext, stream: u16, drive: &Path) {
        let Some(mirror) = fs::mirror_at(&stream_dir(&node.config.data_dir, stream)) else {
            return;
        };
        if let Err(error) = mirror.detach(&stream_dir(drive, stream)).await {
            node.fail(format!(
                "the WAL of shard {stream} is lost with {}: {error}",
                drive.display()
            ));
            runtime::shards::fail_stop("the WAL failed");
        }
    }

    /// Fails unless the copy on a drive that has come back is an earlier state of this stream.
    pub(super) async fn check_returned(
        node: &NodeContext,
        stream: u16,
        drive: &Path,
    ) -> Result<Superseded, DataDirError> {
        let mirror = fs::mirror_at(&stream_dir(&node.config.data_dir, stream));
        let copies = mirror.map(|mirror| mirror.copies()).unwrap_or_default();
        let holders = copies.iter().filter_map(|dir| node.drives.holding(dir));
        let current: Vec<PathBuf> = holders.map(|it| it.path.clone()).collect();
        check_superseded(stream, &current, drive).await
    }

    fn wanted(&self, current: &[PathBuf]) -> Vec<Arc<Drive>> {
        let mut drives = ranked(&self.node, self.stream, current);
        drives.truncate(self.node.config.drives.wal_copies);
        drives
    }

    async fn run_loop(self) {
        let (mut settled, mut not_before) = (None, Instant::now());
        loop {
            next_round(POLL_INTERVAL).await;
            let current = self.mirror.copies();
            // The monitor misses a copy that was still being made when its drive failed.
            for drive in self.node.drives.listed().iter().filter(|drive| !drive.is_online()) {
                WalCopies::detach(&self.node, self.stream, &drive.path).await;
            }
            let possible = self.node.config.drives.wal_copies.min(self.node.drives.listed().len());
            let metrics = &self.node.metrics.shards[usize::from(self.stream)];
            metrics.wal_copies_missing.set(possible.saturating_sub(current.len()) as u64);
            let wanted = self.wanted(&current);
            let state = Some((current, wanted.iter().map(|drive| drive.id).collect::<Vec<_>>()));
            if state == settled || Instant::now() < not_before {
                continue;
            }
            // The page cache of a dropped copy may hold bytes that its drive does not.
            self.remove_unused().await;
            if self.add_missing(&wanted).await {
                self.remove_surplus(&wanted).await;
                settled = state.filter(|(current, _)| *current == self.mirror.copies());
            } else {
                self.remove_unused().await;
                not_before = Instant::now() + RETRY_AFTER;
            }
        }
    }

    /// Returns whether all wanted drives have a copy.
    async fn add_missing(&self, wanted: &[Arc<Drive>]) -> bool {
        let mut is_complete = !wanted.is_empty();
        let is_unused =
            |name: &str, pos| self.wal.upgrade().is_some_and(|it| it.is_block_unused(name, pos));
        for drive in wanted {
            let dir = stream_dir(&drive.path, self.stream);
            if self.mirror.copies().contains(&dir) {
                continue;
            }
            // The copy must not recreate a drive that has just been removed.
            let attached = match data_dir::is_used(&drive.path).await {
                Ok(true) if drive.is_online() => self.mirror.attach(&dir, &is_unused).await,
                _ => Err(io::ErrorKind::NotFound.into()),
            };
            match attached {
                Ok(()) => tracing::info!(dir = %dir.display(), "the WAL has a copy here"),
                Err(error) => {
                    tracing::warn!(dir = %dir.display(), %error, "failed to copy the WAL; will retry");
                    is_complete = false;
                }
            }
        }
        is_complete
    }

    async fn remove_surplus(&self, wanted: &[Arc<Drive>]) {
        let wanted: Vec<_> = wanted.iter().map(|it| stream_dir(&it.path, self.stream)).collect();
        for dir in self.mirror.copies().iter().filter(|dir| !wanted.contains(dir)) {
            if wanted.iter().all(|dir| self.mirror.copies().contains(dir)) {
                // Without a copy left, the next write stops the node.
                let _ = self.mirror.detach(dir).await;
            }
        }
        self.remove_unused().await;
    }

    /// Deletes the directories of this stream that the mirror does not use, once they are superseded.
    async fn remove_unused(&self) {
        for drive in self.node.drives.online() {
            let dir = stream_dir(&drive.path, self.stream);
            if !self.mirror.copies().contains(&dir)
                && self.mirror.detach(&dir).await.is_ok()
                && fs::remove_copy(&dir).await.is_err_and(|error| !is_shortage(&error))
            {
                drive.suspect();
            }
        }
    }
}
