//! The errors of an embedded cluster.

use std::io;
use std::time::Duration;

use super::builder::NODES_MAX;

/// Why a cluster or one of its nodes does not run.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// [`Builder::nodes`](super::Builder::nodes) is out of range.
    #[error("a cluster of {count} nodes cannot be embedded; choose 1 to {max}", max = NODES_MAX)]
    #[non_exhaustive]
    NodeCount {
        /// The requested number.
        count: usize,
    },
    /// A key is unknown, or its value is invalid.
    #[error("{message}")]
    #[non_exhaustive]
    InvalidConfig {
        /// Names the key and the remedy.
        message: String,
    },
    /// The cluster sets this key itself, or lacks its feature.
    #[error("{key} cannot be set, because {reason}; remove it")]
    #[non_exhaustive]
    UnsupportedConfig {
        /// The key.
        key: String,
        /// Why it cannot be set.
        reason: &'static str,
    },
    /// In this build a node could change or abort the program.
    #[error("this build cannot embed a node: {reason}")]
    #[non_exhaustive]
    UnsupportedBuild {
        /// The build setting to change.
        reason: &'static str,
    },
    /// The operating system denied a directory, a port or a thread.
    #[error("failed to {action}: {source}")]
    #[non_exhaustive]
    Io {
        /// What was attempted.
        action: String,
        /// The operating system's error.
        source: io::Error,
    },
    /// No node has this id.
    #[error("the cluster has no node {node}; its ids are 1 to {count}")]
    #[non_exhaustive]
    UnknownNode {
        /// The requested id.
        node: i32,
        /// The number of nodes.
        count: usize,
    },
    /// A node stopped because of an error or a panic.
    #[error("node {node} failed: {reason}")]
    #[non_exhaustive]
    NodeFailed {
        /// The node's id.
        node: i32,
        /// The error with which `millrace start` would have exited.
        reason: String,
    },
    /// A node neither completed its start or stop, nor failed.
    #[error("node {node} did not start or stop within {timeout:?}; a tracing subscriber shows why")]
    #[non_exhaustive]
    Timeout {
        /// The node's id.
        node: i32,
        /// How long the call waited.
        timeout: Duration,
    },
}

impl Error {
    pub(super) fn io(action: impl Into<String>, source: io::Error) -> Error {
        Error::Io { action: action.into(), source }
    }
}
