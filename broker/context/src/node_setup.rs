//! What a node knows before its shards start.

use authentication::{NodeAuthentication, SettingError};
use config::NodeConfig;

use crate::addresses::{Addresses, ListenError};
use crate::descriptors::Descriptors;
use crate::log_levels::LogLevels;
use crate::node_context::NodeContext;

const RELAY_NODES_MIN: usize = 9;
const REPLICA_ABSENCE_MS_MAX: i64 = 7 * 24 * 3_600_000;

/// Why a configuration cannot be used on this host.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    /// A listener's address is unusable.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// A key store or another security file is unusable.
    #[error(transparent)]
    Security(#[from] SettingError),
}

/// The inputs of a [`NodeContext`] besides its configuration. They do not change afterwards.
#[derive(Debug)]
pub struct NodeSetup {
    /// The number of shards.
    pub shards: usize,
    /// The listener addresses, resolved once so that all shards bind the same ones.
    pub addresses: Addresses,
    /// The TLS and SASL configuration.
    pub authentication: NodeAuthentication,
    /// The file descriptor budget; without one, generous defaults apply.
    pub descriptors: Option<Descriptors>,
    /// The log levels, in a process that has a log.
    pub log_levels: Option<&'static LogLevels>,
    /// The version and commit of the binary.
    pub build: Option<(&'static str, &'static str)>,
    /// The node starts sooner with the smallest WAL files. Unlike a configured size, they do not
    /// limit a batch.
    pub wants_small_wal_files: bool,
    /// The cluster size from which the metadata leader relays leader announcements. It must be the
    /// same on all nodes, so only the simulator changes it.
    pub relay_nodes_min: usize,
    /// How long compaction keeps expired tombstones and markers for an absent replica. Only the
    /// simulator changes it.
    pub replica_absence_ms_max: i64,
    /// Uploads use a few tiny parts, so that the simulator's tiny segments have several.
    pub wants_tiny_uploads: bool,
    /// Called once, on shard 0, when the node is ready.
    pub on_ready: fn(&NodeContext),
}

impl NodeSetup {
    /// Resolves the listeners, and reads the key stores and other security files. Blocks.
    pub fn load(config: &NodeConfig, shards: usize) -> Result<NodeSetup, SetupError> {
        Ok(NodeSetup {
            shards,
            addresses: Addresses::resolve(config)?.with_shard_ports(config, shards)?,
            authentication: NodeAuthentication::load(config)?,
            descriptors: None,
            log_levels: None,
            build: None,
            wants_small_wal_files: false,
            relay_nodes_min: RELAY_NODES_MIN,
            replica_absence_ms_max: REPLICA_ABSENCE_MS_MAX,
            wants_tiny_uploads: cfg!(simulation),
            on_ready: |_| (),
        })
    }
}
