//! The copies of a shard's WAL stream: which drives hold them, and replacing those that fail.
//!
//! Lives on: every shard. The stream keeps its usual path, below `NodeConfig::data_dir`, where a
//! mirror is mounted. A start recovers the copy that reaches furthest (`copy_choice.rs`), and
//! then makes the others equal to it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use context::drives::Drive;
use context::{DataDirError, NodeContext, data_dir, stream_dir};
use replica::{RecoveredStream, recovery};
use runtime::fs::{self, Mirror, MountedMirror};
use runtime::task::{self, Class};
use runtime::time::{Instant, sleep};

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
}

impl Streams {
    pub(super) fn single(numbers: Vec<u16>) -> Streams {
        Streams { numbers, copies: None, generation: 0 }
    }

    pub(super) fn mirrored(copies: BTreeMap<u16, StreamCopies>, sequence: u64) -> Streams {
        let numbers = copies.keys().copied().collect();
        Streams { numbers, copies: Some(copies), generation: sequence << GENERATION_BITS }
    }

    /// Recovers a stream. With several drives it stays mounted as long as the result is kept.
    pub(in crate::node) async fn read(
        &self,
        node: &NodeContext,
        stream: u16,
    ) -> Result<(RecoveredStream, Option<MountedMirror>), BootError> {
        let (config, dir) = (&node.config, &node.config.data_dir);
        let Some(all) = &self.copies else {
            return Ok((recovery::read_stream(dir, stream, config, DECODE_COLD_LOG).await?, None));
        };
        let copies = all.get(&stream).cloned().unwrap_or_else(|| {
            let drives = ranked(node, stream, &[]).into_iter().map(|it| it.path.clone()).collect();
            StreamCopies { generation: 0, drives }
        });
        let (mut choice, path) =
            (CopyChoice::among(stream, &copies.drives).await?, stream_dir(dir, stream));
        loop {
            let (drive, mut recovered) = choice.read(config).await?;
            let mounted = async {
                let source = stream_dir(&drive, stream);
                let mirror = Mirror::mount(&path, &source, copies.generation).await?;
                mirror.supersede_others(self.generation).await.map(|()| mirror)
            };
            match mounted.await {
                Ok(mirror) => {
                    recovered.reader.continue_at(&path);
                    return Ok((recovered, Some(mirror)));
                }
                Err(source) => {
                    let error = DataDirError::Io { action: "open", path: drive.clone(), source };
                    choice.reject(&drive, error.into());
                }
            }
        }
    }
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
}

impl WalCopies {
    /// Completes the copies of a stream that was just started, and keeps them complete.
    pub async fn start(node: &Arc<NodeContext>, stream: u16, mirror: &Rc<Mirror>) {
        let copies = WalCopies { node: node.clone(), stream, mirror: mirror.clone() };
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
            sleep(POLL_INTERVAL).await;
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
        for drive in wanted {
            let dir = stream_dir(&drive.path, self.stream);
            if self.mirror.copies().contains(&dir) {
                continue;
            }
            // The copy must not recreate a drive that has just been removed.
            let attached = match data_dir::is_used(&drive.path).await {
                Ok(true) if drive.is_online() => self.mirror.attach(&dir).await,
                _ => Err(std::io::ErrorKind::NotFound.into()),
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
