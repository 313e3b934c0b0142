//! Why an import fails, with messages written for the operator.

use std::path::{Path, PathBuf};

use client::ClientError;

/// Lists in messages name at most this many items.
const LISTED_MAX: usize = 10;

/// Why an import fails.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("cannot read {}: {cause}", path.display())]
    Io { path: PathBuf, cause: std::io::Error },
    #[error("{}: {problem}", path.display())]
    Invalid { path: PathBuf, problem: String },
    #[error("{} is in use by a running broker; stop all of Kafka first", dir.display())]
    Running { dir: PathBuf },
    #[error(
        "none of the directories has a __cluster_metadata-0; add the metadata.log.dir of a KRaft \
         controller or broker (a cluster that uses ZooKeeper must be migrated to KRaft first)"
    )]
    NoMetadata,
    #[error("the source has no topic {name}")]
    UnknownTopic { name: String },
    #[error(
        "the directories hold no replica of {}; add the missing log directories, or pass \
         --allow-data-loss to import these partitions empty",
        listed(partitions)
    )]
    NoReplica { partitions: Vec<String> },
    #[error(
        "{} is corrupt at byte {position} ({problem}); add the directory of another replica, or \
         pass --allow-data-loss to skip corrupt records",
        path.display()
    )]
    Corrupt { path: PathBuf, position: u64, problem: String },
    #[error(
        "the cluster already has {}; nothing was changed. Leave such topics out with \
         --exclude-topic",
        listed(descriptions)
    )]
    Conflict { topics: Vec<String>, descriptions: Vec<String> },
    #[error("group {group} is running, so it cannot get its offsets; stop its consumers first")]
    RunningGroup { group: String },
    #[error(
        "{partition} ends at offset {target_end} in the cluster but at {source_end} in the source; \
         leave the topic out with --exclude-topic, or restore it under another name with --suffix"
    )]
    TargetAhead { partition: String, target_end: i64, source_end: i64 },
    #[error("{partition} has a batch of {bytes} bytes; the limit is {bytes_max}")]
    BatchTooLarge { partition: String, bytes: usize, bytes_max: usize },
    #[error("the cluster has not yet {0}")]
    Pending(&'static str),
    /// A failure of a source other than Kafka's directories.
    #[error(transparent)]
    Source(Box<dyn std::error::Error + Send + Sync>),
}

impl ImportError {
    pub(crate) fn io(path: &Path) -> impl FnOnce(std::io::Error) -> ImportError + '_ {
        |cause| ImportError::Io { path: path.to_owned(), cause }
    }

    pub(crate) fn invalid(path: &Path, problem: impl ToString) -> ImportError {
        ImportError::Invalid { path: path.to_owned(), problem: problem.to_string() }
    }

    /// Whether the same step may succeed later.
    pub(crate) fn is_transient(&self) -> bool {
        match self {
            ImportError::Client(error) => error.is_transient(),
            ImportError::Pending(_) => true,
            _ => false,
        }
    }
}

/// The first few items, and the number of the others.
pub fn listed(items: &[String]) -> String {
    match items.split_at_checked(LISTED_MAX) {
        Some((first, rest @ [_, ..])) => format!("{} and {} more", first.join(", "), rest.len()),
        _ => items.join(", "),
    }
}
