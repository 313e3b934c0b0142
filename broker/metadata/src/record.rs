//! Records of the metadata log, and the same records as a snapshot.
//!
//! An entry of raft group 0 carries one version byte and a list of records that take effect
//! together. The byte is the lowest [`FormatVersion`] that has all of them, so a node that is too
//! old can name the version it needs. A snapshot of the image is the list of records that recreates
//! it, in the same encoding, so there is one format to read.
//!
//! Encoding: postcard (varint integers, enum variants by position). Variants are only ever
//! appended, never reordered; a variant that needs another field gets a successor.
//! `record_version.rs` gives each its format version.

use security::SecurityRecord;
use serde::{Deserialize, Serialize};

use crate::drives::DriveRecord;
use crate::extensions::Extensions;
use crate::format_version::FormatVersion;
use crate::ids::{NodeId, RaftGroupId, TopicId, group_id};

/// One change of cluster metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MetadataRecord {
    /// Registers a standalone node, or updates its endpoints.
    RegisterNode {
        /// Its `node.id`.
        node: NodeId,
        /// `broker.rack`.
        rack: Option<String>,
        /// Advertised endpoints: listener name, security protocol, host, port.
        endpoints: Vec<(String, String, String, u16)>,
    },
    /// Creates a Raft group.
    CreateRaftGroup {
        /// Its id.
        #[serde(with = "group_id")]
        group: RaftGroupId,
        /// Nodes that vote, in Kafka's replica order.
        voters: Vec<NodeId>,
    },
    /// A topic with all its partitions.
    CreateTopic {
        /// Incarnation.
        topic: TopicId,
        /// Valid name, unique among live topics.
        name: String,
        /// In index order.
        partitions: Vec<PartitionRecord>,
        /// Dynamic topic configs.
        configs: Vec<(String, String)>,
    },
    /// Appends partitions to a topic.
    AddPartitions {
        /// The topic.
        topic: TopicId,
        /// In index order, continuing.
        partitions: Vec<PartitionRecord>,
    },
    /// The topic is gone; its data may be deleted.
    DeleteTopic {
        /// The topic.
        topic: TopicId,
    },
    /// Dynamic configs of one resource change.
    AlterConfig {
        /// The resource whose configs change.
        resource: ConfigResource,
        /// Set (`Some`) or removed (`None`), by key.
        changes: Vec<ConfigChange>,
    },
    /// Producer ids below `next` have been handed to nodes.
    ProducerIds {
        /// First id never handed out.
        next: i64,
    },
    /// Sets the cluster id; the first record of a cluster of several nodes.
    ClusterId {
        /// As in `meta.properties`.
        id: String,
    },
    /// Registers a broker of a cluster, at each of its starts.
    RegisterBroker(BrokerRecord),
    /// Fences a node whose session has timed out, which hides it from clients.
    Fence {
        /// The node to fence.
        node: NodeId,
    },
    /// Unfences a node that sends heartbeats again.
    Unfence {
        /// The node to unfence.
        node: NodeId,
    },
    /// Unregisters a node; its directory id is remembered.
    RemoveNode {
        /// The node to unregister.
        node: NodeId,
    },
    /// Starts the reassignment of a partition to another group; see `broker/metadata/src/reassignment.rs`.
    BeginReassignment {
        /// Its topic.
        topic: TopicId,
        /// Its index.
        index: i32,
        /// The target group.
        #[serde(with = "group_id")]
        to: RaftGroupId,
        /// The reassignment's id: the index of the entry that began it; 0 means this entry.
        id: u64,
    },
    /// The partition rejects batches until its reassignment ends or it is unsealed.
    SealReassignment {
        /// Its topic.
        topic: TopicId,
        /// Its index.
        index: i32,
        /// Index of the entry that sealed it; 0 means this entry.
        at: u64,
    },
    /// The reassignment returns to copying, and the partition accepts batches again.
    UnsealReassignment {
        /// Its topic.
        topic: TopicId,
        /// Its index.
        index: i32,
    },
    /// Completes a reassignment: the partition belongs to its new group.
    FinishReassignment {
        /// Its topic.
        topic: TopicId,
        /// Its index.
        index: i32,
        /// Its new group and epoch base.
        partition: PartitionRecord,
    },
    /// Cancels a reassignment: the partition stays in its old group.
    CancelReassignment {
        /// Its topic.
        topic: TopicId,
        /// Its index.
        index: i32,
    },
    /// Unregisters a node that a recovery abandoned. Its data directory must not rejoin, because
    /// its logs may contradict those of the cluster.
    ExpelNode {
        /// The node to expel.
        node: NodeId,
    },
    /// Changes the voters of a Raft group: to one node after a recovery, or to none to retire an
    /// unused group. The number of a retired group is never reused.
    ChangeRaftGroup {
        /// Its id.
        #[serde(with = "group_id")]
        group: RaftGroupId,
        /// Nodes that vote, in Kafka's replica order.
        voters: Vec<NodeId>,
    },
    /// The cluster may write the formats of this version from now on.
    FinalizeFormat {
        /// Every registered node supports it.
        version: FormatVersion,
    },
    /// Registers a node that is only a controller: it has no client endpoints and no replicas.
    RegisterController(BrokerRecord),
    /// Changes ACLs, roles, credentials, delegation tokens or quotas.
    Security(SecurityRecord),
    /// Makes a topic a read-only copy, or promotes it.
    Origin(crate::OriginRecord),
    /// Publishes a limit of a node.
    Capacity(crate::CapacityRecord),
    /// Changes what the balancer owns or must leave alone.
    Balancer(crate::BalancerRecord),
    /// Changes a link to another cluster, or one of its mirrors.
    Link(crate::LinkRecord),
    /// Records a fact about a node's drive.
    Drive(DriveRecord),
    /// Tiered storage.
    Remote(crate::RemoteRecord),
    /// Changes how many voters or replicas the cluster is meant to have.
    Redundancy(crate::RedundancyRecord),
    /// In a snapshot, stands for the `DeleteTopic` records before it.
    DeletedTopics {
        /// Oldest first.
        topics: Vec<TopicId>,
    },
    /// Continues a partition from one replica, without a majority of its group.
    Unclean(crate::UncleanRecord),
}

