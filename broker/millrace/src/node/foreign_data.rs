//! Rejects a data directory that holds Apache Kafka's partitions. They would be missing from our
//! metadata, and new topics with the same names would collide with them.
//!
//! Runs on shard 0, before the directory is opened. A directory that Kafka has formatted but that
//! holds no topic is accepted, since `meta.properties` has the same format.

use std::path::{Path, PathBuf};

use runtime::fs;

/// Why another broker's directory is rejected.
#[derive(Debug, thiserror::Error)]
pub enum ForeignData {
    /// The directory could not be listed.
    #[error("cannot list {path}: {source}; check that the directory is readable")]
    Io {
        /// The directory.
        path: PathBuf,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// The directory holds Kafka's partitions.
    #[error(
        "{path} holds partitions of Apache Kafka, such as {example}; choose an empty directory and \
         load the topics into the running cluster with `millrace import`"
    )]
    Kafka {
        /// The directory.
        path: PathBuf,
        /// The name of one such partition.
        example: String,
    },
    /// The directory holds the node directories of a development cluster.
    #[error(
        "{path} holds the nodes of a cluster created by `millrace dev -n`; restart it with \
         -n {nodes}, or choose another directory"
    )]
    Cluster {
        /// The directory.
        path: PathBuf,
        /// How many nodes it holds.
        nodes: usize,
    },
}

/// Kafka's metadata log.
const KAFKA_METADATA: &str = "__cluster_metadata-0";

/// A file that every node directory of `millrace dev -n` contains, and no partition directory.
const NODE_FILE: &str = "server.properties";

/// Rejects `dir` if it holds partitions and Millrace has never used it. `ours` names an entry that
/// every Millrace data directory has.
pub async fn check(dir: &Path, ours: &str) -> Result<(), ForeignData> {
    let failed = |source| ForeignData::Io { path: dir.to_owned(), source };
    if !fs::exists(dir).await.map_err(failed)?
        || fs::exists(&dir.join(ours)).await.map_err(failed)?
    {
        return Ok(());
    }
    let entries = fs::read_dir(dir).await.map_err(failed)?;
    let nodes = entries.iter().filter(|entry| entry.name.starts_with("node-")).count();
    let foreign = entries.into_iter().find(|entry| entry.is_dir && is_partition(&entry.name));
    match foreign {
        Some(entry)
            if fs::exists(&dir.join(&entry.name).join(NODE_FILE)).await.map_err(failed)? =>
        {
            Err(ForeignData::Cluster { path: dir.to_owned(), nodes })
        }
        Some(entry) => Err(ForeignData::Kafka { path: dir.to_owned(), example: entry.name }),
        None => Ok(()),
    }
}

pub(super) fn is_partition(name: &str) -> bool {
    let index = name.rsplit_once('-').map(|(_, index)| index);
    name != KAFKA_METADATA && index.is_some_and(|index| index.parse::<u32>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::is_partition;

    #[test]
    fn partitions_are_distinguished_from_kafkas_other_files() {
        assert!(is_partition("orders-0") && is_partition("a-b-17"));
        assert!(!is_partition(super::KAFKA_METADATA) && !is_partition("lost+found"));
        assert!(!is_partition("orders-0.0123-delete") && !is_partition("-") && !is_partition("x"));
    }
}
