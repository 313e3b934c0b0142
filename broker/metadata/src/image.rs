//! The metadata image: an immutable snapshot of the metadata log's state, resolved for reading.
//!
//! Every shard holds an `Arc<Image>`. The metadata shard applies committed records to a copy and
//! publishes it; an operation that changed metadata responds only after every shard has
//! acknowledged the new version. Versions share structure: a clone takes constant time, and a
//! change copies one path of the maps that it touches. A new section must keep it so.
//!
//! Leadership, ISRs and offline replicas are volatile: they are announced rather than logged, and a
//! change of them shares all topics with the previous version.
//!
//! Invariants: `version` only grows; a topic name maps to at most one live incarnation; partitions
//! of a topic are contiguous from 0; every partition's group exists.

use std::sync::Arc;

use config::{BrokerValues, TopicConfig, TopicOverrides};
use imbl::{OrdMap, OrdSet};
use raft_group::{EpochBase, Term};
use runtime::shards::ShardId;
use runtime::time::Instant;
use security::SecurityImage;

use crate::capacity::CapacityRecord;
use crate::client_listener::endpoints_max;
use crate::config_changes;
use crate::format_version::FormatVersion;
use crate::group_leaders::RaftGroupView;
use crate::group_partitions::GroupPartitions;
use crate::ids::{METADATA_GROUP, NodeId, PartitionId, RaftGroupId, TopicId};
use crate::nodes::{RegisteredNode, RemovedNode};
use crate::reassignment::Reassignments;
use crate::record::{MetadataRecord, PartitionRecord};
use crate::stored_configs::StoredConfigs;
use crate::topics::Topics;

/// One immutable version of the cluster metadata, as this node sees it.
#[derive(Clone, Debug)]
pub struct Image {
    /// Grows with every applied entry of the metadata log and every announcement of leadership.
    pub version: u64,
    /// Index of the last applied entry of the metadata log.
    pub index: u64,
    /// Stable (`meta.properties`); empty until a new cluster has agreed on one.
    pub cluster_id: Arc<str>,
    /// This node.
    pub node: NodeId,
    /// Shards of this node, over which its groups are spread.
    pub shards: usize,
    /// Registered nodes: rack and endpoints.
    pub nodes: OrdMap<NodeId, RegisteredNode>,
    /// Unregistered nodes, until their ids are used again.
    pub removed: OrdMap<NodeId, RemovedNode>,
    /// The leader of the metadata group, as far as this node knows.
    pub controller: Option<NodeId>,
    /// Raft groups and their leaders.
    pub groups: OrdMap<RaftGroupId, RaftGroupView>,
    /// Groups whose leader is suspected to be down, and since when; see `group_leaders.rs`.
    pub suspected_leaders: OrdMap<RaftGroupId, Instant>,
    /// Groups for which no leader has announced itself lately; see `broker/cluster/src/leader_silence.rs`.
    pub silent_leaders: OrdSet<RaftGroupId>,
    /// Replicas whose files have failed, as their nodes announce them.
    pub offline: super::OfflineReplicas,
    /// How often each drive of the cluster has failed, by directory id.
    pub drive_failures: OrdMap<TopicId, u32>,
    /// The topics whose files may be removed.
    pub deleted_topics: crate::DeletedTopics,
    /// What the object store lacks of deleted topics, oldest first.
    pub deletion_losses: imbl::Vector<crate::DeletionLoss>,
    /// Dynamic configs of brokers and consumer groups.
    pub configs: StoredConfigs,
    /// First producer id not yet handed to a node.
    pub next_producer_id: i64,
    /// Partition reassignments in progress.
    pub reassignments: Reassignments,
    /// Those of them that are unclean elections.
    pub unclean: crate::UncleanElections,
    /// The limits on replicas that nodes have published.
    pub(crate) partition_limits: OrdMap<NodeId, u32>,
    /// What the balancer owns or must leave alone.
    pub balancer: crate::BalancerState,
    /// How many voters and replicas the cluster is meant to have.
    pub redundancy: crate::Redundancy,
    /// The replicas that have yet to copy what a reassignment ended without.
    pub lagging: crate::LaggingReplicas,
    /// Links to other clusters, and their mirror topics.
    pub links: crate::Links,
    /// The cluster's directory in the object store, once it has had a tiered topic.
    pub remote_directory: Option<Arc<str>>,
    /// This history's claim to that directory, from format version 7 on.
    pub remote_ownership: Option<crate::Ownership>,
    /// Some node has registered a shard-direct listener. Spares other clusters the lookups.
    pub(crate) has_shard_endpoints: bool,
    pub(crate) format_version: FormatVersion,
    pub(crate) security: Arc<SecurityImage>,
    pub(crate) topics: Topics,
    /// The defaults without dynamic changes.
    pub(crate) file_defaults: Arc<BrokerValues>,
}

