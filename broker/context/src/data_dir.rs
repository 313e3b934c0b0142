//! The data directory of a node: identity and layout.
//!
//! ```text
//! DIR/meta.properties          version, cluster.id, node.id, directory.id (as Kafka writes it)
//! DIR/.millrace/wal-<shard>/   WAL files and checkpoint of one shard's stream
//! DIR/millrace-wal-streams     how many of those there are (`stream_count.rs`)
//! DIR/<topic>-<partition>/     Kafka's files
//! ```
//!
//! Runs on shard 0 during startup. Every file is written atomically (temporary file, sync, rename,
//! directory sync), so a power failure leaves either the old or the new content.

use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::future::LocalBoxFuture;
use local_store::log::topic_id_from_text;
use metadata::TopicId;
use runtime::fs;

use crate::drives::Drives;

/// Name of Kafka's identity file.
pub const META_PROPERTIES: &str = "meta.properties";
/// Directory of the files that only Millrace reads. Kafka ignores names that are not partitions.
pub const PRIVATE: &str = ".millrace";
/// Marks the node as a cluster member. The configuration may not show that: `--standalone` is only
/// given once, to bootstrap the cluster.
const CLUSTERED: &str = "clustered";
/// Name prefix of streams that are being removed.
const REMOVED: &str = "removed-";
/// The remedy for an unreadable WAL, appended to the error message.
pub const LOST_WAL_REMEDY: &str = "; if other nodes have its partitions, give this node \
    up with `millrace cluster recover` and start it with empty data directories, else restore its \
    data directory";

/// Why a data directory cannot be used; each message is one sentence with the remedy.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// A file system operation failed.
    #[error("cannot {action} {path}: {source}; check that the directory exists and is writable")]
    Io {
        /// The failed operation, as a verb.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// The directory belongs to another node.
    #[error(
        "{path} belongs to node {found}, but this node is {expected}; set node.id={found} or use \
         another directory"
    )]
    OtherNode {
        /// Identity file.
        path: PathBuf,
        /// node.id in the file.
        found: i32,
        /// node.id configured.
        expected: i32,
    },
    /// Another node has started on the directory, and was rejected or stopped before it joined.
    #[error(
        "{path} belongs to node {found}, which has not joined a cluster with it; if the directory \
         holds no partitions, empty it to start as node {expected}"
    )]
    OtherUnjoinedNode {
        /// Identity file.
        path: PathBuf,
        /// node.id in the file.
        found: i32,
        /// node.id configured.
        expected: i32,
    },
    /// A WAL stream that existed at an earlier start is missing.
    #[error("the WAL in {path} is missing{LOST_WAL_REMEDY}")]
    StreamMissing {
        /// The stream's directory.
        path: PathBuf,
    },
    /// Every current copy of a WAL stream is on a drive that is missing.
    #[error(
        "every current copy of WAL {stream} is on a missing drive; restore {dirs} and list it in \
         log.dirs{LOST_WAL_REMEDY}"
    )]
    DrivesMissing {
        /// The stream's number.
        stream: u16,
        /// Where the missing drives were.
        dirs: String,
    },
    /// The node has started from a drive that it had continued without.
    #[error(
        "{dir} missed writes while it was offline, and the drives that have them are missing; \
         restore those and empty {dir}{LOST_WAL_REMEDY}"
    )]
    StaleDrive {
        /// The drive.
        dir: String,
    },
    /// Two drives belong to different histories of this node.
    #[error(
        "{one} and {other} each hold writes that the other lacks, because the node has run on one \
         without the other or on a snapshot of one; nothing was changed: to continue with one of \
         them, remove the other from log.dirs, and keep it if its records matter"
    )]
    Forked {
        /// A drive.
        one: PathBuf,
        /// The other drive.
        other: PathBuf,
    },
    /// The only copy of a WAL stream that can be read is older than another.
    #[error(
        "the WAL in {usable} lacks writes that were durable in {newer}, which cannot be used \
         ({cause}); restore that copy, or move it away to give up those writes"
    )]
    OlderCopy {
        /// The directory of the older copy.
        usable: PathBuf,
        /// The directory of the newer copy.
        newer: PathBuf,
        /// Why the newer copy cannot be used.
        cause: String,
    },
    /// An identity file that does not parse.
    #[error(
        "{path} is corrupt ({reason}); put a valid copy back, or keep the directory and use a new one"
    )]
    Corrupt {
        /// The identity file.
        path: PathBuf,
        /// Why parsing failed.
        reason: String,
    },
}

