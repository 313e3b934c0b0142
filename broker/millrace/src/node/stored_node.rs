//! Reads the checkpoints and WALs of a stopped node. Writes nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster::AppliedMetadata;
use config::NodeConfig;
use context::{Formation, data_dir};
use metadata::{Image, METADATA_GROUP, NodeId, PartitionId};
use raft_group::{EntryKind, RecoveredGroup, newest_of};
use replica::{RecoveredLog, newest_logs};

use super::BootError;
use super::shard::DECODE_COLD_LOG;

/// What a node's directories hold, committed or not.
pub(crate) struct StoredNode {
    pub cluster_id: String,
    pub image: Arc<Image>,
    pub groups: Vec<RecoveredGroup>,
    pub logs: BTreeMap<PartitionId, RecoveredLog>,
}

impl StoredNode {
    /// Returns `None` if the data directory holds no node.
    pub async fn read(config: &NodeConfig) -> Result<Option<StoredNode>, BootError> {
        let (dir, node) = (&config.data_dir, NodeId(config.node_id));
        if !data_dir::is_used(dir).await? {
            return Ok(None);
        }
        let identity = data_dir::read_identity(dir, node.0, Formation::Agreed).await?;
        let cluster_id = identity.map(|(identity, _)| identity.cluster_id).unwrap_or_default();
        let defaults = Arc::new(config.values.clone());
        let image = Arc::new(Image::empty(&cluster_id, node, 1, defaults));
        let writer = AppliedMetadata::new(image, 0);
        let (mut found, mut logs) = (Vec::new(), Vec::new());
        for (number, dir) in super::drives::locate_streams(config).await? {
            let stream = replica::read_stream(&dir, number, config, DECODE_COLD_LOG).await?;
            if let Some(stored) = stream.metadata
                && stored.index > writer.applied_index()
            {
                writer.restore(&stored).map_err(BootError::Metadata)?;
            }
            found.extend(stream.groups);
            logs.push((number, stream.logs));
        }
        let groups = newest_of(found).groups;
        if let Some(metadata) = groups.iter().find(|group| group.raft_group == METADATA_GROUP) {
            for (index, kind, payload) in metadata.entries() {
                if kind == EntryKind::Control {
                    writer.apply(index.0, 0, payload);
                }
            }
        }
        Ok(Some(StoredNode { cluster_id, image: writer.latest(), groups, logs: newest_logs(logs) }))
    }
}