/// One topic incarnation.
#[derive(Clone, Debug)]
pub struct Topic {
    /// Incarnation id.
    pub id: TopicId,
    /// Its name.
    pub name: Arc<str>,
    /// In index order.
    pub partitions: Arc<[PartitionRecord]>,
    /// Dynamic overrides as given.
    pub overrides: TopicOverrides,
    /// Overrides over broker defaults, typed.
    pub config: Arc<TopicConfig>,
    /// `__consumer_offsets`, `__transaction_state`, `__share_group_state`.
    pub internal: bool,
    /// Set if the topic is or was copied from elsewhere.
    pub origin: Option<Arc<crate::TopicOrigin>>,
    /// Set while the topic is being deleted.
    pub deletion: Option<config::DeletionStage>,
}

/// Everything a handler needs to know about one partition.
#[derive(Clone, Debug)]
pub struct PartitionPlacement {
    /// The partition's id.
    pub id: PartitionId,
    /// Its Raft group.
    pub group: RaftGroupId,
    /// Shard of this node that hosts the group.
    pub shard: ShardId,
    /// Leader node, if known.
    pub leader: Option<NodeId>,
    /// Kafka's leader epoch.
    pub leader_epoch: i32,
    /// Replica list.
    pub replicas: Arc<[NodeId]>,
    /// Replicas that are in sync and neither fenced, offline nor lagging.
    pub in_sync: Arc<[NodeId]>,
}

/// A record that contradicts the image: the log is from another version or corrupt.
#[derive(Debug, thiserror::Error)]
#[error("metadata record at version {version} does not fit: {problem}")]
pub struct ImageError {
    /// Version of the image it was applied to.
    pub version: u64,
    /// Describes the contradiction.
    pub problem: String,
}

/// Topics that only the broker writes.
pub const INTERNAL_TOPICS: [&str; 3] =
    ["__consumer_offsets", "__transaction_state", "__share_group_state"];

impl Image {
    /// The image before the first record.
    pub fn empty(
        cluster_id: &str,
        node: NodeId,
        shards: usize,
        defaults: Arc<BrokerValues>,
    ) -> Image {
        Image {
            version: 0,
            index: 0,
            cluster_id: cluster_id.into(),
            node,
            shards,
            nodes: OrdMap::new(),
            drive_failures: OrdMap::new(),
            deleted_topics: Default::default(),
            deletion_losses: Default::default(),
            removed: OrdMap::new(),
            controller: None,
            groups: OrdMap::new(),
            suspected_leaders: OrdMap::new(),
            silent_leaders: OrdSet::new(),
            offline: Default::default(),
            configs: StoredConfigs::default(),
            next_producer_id: 0,
            reassignments: Reassignments::default(),
            unclean: Default::default(),
            partition_limits: OrdMap::new(),
            balancer: Default::default(),
            redundancy: Default::default(),
            lagging: Default::default(),
            links: Default::default(),
            remote_directory: None,
            remote_ownership: None,
            has_shard_endpoints: false,
            format_version: FormatVersion::V1,
            security: Arc::default(),
            topics: Topics::new(defaults.clone()),
            file_defaults: defaults,
        }
    }

    /// The finalized format version: nothing newer may be written to a log or sent to a peer.
    pub fn format_version(&self) -> FormatVersion {
        self.format_version
    }