/// The cluster and node that a data directory belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// 22 characters of URL-safe base64. Empty until a new cluster has agreed on its id.
    pub cluster_id: String,
    /// `node.id`.
    pub node_id: i32,
    /// `directory.id`, which distinguishes two directories with the same node id.
    pub directory: TopicId,
}

/// How a new directory gets its cluster id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Formation {
    /// A single-node cluster generates a random id immediately.
    Alone,
    /// The nodes of the cluster agree on it; [`set_cluster_id`] writes it.
    Agreed,
}

/// Directory of the WAL stream of shard number `stream`.
pub fn stream_dir(dir: &Path, stream: u16) -> PathBuf {
    dir.join(PRIVATE).join(format!("wal-{stream}"))
}

/// The directory of the files that only Millrace reads.
pub fn private_dir(dir: &Path) -> PathBuf {
    dir.join(PRIVATE)
}

/// Creates [`private_dir`] if it is absent, and closes it to other users: the WAL and the
/// checkpoints hold the passwords of links and dynamic configs. A volume without permissions, or a
/// directory of another owner, only causes a warning.
///
/// # Errors
/// If the directory cannot be created.
pub async fn create_private_dir(dir: &Path) -> std::io::Result<()> {
    let private = private_dir(dir);
    fs::create_dir_all(&private).await?;
    if let Err(error) = fs::make_private(&private).await {
        tracing::warn!(
            dir = %private.display(),
            %error,
            "failed to make the directory private, so other users may read stored passwords; give \
             it to the node's user with mode 0700"
        );
    }
    Ok(())
}

/// The checkpoint of the stream of shard number `stream`.
pub fn checkpoint_path(dir: &Path, stream: u16) -> PathBuf {
    stream_dir(dir, stream).join("checkpoint")
}

/// A marker that exists once the node has had its chance to become a metadata voter.
pub fn voter_marker_path(dir: &Path) -> PathBuf {
    dir.join(PRIVATE).join("configured-voter")
}

/// The WAL streams in `dir`. Those beyond the shard count are left over from a larger count.
///
/// # Errors
/// [`DataDirError::Io`].
pub async fn streams(dir: &Path) -> Result<Vec<u16>, DataDirError> {
    let path = dir.join(PRIVATE);
    let entries = fs::read_dir(&path).await.map_err(|source| DataDirError::Io {
        action: "list",
        path,
        source,
    })?;
    let number = |name: &str| name.strip_prefix("wal-")?.parse().ok();
    let mut streams: Vec<u16> = entries.iter().filter_map(|e| number(&e.name)).collect();
    streams.sort_unstable();
    Ok(streams)
}

/// Runs before any other access. Finishes the stream removals that the previous run began. For a
/// new directory, syncs it and its ancestors: its contents are not durable until its path is.
async fn make_ready(dir: &Path) -> std::io::Result<()> {
    let private = dir.join(PRIVATE);
    let listed = fs::read_dir(&private).await?;
    let removed: Vec<_> = listed.iter().filter(|entry| entry.name.starts_with(REMOVED)).collect();
    if !removed.is_empty() {
        // The previous run may have been killed before the rename was durable. A power failure
        // must not restore the old names with partial contents.
        fs::sync_dir(&private).await?;
    }
    for entry in removed {
        fs::remove_dir_all(&private.join(&entry.name)).await?;
    }
    if !fs::exists(&dir.join(META_PROPERTIES)).await? {
        fs::sync_dir(dir).await?;
        for above in dir.ancestors().skip(1).filter(|above| !above.as_os_str().is_empty()) {
            // An ancestor that cannot be opened is unlikely to be new.
            if fs::sync_dir(above).await.is_err() {
                break;
            }
        }
    }
    Ok(())
}

