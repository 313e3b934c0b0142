//! Prepares directories for use, and keeps the manifest on all drives; on shard 0.

use std::io;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;

use context::drives::{Drive, DriveState, LockError, Manifest, ManifestEntry};
use context::{DataDirError, Formation, Identity, NodeContext, data_dir, stream_dir};
use metadata::TopicId;
use runtime::fs;
use runtime::time::timeout;

use super::inspection::{is_shortage, probe_write};
use super::probe::CHECK_INTERVAL;
use crate::node::{stream_count, takeover};

/// The drives of a node that has several.
pub(in crate::node) struct DriveSet {
    pub(super) node: Arc<NodeContext>,
    pub(super) identity: Identity,
    pub(super) manifest: Manifest,
}

pub(super) fn log_failure(dir: &Path, cause: &str) {
    tracing::error!(
        dir = %dir.display(), cause,
        "log directory is offline, and so are its replicas; restore it, or put an empty directory \
         in its place to have it refilled"
    );
}

impl DriveSet {
    /// Makes `dir` ready for use and enters it in the manifest, which the caller then stores. A
    /// directory without a `known` id becomes a new drive.
    ///
    /// Copies of streams are removed unless they are current. A stale one must not outlast the old
    /// manifest of its drive, which is all that shows it to be stale when other drives are missing.
    pub(super) async fn admit(
        &mut self,
        dir: &Path,
        known: Option<TopicId>,
        is_current: impl Fn(u16) -> bool,
    ) -> Result<Arc<Drive>, String> {
        let id = known.unwrap_or_else(TopicId::random);
        let prepared = self.prepare(dir, id, known.is_none(), is_current).await;
        prepared.map_err(|error| format!("cannot prepare it: {error}"))?;
        let is_mount_point = fs::is_mount_point(dir).await.unwrap_or(false);
        let was_retired = self.manifest.entry(id).is_some_and(|entry| entry.is_retired);
        let (path, failures) = (dir.display().to_string(), self.manifest.failures(id));
        let entry = ManifestEntry { id, path, failures, is_retired: false, is_mount_point };
        match known {
            Some(_) => self.manifest.update(id, |it| *it = entry),
            None => {
                tracing::info!(dir = entry.path, %id, "added a log directory");
                self.manifest.drives.push(entry);
            }
        }
        Ok(Drive::new(id, dir.to_owned(), DriveState::Online, was_retired))
    }

    async fn prepare(
        &self,
        dir: &Path,
        directory: TopicId,
        is_new: bool,
        is_current: impl Fn(u16) -> bool,
    ) -> Result<(), Box<dyn std::error::Error>> {
        let (node, identity) = (&self.node, &self.identity);
        let cluster_id = node.cluster_id.get().unwrap_or(&identity.cluster_id).clone();
        let identity = Identity { cluster_id, node_id: identity.node_id, directory };
        let stored = data_dir::read_identity(dir, identity.node_id, Formation::Agreed).await?;
        let stored = stored.map(|(stored, _)| stored);
        if is_new && stored.as_ref().is_some_and(|it| self.manifest.entry(it.directory).is_some()) {
            return Err("another entry of log.dirs names the same directory".into());
        }
        data_dir::create_private_dir(dir).await?;
        // A drive without room for the lock file is still used.
        if let Err(error @ LockError::InUse { .. }) = node.drives.lock(dir).await {
            return Err(error.into());
        }
        probe_write(dir).await?;
        for stream in data_dir::streams(dir).await?.into_iter().filter(|it| !is_current(*it)) {
            fs::remove_copy(&stream_dir(dir, stream)).await?;
        }
        if node.config.quorum.is_clustered() {
            data_dir::mark_clustered(dir).await?;
        }
        if is_new {
            // The path of a new directory is not durable yet.
            for above in dir.ancestors().filter(|above| !above.as_os_str().is_empty()) {
                let _ = fs::sync_dir(above).await;
            }
        }
        if stored.as_ref() != Some(&identity) {
            data_dir::write_identity(dir, &identity).await?;
        }
        Ok(takeover::begin(dir).await?)
    }

    /// Makes a release without manifests miss a WAL here, and not take the drive for a new node.
    pub(super) async fn bar_earlier_releases(dir: &Path) {
        if let Err(error) = stream_count::store(dir, usize::from(u16::MAX)).await {
            tracing::debug!(%error, "failed to write the stream count");
        }
    }

    /// Writes the manifest to the online drives and to one that is `joining`.
    ///
    /// # Errors
    /// If no drive has taken it, or the joining one has not.
    pub(super) async fn store(&mut self, joining: Option<&Arc<Drive>>) -> Result<(), DataDirError> {
        self.manifest.sequence += 1;
        let (bytes, mut is_stored, mut failure) = (self.manifest.encode(), false, None);
        for drive in self.node.drives.online().iter().chain(joining) {
            let path = Manifest::path(&drive.path);
            match unless_hung(drive, fs::write_atomic(&path, &bytes)).await {
                Ok(()) => is_stored = true,
                Err(source) => {
                    // The monitor decides about a drive that hangs.
                    if !is_shortage(&source) && !is_hung(drive) {
                        drive.suspect();
                        is_stored &= joining.is_none_or(|it| !Arc::ptr_eq(it, drive));
                    }
                    failure = Some(DataDirError::Io { action: "write", path, source });
                }
            }
        }
        failure.filter(|_| !is_stored).map_or(Ok(()), Err)
    }

    /// Records that exactly these streams must exist from now on.
    pub async fn require_streams(&mut self, mut streams: Vec<u16>) -> Result<(), DataDirError> {
        streams.sort_unstable();
        streams.dedup();
        if self.manifest.streams == streams {
            return Ok(());
        }
        let before = std::mem::replace(&mut self.manifest.streams, streams);
        self.store(None).await?;
        for drive in self.node.drives.online() {
            for stream in before.iter().filter(|it| !self.manifest.streams.contains(it)) {
                // The next start removes what is left.
                let _ = fs::remove_copy(&stream_dir(&drive.path, *stream)).await;
            }
        }
        Ok(())
    }
}

fn is_hung(drive: &Drive) -> bool {
    drive.probe().is_some_and(|probe| probe.is_hung())
}

/// Gives up a write once its drive hangs, because the caller is the task that takes drives offline.
async fn unless_hung(drive: &Drive, write: impl Future<Output = io::Result<()>>) -> io::Result<()> {
    let mut write = pin!(write);
    while !is_hung(drive) {
        if let Ok(written) = timeout(CHECK_INTERVAL, write.as_mut()).await {
            return written;
        }
    }
    Err(io::ErrorKind::TimedOut.into())
}
