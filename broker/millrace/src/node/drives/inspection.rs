//! What a directory of `log.dirs` holds, and whether it can be written.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use context::drives::Manifest;
use context::{Formation, Identity, data_dir, private_dir};
use metadata::TopicId;
use runtime::fs::{self, File, OpenOptions};

use crate::node::foreign_data::is_partition;

/// The content of a directory.
pub(super) enum Content {
    Missing,
    /// No identity and no partitions.
    Empty,
    Identified {
        identity: Identity,
        manifest: Option<Manifest>,
        /// It has partitions or WALs.
        has_data: bool,
    },
    /// With the reason.
    Unusable(String),
}

/// What a directory is to this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Candidate {
    /// One of its drives.
    Known(TopicId),
    /// It can become a new drive.
    Blank,
    /// With the reason.
    Unusable(String),
}

pub(super) async fn inspect(dir: &Path, node_id: i32) -> Content {
    let entries = match fs::read_dir(dir).await {
        Ok(entries) => entries,
        Err(error) if error.kind() == ErrorKind::NotFound => return Content::Missing,
        Err(error) => return Content::Unusable(format!("cannot list it: {error}")),
    };
    let has_partitions = entries.iter().any(|entry| entry.is_dir && is_partition(&entry.name));
    let identity = match data_dir::read_identity(dir, node_id, Formation::Agreed).await {
        Ok(Some((identity, _))) => identity,
        Ok(None) if !has_partitions => return Content::Empty,
        Ok(None) => return Content::Unusable("it has partitions but no meta.properties".into()),
        Err(error) => return Content::Unusable(error.to_string()),
    };
    let manifest = match fs::read(Manifest::path(dir)).await {
        // The manifest of another drive replaces a corrupt one.
        Ok(bytes) => Manifest::decode(&bytes).ok(),
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        Err(error) => return Content::Unusable(format!("cannot read its catalog: {error}")),
    };
    let has_streams = data_dir::streams(dir).await.is_ok_and(|streams| !streams.is_empty());
    Content::Identified { identity, manifest, has_data: has_partitions || has_streams }
}

impl Content {
    /// Compares the directory at `dir` with the node's `current` manifest.
    pub async fn classify(&self, dir: &Path, current: &Manifest) -> Candidate {
        let mut previous = current.drives.iter().filter(|it| !it.is_retired && dir == &it.path);
        match (self, previous.next()) {
            (Content::Unusable(reason), _) => Candidate::Unusable(reason.clone()),
            (Content::Missing, Some(_)) => Candidate::Unusable("it does not exist".to_owned()),
            (Content::Empty, Some(previous))
                if previous.is_mount_point && !fs::is_mount_point(dir).await.unwrap_or(false) =>
            {
                Candidate::Unusable("no drive is mounted there".to_owned())
            }
            (Content::Missing | Content::Empty, _) => Candidate::Blank,
            (Content::Identified { identity, manifest, has_data }, _) => {
                let is_older = manifest.as_ref().is_none_or(|own| current.covers(own));
                match current.entry(identity.directory) {
                    Some(entry) if is_older => Candidate::Known(entry.id),
                    None if !has_data => Candidate::Blank,
                    _ => Candidate::Unusable(format!(
                        "{} also holds a node's data, written without the other directories; \
                         move that data aside, or restart without them to use it instead",
                        dir.display()
                    )),
                }
            }
        }
    }
}

pub(super) const PROBE_CONTENT: &[u8] = b"probe\n";

/// The file that tests whether the drive at `dir` can be written.
pub(super) fn probe_file(dir: &Path) -> PathBuf {
    private_dir(dir).join("probe")
}

/// Writes and syncs a small file. A full drive has not failed.
pub(super) async fn probe_write(dir: &Path) -> io::Result<()> {
    let write = async {
        let file = File::open(probe_file(dir), &OpenOptions::READ_WRITE_CREATE).await?;
        file.write_all_at(0, PROBE_CONTENT.into()).await?;
        file.sync_data().await
    };
    write.await.or_else(|error| if is_shortage(&error) { Ok(()) } else { Err(error) })
}

/// Whether the error is a lack of space, descriptors or memory, and so no failure of the drive.
pub(super) fn is_shortage(error: &io::Error) -> bool {
    const ENFILE: i32 = 23;
    const EMFILE: i32 = 24;
    use ErrorKind::{OutOfMemory, QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded | OutOfMemory)
        || matches!(error.raw_os_error(), Some(ENFILE | EMFILE))
}