/// Removes the stream of a shard that no longer exists; its groups are durable elsewhere.
///
/// The directory is renamed first, so that a crash cannot leave a partial stream.
///
/// # Errors
/// [`DataDirError::Io`].
pub async fn remove_stream(dir: &Path, stream: u16) -> Result<(), DataDirError> {
    let path = stream_dir(dir, stream);
    let renamed = dir.join(PRIVATE).join(format!("{REMOVED}{stream}"));
    let removed = async {
        if fs::exists(&renamed).await? {
            fs::remove_dir_all(&renamed).await?;
        }
        fs::rename(&path, &renamed).await?;
        fs::sync_dir(&dir.join(PRIVATE)).await?;
        fs::remove_dir_all(&renamed).await
    };
    removed.await.map_err(|source| DataDirError::Io {
        action: "remove",
        path: path.clone(),
        source,
    })
}

/// Whether a node has used the directory.
///
/// # Errors
/// [`DataDirError::Io`].
pub async fn is_used(dir: &Path) -> Result<bool, DataDirError> {
    let path = dir.join(META_PROPERTIES);
    fs::exists(&path).await.map_err(|source| DataDirError::Io { action: "look for", path, source })
}

/// Whether the directory belongs to a cluster member. Blocking; for use before the shards start.
#[allow(clippy::disallowed_methods, reason = "the configuration is read before there is a runtime")]
pub fn is_clustered(dir: &Path) -> bool {
    dir.join(PRIVATE).join(CLUSTERED).exists()
}

/// Creates the directory if it is absent and reads or writes its identity.
///
/// # Errors
/// [`DataDirError`].
pub async fn open(
    dir: &Path,
    node_id: i32,
    formation: Formation,
) -> Result<Identity, DataDirError> {
    let io = |action| move |source| DataDirError::Io { action, path: dir.to_owned(), source };
    create_private_dir(dir).await.map_err(io("create"))?;
    make_ready(dir).await.map_err(io("prepare"))?;
    let (identity, is_new) = read_identity(dir, node_id, formation).await?.unwrap_or_else(|| {
        let cluster_id = match formation {
            Formation::Alone => URL_SAFE_NO_PAD.encode(runtime::random::uuid_bytes()),
            Formation::Agreed => String::new(),
        };
        (Identity { cluster_id, node_id, directory: TopicId::random() }, true)
    });
    if is_new {
        write_identity(dir, &identity).await?;
    }
    Ok(identity)
}

/// The stored identity, if there is one, and whether it must be rewritten. Writes nothing.
///
/// # Errors
/// [`DataDirError`].
pub async fn read_identity(
    dir: &Path,
    node_id: i32,
    formation: Formation,
) -> Result<Option<(Identity, bool)>, DataDirError> {
    let io = |action| move |source| DataDirError::Io { action, path: dir.to_owned(), source };
    let path = dir.join(META_PROPERTIES);
    if !fs::exists(&path).await.map_err(io("look for"))? {
        return Ok(None);
    }
    let bytes = fs::read(&path).await.map_err(io("read"))?;
    parse_identity(&path, &bytes, node_id, formation).map(Some)
}

/// Marks the directory as a cluster member's ([`is_clustered`]). Call this before the identity is
/// written, or a crash would leave what looks like the directory of a single node.
///
/// # Errors
/// [`DataDirError::Io`].
pub async fn mark_clustered(dir: &Path) -> Result<(), DataDirError> {
    let path = dir.join(PRIVATE).join(CLUSTERED);
    let noted = async {
        create_private_dir(dir).await?;
        match fs::exists(&path).await? {
            true => Ok(()),
            false => fs::write_atomic(&path, b"").await,
        }
    };
    noted.await.map_err(|source| DataDirError::Io { action: "write", path: path.clone(), source })
}

/// Stores the cluster id that the nodes have agreed on.
///
/// # Errors
/// [`DataDirError::Io`].
pub async fn set_cluster_id(
    drives: &Drives,
    identity: &Identity,
    cluster_id: &str,
) -> Result<(), DataDirError> {
    let mut identity = Identity { cluster_id: cluster_id.to_owned(), ..identity.clone() };
    if !drives.is_several() {
        return write_identity(&drives.home(), &identity).await;
    }
    for drive in drives.online() {
        identity.directory = drive.id;
        // A drive that was unmounted must not leave its identity in the mount point.
        let is_there = is_used(&drive.path).await.unwrap_or(false);
        if !is_there || write_identity(&drive.path, &identity).await.is_err() {
            drive.suspect();
        }
    }
    Ok(())
}