    /// ACLs, roles, credentials, delegation tokens and quotas.
    pub fn security(&self) -> &SecurityImage {
        &self.security
    }

    /// The broker defaults from the node's config file.
    pub fn file_defaults(&self) -> &Arc<BrokerValues> {
        &self.file_defaults
    }

    /// The live topic of that name.
    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.by_name(name)
    }

    /// The live topic of that incarnation.
    pub fn topic_by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topics.by_id(id)
    }

    /// All topics, by name. Code that runs for every image uses `ImageDelta` instead.
    pub fn topics(&self) -> impl DoubleEndedIterator<Item = &Arc<Topic>> {
        self.topics.iter()
    }

    /// Topics from `name` (inclusive) on, by name.
    pub fn topics_from(&self, name: &str) -> impl Iterator<Item = &Arc<Topic>> {
        self.topics.iter_from(name)
    }

    /// The partitions of each Raft group.
    pub fn partitions(&self) -> &GroupPartitions {
        &self.topics.by_group
    }

    /// The shortest `max.compaction.lag.ms` of all compacted topics.
    pub fn compaction_lag_ms_min(&self) -> Option<i64> {
        self.topics.compaction_lag_ms_min()
    }

    /// Where a partition of `topic` lives; absent if the index does not exist.
    pub fn placement(&self, topic: &Topic, index: i32) -> Option<PartitionPlacement> {
        let record = topic.partitions.get(usize::try_from(index).ok()?)?;
        let group = self.groups.get(&record.group)?;
        let id = PartitionId { topic: topic.id, index };
        Some(PartitionPlacement {
            id,
            group: record.group,
            shard: group.shard,
            leader: group.leader,
            leader_epoch: leader_epoch(record, group.term),
            replicas: group.voters.clone(),
            in_sync: self.lagging.exclude(
                record.group,
                id,
                self.offline.exclude(id, self.live_of(group.in_sync())),
            ),
        })
    }

    /// The shard of this node that owns a partition; for hot paths, it changes no reference count.
    pub fn locate(&self, topic: &Topic, index: i32) -> Option<(PartitionId, ShardId)> {
        let record = topic.partitions.get(usize::try_from(index).ok()?)?;
        let group = self.groups.get(&record.group)?;
        Some((PartitionId { topic: topic.id, index }, group.shard))
    }

    /// Whether every partition of a topic has a leader; true for an unknown topic.
    pub fn has_leaders(&self, id: TopicId) -> bool {
        let led = |p: &PartitionRecord| {
            self.groups.get(&p.group).is_some_and(|group| group.leader.is_some())
        };
        self.topic_by_id(id).is_none_or(|topic| topic.partitions.iter().all(led))
    }

    /// Where a partition lives, by id.
    pub fn placement_by_id(&self, id: PartitionId) -> Option<PartitionPlacement> {
        self.placement(self.topic_by_id(id.topic)?, id.index)
    }

    /// The shard to which requests for a partition go.
    pub fn shard_of(&self, id: PartitionId) -> Option<ShardId> {
        self.groups.get(&self.group_of(id)?).map(|group| group.shard)
    }

    /// The group of a partition.
    pub fn group_of(&self, id: PartitionId) -> Option<RaftGroupId> {
        let topic = self.topic_by_id(id.topic)?;
        Some(topic.partitions.get(usize::try_from(id.index).ok()?)?.group)
    }

    /// The number of partitions that a group has, or that are being reassigned to it.
    pub(crate) fn load_of(&self, group: RaftGroupId) -> usize {
        self.partitions().count(group) + self.reassignments.targets().count(group)
    }

    /// Groups without partitions in which `node` is a voter.
    pub fn unused_groups_of(&self, node: NodeId) -> Vec<RaftGroupId> {
        let named = self.groups.iter().filter(|(id, view)| {
            **id != METADATA_GROUP && view.voters.contains(&node) && self.load_of(**id) == 0
        });
        named.map(|(id, _)| *id).collect()
    }

    /// How many partitions have a replica on a node, whether or not the node is registered.
    pub fn replicas_on(&self, node: NodeId) -> usize {
        let hosted = self.groups.iter().filter(|(_, view)| view.voters.contains(&node));
        hosted.map(|(group, _)| self.partitions().count(*group)).sum()
    }

    /// Broker-level defaults that topic configs resolve against (static file plus dynamic changes).
    pub fn defaults(&self) -> &Arc<BrokerValues> {
        &self.topics.defaults
    }

    /// Whether these records could be applied, one after the other.
    ///
    /// # Errors
    /// [`ImageError`] of the first that contradicts the image.
    pub fn check(&self, records: &[MetadataRecord]) -> Result<(), ImageError> {
        self.clone().apply_all(records)
    }

    /// Applies one committed record.
    ///
    /// # Errors
    /// [`ImageError`] if it contradicts the image; the image is then unchanged.
    pub fn apply(&mut self, record: &MetadataRecord) -> Result<(), ImageError> {
        let version = self.version;
        let contradiction = |problem: String| ImageError { version, problem };
        match record {
            MetadataRecord::FinalizeFormat { version } => {
                self.format_version = self.format_version.max(*version);
            }
            _ if record.format_version() > self.format_version => {
                return Err(contradiction(format!(
                    "format {} is not finalized",
                    record.format_version()
                )));
            }
            MetadataRecord::RegisterNode { node, rack, endpoints } => {
                let registered = RegisteredNode {
                    rack: rack.as_deref().map(Arc::from),
                    endpoints: endpoints.clone().into(),
                    fenced: false,
                    peering: None,
                    is_broker: true,
                };
                self.has_shard_endpoints |= endpoints_max(endpoints) > 1;
                self.nodes.insert(*node, registered);
            }
            MetadataRecord::RegisterBroker(broker) => self.register(broker, true),
            MetadataRecord::RegisterController(node) => self.register(node, false),
            MetadataRecord::Security(record) => crate::links::apply_security(self, record),
            MetadataRecord::Remote(remote) => remote.apply_to(self)?,
            MetadataRecord::Origin(origin) => {
                origin.apply_to(&mut self.topics).map_err(contradiction)?
            }
            MetadataRecord::Capacity(CapacityRecord::Partitions { node, partitions_max }) => {
                self.partition_limits.insert(*node, *partitions_max);
            }
            MetadataRecord::Link(link) => link.apply_to(self).map_err(contradiction)?,
            MetadataRecord::Drive(record) => record.apply_to(self),
            MetadataRecord::Redundancy(record) => record.apply_to(self),
            MetadataRecord::Unclean(record) => record.apply_to(self).map_err(contradiction)?,
            MetadataRecord::Fence { node } => self.fence(*node, true),
            MetadataRecord::Unfence { node } => self.fence(*node, false),
            MetadataRecord::RemoveNode { node } => self.remove_node(*node, false),
            MetadataRecord::ExpelNode { node } => self.expel(*node),
            MetadataRecord::ClusterId { id } => {
                if !self.cluster_id.is_empty() && *self.cluster_id != **id {
                    return Err(contradiction(format!(
                        "the cluster is {}, not {id}",
                        self.cluster_id
                    )));
                }
                self.cluster_id = id.as_str().into();
            }
            MetadataRecord::CreateRaftGroup { group, voters } => {
                let view = RaftGroupView {
                    voters: voters.clone().into(),
                    first_leader: None,
                    leader: None,
                    term: 0,
                    isr: None,
                    shard: hosting_shard(*group, self.shards),
                };
                self.groups.entry(*group).or_insert(view);
            }
            MetadataRecord::ChangeRaftGroup { group, voters } => {
                if voters.is_empty() && self.load_of(*group) > 0 {
                    return Err(contradiction(format!("raft group {group} has partitions")));
                }
                let known = self.groups.get_mut(group);
                let view = known
                    .ok_or_else(|| contradiction(format!("raft group {group} does not exist")))?;
                view.voters = voters.clone().into();
                view.isr = None;
            }
            MetadataRecord::CreateTopic { topic, name, partitions, configs } => {
                if self.topic(name).is_some() {
                    return Err(contradiction(format!("topic {name} already exists")));
                }
                self.check_groups(partitions).map_err(contradiction)?;
                let overrides = configs.iter().cloned().collect();
                let overrides = TopicOverrides::from_stored(overrides);
                self.topics.insert(Topic {
                    id: *topic,
                    name: name.as_str().into(),
                    partitions: partitions.clone().into(),
                    config: self.topics.resolve(&overrides),
                    overrides,
                    internal: INTERNAL_TOPICS.contains(&name.as_str()),
                    origin: None,
                    deletion: None,
                });
            }
            MetadataRecord::AddPartitions { topic, partitions } => {
                self.check_groups(partitions).map_err(contradiction)?;
                let old = self.known(*topic)?.clone();
                let all = old.partitions.iter().chain(partitions).copied().collect();
                self.topics.insert(Topic { partitions: all, ..(*old).clone() });
            }
            MetadataRecord::DeleteTopic { topic } => {
                self.known(*topic)?;
                self.topics.remove(*topic);
                self.reassignments.forget_topic(*topic);
                self.unclean.forget_topic(*topic);
                self.balancer.forget_topic(*topic);
                self.redundancy.forget_topic(*topic);
                self.lagging.forget_topic(*topic);
                self.links.forget_topic(*topic);
                if self.format_version >= FormatVersion::V7 {
                    self.deleted_topics.add(*topic);
                }
            }
            MetadataRecord::DeletedTopics { topics } => {
                topics.iter().for_each(|topic| self.deleted_topics.add(*topic));
            }
            MetadataRecord::AlterConfig { resource, changes } => {
                config_changes::apply(self, resource, changes)?;
            }
            MetadataRecord::ProducerIds { next } => {
                self.next_producer_id = self.next_producer_id.max(*next);
            }
            MetadataRecord::BeginReassignment { topic, index, to, id } => {
                let id = if *id == 0 { self.index } else { *id };
                self.begin_reassignment(PartitionId { topic: *topic, index: *index }, *to, id)
                    .map_err(contradiction)?;
            }
            MetadataRecord::SealReassignment { topic, index, at } => {
                let at = if *at == 0 { self.index } else { *at };
                self.reassignments
                    .seal(PartitionId { topic: *topic, index: *index }, Some(at))
                    .map_err(contradiction)?;
            }
            MetadataRecord::UnsealReassignment { topic, index } => {
                self.reassignments
                    .seal(PartitionId { topic: *topic, index: *index }, None)
                    .map_err(contradiction)?;
            }
            MetadataRecord::FinishReassignment { topic, .. } => {
                self.finish_reassignments(*topic, std::slice::from_ref(record))?;
            }
            MetadataRecord::Balancer(record) => record.apply_to(self),
            MetadataRecord::CancelReassignment { topic, index } => {
                self.end_reassignment(PartitionId { topic: *topic, index: *index })
                    .map_err(contradiction)?;
            }
        }
        Ok(())
    }

    pub(crate) fn known(&self, id: TopicId) -> Result<&Arc<Topic>, ImageError> {
        self.topic_by_id(id).ok_or_else(|| ImageError {
            version: self.version,
            problem: format!("topic {id} does not exist"),
        })
    }

    pub(crate) fn check_groups(&self, partitions: &[PartitionRecord]) -> Result<(), String> {
        match partitions.iter().find(|p| !self.groups.contains_key(&p.group)) {
            Some(p) => Err(format!("raft group {} does not exist", p.group.0)),
            None => Ok(()),
        }
    }
}

/// The shard that hosts `group` on a node with `shards` shards. It is computed rather than stored,
/// so a restart with a different shard count redistributes the same groups.
pub fn hosting_shard(group: RaftGroupId, shards: usize) -> ShardId {
    match group.0.checked_sub(1) {
        Some(data) => ShardId((data % shards as u64) as u16),
        None => ShardId(0),
    }
}

/// Kafka's leader epoch of a partition whose group is in `term`; 0 before its first election here.
fn leader_epoch(record: &PartitionRecord, term: u64) -> i32 {
    EpochBase(record.epoch_base).leader_epoch(Term(term)).unwrap_or(0)
}
