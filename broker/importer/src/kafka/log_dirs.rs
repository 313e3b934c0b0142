//! Finds the log directories of a cluster, and the partition directories in them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;

use crate::error::ImportError;

const IDENTITY_FILE: &str = "meta.properties";
/// How many levels below a given directory log directories are searched for.
const DEPTH_MAX: usize = 4;

/// A topic name and partition index.
pub(super) type TopicPartition = (String, i32);

/// A directory that holds a replica.
pub(super) struct ReplicaDir {
    pub path: PathBuf,
    pub broker: i32,
    /// The broker was still copying it from another of its log directories.
    pub is_future: bool,
    /// As last checkpointed, or 0.
    pub log_start: i64,
    /// As last checkpointed, or 0.
    pub high_watermark: i64,
}

/// The log directories of one cluster.
#[derive(Default)]
pub(super) struct LogDirs {
    pub cluster_id: String,
    pub paths: BTreeSet<PathBuf>,
    pub replicas: BTreeMap<TopicPartition, Vec<ReplicaDir>>,
}

impl LogDirs {
    /// Reads the log directories at or below `roots`. Fails if a broker is using one.
    pub fn find(roots: &[PathBuf]) -> Result<LogDirs, ImportError> {
        let mut dirs = LogDirs::default();
        for root in roots {
            let found = search(&root.canonicalize().map_err(ImportError::io(root))?, DEPTH_MAX)?;
            if found.is_empty() {
                let problem = format!("no {IDENTITY_FILE} in or below it; name Kafka's log.dirs");
                return Err(ImportError::invalid(root, problem));
            }
            dirs.paths.extend(found);
        }
        dirs.check_stopped()?;
        dirs.paths.clone().iter().try_for_each(|path| dirs.add(path))?;
        Ok(dirs)
    }

    /// A running broker holds a POSIX write lock on `.lock`. Testing it needs no write access.
    pub fn check_stopped(&self) -> Result<(), ImportError> {
        for dir in &self.paths {
            let path = dir.join(".lock");
            let file = match File::open(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                file => file.map_err(ImportError::io(&path))?,
            };
            let locked = fcntl_lock(&file, FlockOperation::NonBlockingLockShared);
            if matches!(locked, Err(Errno::AGAIN | Errno::ACCESS)) {
                return Err(ImportError::Running { dir: dir.clone() });
            }
        }
        Ok(())
    }

    fn add(&mut self, dir: &Path) -> Result<(), ImportError> {
        if dir.join(".millrace").exists() {
            return Err(ImportError::invalid(
                dir,
                "this is a data directory of Millrace, not of Kafka",
            ));
        }
        let path = dir.join(IDENTITY_FILE);
        let identity = read_properties(&path)?;
        let broker = identity.get("node.id").or(identity.get("broker.id"));
        let (Some(cluster_id), Some(broker)) =
            (identity.get("cluster.id"), broker.and_then(|id| id.parse().ok()))
        else {
            return Err(ImportError::invalid(&path, "cluster.id or node.id is missing"));
        };
        if !self.cluster_id.is_empty() && self.cluster_id != *cluster_id {
            let problem =
                format!("it belongs to cluster {cluster_id}, others to {}", self.cluster_id);
            return Err(ImportError::invalid(dir, problem));
        }
        self.cluster_id.clone_from(cluster_id);
        let starts = read_checkpoint(&dir.join("log-start-offset-checkpoint"))?;
        let watermarks = read_checkpoint(&dir.join("replication-offset-checkpoint"))?;
        for (name, path) in list(dir)? {
            let Some((partition, is_future)) = parse_dir_name(&name).filter(|_| path.is_dir())
            else {
                continue;
            };
            let [log_start, high_watermark] =
                [&starts, &watermarks].map(|it| it.get(&partition).copied().unwrap_or(0));
            let replica = ReplicaDir { path, broker, is_future, log_start, high_watermark };
            self.replicas.entry(partition).or_default().push(replica);
        }
        Ok(())
    }
}

impl ReplicaDir {
    /// False for a directory that a deleted topic of the same name left.
    pub fn is_of_topic(&self, topic_id: &str) -> Result<bool, ImportError> {
        let text = read_optional(&self.path.join("partition.metadata"))?;
        Ok(text
            .lines()
            .find_map(|line| line.strip_prefix("topic_id:"))
            .is_none_or(|id| id.trim() == topic_id))
    }
}

fn search(dir: &Path, depth: usize) -> Result<Vec<PathBuf>, ImportError> {
    if dir.join(IDENTITY_FILE).exists() {
        return Ok(vec![dir.canonicalize().map_err(ImportError::io(dir))?]);
    }
    let mut found = Vec::new();
    for (name, path) in list(dir)? {
        if depth > 0 && path.is_dir() && name != "lost+found" {
            found.extend(search(&path, depth - 1)?);
        }
    }
    Ok(found)
}

/// The partition, and whether the directory is a future replica. Directories that are marked
/// `-delete` or `-stray` have no index at the end.
fn parse_dir_name(name: &str) -> Option<(TopicPartition, bool)> {
    let future = name.strip_suffix("-future").and_then(|rest| rest.rsplit_once('.'));
    let (topic, index) = future.map_or(name, |(partition, _)| partition).rsplit_once('-')?;
    Some(((topic.to_owned(), index.parse().ok()?), future.is_some()))
}

/// The names and paths in a directory, sorted.
pub(super) fn list(dir: &Path) -> Result<BTreeMap<String, PathBuf>, ImportError> {
    let entry =
        |entry: std::fs::DirEntry| (entry.file_name().to_string_lossy().into_owned(), entry.path());
    let entries =
        std::fs::read_dir(dir).and_then(|entries| entries.map(|it| it.map(entry)).collect());
    entries.map_err(ImportError::io(dir))
}

pub(super) fn read_properties(path: &Path) -> Result<BTreeMap<String, String>, ImportError> {
    let text = config::decode_properties(&std::fs::read(path).map_err(ImportError::io(path))?);
    let properties =
        config::parse_properties(&text).map_err(|error| ImportError::invalid(path, error))?;
    Ok(properties.into_iter().map(|it| (it.key, it.value.trim().to_owned())).collect())
}

/// The text of a file, or none if it does not exist.
fn read_optional(path: &Path) -> Result<String, ImportError> {
    match std::fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
        bytes => Ok(String::from_utf8_lossy(&bytes.map_err(ImportError::io(path))?).into_owned()),
    }
}

/// A version, a count, and lines of topic, partition and offset.
fn read_checkpoint(path: &Path) -> Result<BTreeMap<TopicPartition, i64>, ImportError> {
    let entry = |line: &str| {
        let mut words = line.split_whitespace();
        Some(((words.next()?.to_owned(), words.next()?.parse().ok()?), words.next()?.parse().ok()?))
    };
    let entries: Option<_> = read_optional(path)?.lines().skip(2).map(entry).collect();
    entries.ok_or_else(|| ImportError::invalid(path, "the checkpoint is malformed"))
}