/// The registration of a node in a cluster of several nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerRecord {
    /// Its `node.id`.
    pub node: NodeId,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// Advertised endpoints: listener name, security protocol, host, port.
    pub endpoints: Vec<(String, String, String, u16)>,
    /// `directory.id`: two directories with one node id are two nodes.
    pub directory: TopicId,
    /// Host and port for other nodes.
    pub peer: (String, u16),
    /// The number of shards over which its replicas are spread.
    pub shards: u16,
    /// The broker epoch: the index of the entry that registered this run; 0 means this entry.
    pub epoch: u64,
    /// Whether it is fenced (in snapshots).
    pub fenced: bool,
}

/// Where a partition lives and how its leader epoch follows from its group's term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionRecord {
    /// The group whose log holds its batches.
    #[serde(with = "group_id")]
    pub group: RaftGroupId,
    /// `leader_epoch = term + epoch_base`, see [`raft_group::EpochBase`].
    pub epoch_base: i64,
}

/// A config resource that lives in metadata.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ConfigResource {
    /// One topic incarnation.
    Topic(TopicId),
    /// One node, or the cluster-wide default.
    Broker(Option<NodeId>),
    /// A group by its id.
    Group(String),
    /// A subscription to client metrics by its name.
    ClientMetrics(String),
}

/// One key of a resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigChange {
    /// Config name.
    pub key: String,
    /// New value; absent removes the override.
    pub value: Option<String>,
}

/// Encodes `records` as the payload of one control entry or one snapshot.
pub fn encode_records(records: &[MetadataRecord]) -> Vec<u8> {
    let version = records.iter().map(MetadataRecord::format_version).max();
    let mut out = vec![version.unwrap_or(FormatVersion::V1).0];
    postcard::to_extend(records, &mut out).expect("metadata records have no unserialisable types");
    out
}

/// Decodes what [`encode_records`] wrote.
///
/// # Errors
/// A message that describes the problem. The bytes come from checksummed frames, so an error means
/// that another version wrote them.
pub fn decode_records(bytes: &[u8]) -> Result<Vec<MetadataRecord>, String> {
    match bytes.split_first() {
        Some((&version, rest)) if (1..=FormatVersion::LATEST.0).contains(&version) => {
            let decoded = Extensions::decode_after(rest);
            let records = decoded.and_then(|(records, fields)| fields.finish().map(|()| records));
            records.map_err(|e| format!("metadata records cannot be decoded: {e}"))
        }
        Some((v, _)) => Err(format!(
            "metadata format {v} is not known to this version; start the version that wrote it"
        )),
        None => Err("metadata entry is empty".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_entries_with_new_records_carry_a_new_version_byte() {
        let old = MetadataRecord::Fence { node: NodeId(3) };
        let finalize = MetadataRecord::FinalizeFormat { version: FormatVersion::V2 };
        assert_eq!(encode_records(std::slice::from_ref(&old)), [1, 1, 9, 6]);
        let both = [old, finalize];
        assert_eq!(encode_records(&both), [2, 2, 9, 6, 19, 2]);
        assert_eq!(decode_records(&encode_records(&both)).unwrap(), both);
    }

    #[test]
    fn records_round_trip_and_a_foreign_version_is_named() {
        let records = vec![
            MetadataRecord::CreateTopic {
                topic: TopicId([9; 16]),
                name: "orders".into(),
                partitions: vec![PartitionRecord { group: RaftGroupId(1), epoch_base: -3 }],
                configs: vec![("cleanup.policy".into(), "compact".into())],
            },
            MetadataRecord::ProducerIds { next: 1000 },
        ];
        let mut bytes = encode_records(&records);
        assert_eq!(decode_records(&bytes).unwrap(), records);
        bytes[0] = 77;
        assert!(decode_records(&bytes).unwrap_err().contains("77"));
        assert!(decode_records(&[]).is_err());
    }
}