/// Stores the identity of a directory.
///
/// # Errors
/// [`DataDirError::Io`].
pub fn write_identity<'a>(
    dir: &'a Path,
    identity: &'a Identity,
) -> LocalBoxFuture<'a, Result<(), DataDirError>> {
    Box::pin(async move {
        let Identity { cluster_id, node_id, directory } = identity;
        let cluster = match cluster_id.is_empty() {
            true => String::new(),
            false => format!("cluster.id={cluster_id}\n"),
        };
        let text = format!("#\nversion=1\n{cluster}node.id={node_id}\ndirectory.id={directory}\n");
        let path = dir.join(META_PROPERTIES);
        fs::write_atomic(&path, text.as_bytes()).await.map_err(|source| DataDirError::Io {
            action: "write",
            path: path.clone(),
            source,
        })
    })
}

/// Returns the identity in the file, and whether the file must be rewritten: a cluster member
/// without a `directory.id` is assigned one.
///
/// # Errors
/// The file is corrupt, or belongs to another node.
pub fn parse_identity(
    path: &Path,
    bytes: &[u8],
    expected: i32,
    formation: Formation,
) -> Result<(Identity, bool), DataDirError> {
    let corrupt = |reason: &str| DataDirError::Corrupt { path: path.into(), reason: reason.into() };
    let text = std::str::from_utf8(bytes).map_err(|_| corrupt("not text"))?;
    let value = |key: &str| text.lines().find_map(|l| l.strip_prefix(key)?.strip_prefix('='));
    let found = value("node.id").and_then(|v| v.trim().parse().ok());
    let found: i32 = found.ok_or_else(|| corrupt("no node.id"))?;
    let cluster_id = value("cluster.id").map(|v| v.trim().to_owned());
    let cluster_id = match formation {
        Formation::Alone => cluster_id.ok_or_else(|| corrupt("no cluster.id"))?,
        Formation::Agreed => cluster_id.unwrap_or_default(),
    };
    if found != expected && cluster_id.is_empty() {
        return Err(DataDirError::OtherUnjoinedNode { path: path.into(), found, expected });
    }
    if found != expected {
        return Err(DataDirError::OtherNode { path: path.into(), found, expected });
    }
    let directory = value("directory.id").and_then(|v| topic_id_from_text(v.trim())).map(TopicId);
    let lacks_directory = directory.is_none() && formation == Formation::Agreed;
    let directory = directory.unwrap_or_else(TopicId::random);
    Ok((Identity { cluster_id, node_id: found, directory }, lacks_directory))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATH: &str = "/d/meta.properties";

    fn parse(text: &str, formation: Formation) -> Result<(Identity, bool), DataDirError> {
        parse_identity(Path::new(PATH), text.as_bytes(), 3, formation)
    }

    #[test]
    fn another_nodes_directory_is_rejected_and_the_error_names_that_node() {
        let directory = TopicId([7; 16]);
        let text = format!("#\nversion=1\ncluster.id=abc\nnode.id=3\ndirectory.id={directory}\n");
        let identity = Identity { cluster_id: "abc".into(), node_id: 3, directory };
        assert_eq!(parse(&text, Formation::Alone).unwrap(), (identity, false));
        let other = text.replace("node.id=3", "node.id=1");
        let error = parse(&other, Formation::Alone).unwrap_err().to_string();
        assert!(error.contains("node.id=1"), "{error}");
        assert!(matches!(parse("x=1", Formation::Alone), Err(DataDirError::Corrupt { .. })));
    }

    #[test]
    fn the_id_of_a_node_that_never_joined_is_not_recommended() {
        let error = parse("node.id=1\n", Formation::Agreed).unwrap_err().to_string();
        assert!(error.contains("empty it to start as node 3"), "{error}");
        assert!(!error.contains("node.id=1"), "{error}");
    }

    #[test]
    fn only_a_member_of_a_multi_node_cluster_may_lack_a_cluster_id() {
        let text = "node.id=3\n";
        assert!(matches!(parse(text, Formation::Alone), Err(DataDirError::Corrupt { .. })));
        let (identity, must_write) = parse(text, Formation::Agreed).unwrap();
        assert_eq!(identity.cluster_id, "");
        assert!(must_write, "a newly assigned directory id must be stored");
    }
}
