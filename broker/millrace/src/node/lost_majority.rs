//! Recovery from the permanent loss of a majority: this node continues the cluster alone, from its
//! local data. `millrace cluster recover` keeps all survivors instead, but needs format version 9
//! and a node that starts with its cluster's configuration.
//!
//! An operator runs `millrace recover` on the data directory of the stopped survivor, which only
//! writes a marker file. At the next start, this node becomes the sole member of every Raft group
//! that it has a replica of, and metadata records expel all other nodes. The marker is removed once
//! the checkpoints of all shards reflect this. Until then, every start repeats the recovery.
//!
//! Lost: all metadata and records that the other nodes acknowledged without this node, and the
//! partitions without a replica here, which stay offline until their topics are deleted.
//!
//! Kept: everything on this node, committed or not. A partition that was being reassigned to this
//! node continues with the data copied so far, since no other replica remains.
//!
//! Topics regain their replication factors when nodes join (`broker/controller/src/redundancy.rs`).
//!
//! Terms jump ahead, so leader epochs never decrease. The other nodes' directories must not rejoin
//! (`Image::check_directory`); new nodes join in the usual way.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::atomic::Ordering;

use cluster::Change;
use cluster::lost_quorum::takeover;
use config::NodeConfig;
use context::{DataDirError, Sharded, data_dir};
use futures_util::future::join_all;
use metadata::{
    FormatVersion, Image, METADATA_GROUP, MetadataRecord, NodeId, PartitionId, PartitionRecord,
    RaftGroupId, ReassignmentState, RedundancyRecord, node_of,
};
use raft_group::{EpochBase, RecoveredGroup, Term};
use replica::RecoveredLog;
use runtime::{Mutant, fs};

use super::{BootError, StoredNode};
use crate::node::shard::Shard;

/// The marker file, next to the WAL streams.
const MARKER: &str = "goes-on-alone";
/// Most partitions that the report lists by name.
const NAMED_MAX: usize = 20;

/// A summary of the node's data, from which an operator decides whether to recover.
#[derive(Debug)]
pub struct RecoveryReport {
    cluster_id: String,
    node: NodeId,
    others: Vec<NodeId>,
    /// Per group: id, voters, term and index of the last local entry, and partition count.
    groups: Vec<(RaftGroupId, Vec<NodeId>, u64, u64, usize)>,
    /// Partitions that were being reassigned to this node, each with the end offset of its copy.
    arriving: Vec<String>,
    /// Partitions without a replica here.
    lost: Vec<String>,
    /// Partitions whose most recent batches are not in their segments, each with the reason.
    damaged: Vec<String>,
    /// Whether the format version can record the replication factors.
    keeps_factors: bool,
}

impl RecoveryReport {
    /// True if there are no other nodes to abandon.
    pub fn is_alone(&self) -> bool {
        self.others.is_empty() && self.groups.iter().all(|(_, voters, ..)| *voters == [self.node])
    }
}

fn numbers(nodes: &[NodeId]) -> String {
    let numbers: Vec<String> = nodes.iter().map(|node| node.0.to_string()).collect();
    numbers.join(", ")
}

/// The number of partitions, and the names of the first few.
fn count_and_names(partitions: &[String]) -> (usize, String) {
    let named: Vec<&str> = partitions.iter().take(NAMED_MAX).map(String::as_str).collect();
    let more = if partitions.len() > NAMED_MAX { ", ..." } else { "" };
    (partitions.len(), named.join(", ") + more)
}

impl fmt::Display for RecoveryReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "cluster {}, node {}", self.cluster_id, self.node.0)?;
        writeln!(f, "to be abandoned permanently: nodes {}", numbers(&self.others))?;
        writeln!(f, "this node's replicas, from which the cluster continues:")?;
        for (group, voters, term, index, partitions) in &self.groups {
            let what = match *group {
                METADATA_GROUP => "metadata".to_owned(),
                group => format!("raft group {group} with {partitions} partitions"),
            };
            let voters = numbers(voters);
            writeln!(f, "  {what}: voters {voters}; last entry {index} of term {term}")?;
        }
        writeln!(
            f,
            "lost: everything those nodes acknowledged after these entries; if another node \
             survives, start all survivors and use `millrace cluster recover`, which keeps them"
        )?;
        if !self.arriving.is_empty() {
            let (count, named) = count_and_names(&self.arriving);
            writeln!(
                f,
                "kept as far as copied: {count} partitions were being reassigned to this node: \
                 {named}"
            )?;
        }
        if !self.lost.is_empty() {
            let (count, named) = count_and_names(&self.lost);
            writeln!(f, "lost entirely: {count} partitions have no replica here: {named}")?;
        }
        if !self.damaged.is_empty() {
            let (count, named) = count_and_names(&self.damaged);
            writeln!(
                f,
                "damaged here, although counted in the entries: {count} partitions: {named}"
            )?;
        }
        let remedy = match self.keeps_factors {
            true => "topics regain their replication factors when enough nodes have joined",
            false => {
                "raise the replication factors with `millrace topic alter --replication`, because \
                 millrace.format.auto.finalize=false keeps the cluster from recording them"
            }
        };
        writeln!(f, "every partition is left with one replica; {remedy}")?;
        write!(
            f,
            "the data directories of the abandoned nodes must not be used again; new nodes join \
             with controller.quorum.bootstrap.servers"
        )
    }
}

fn marker_path(dir: &Path) -> PathBuf {
    dir.join(data_dir::PRIVATE).join(MARKER)
}

/// Inspects the data directory of a stopped node.
///
/// # Errors
/// [`BootError`].
pub async fn survey(config: &NodeConfig) -> Result<RecoveryReport, BootError> {
    let dir = &config.data_dir;
    let Some(StoredNode { cluster_id, image, groups, logs }) = StoredNode::read(config).await?
    else {
        let text = format!("{} is not the data directory of a node", dir.display());
        return Err(BootError::Metadata(text));
    };
    let mut report = build_report(&image, &groups, &logs, cluster_id, config.auto_finalize_format);
    let drives = super::drives::locate_drives(config).await?;
    for group in &groups {
        let lost = replica::describe_lost_runs(&drives, &logs, group).await.into_iter();
        let is_in_group =
            |id| image.placement_by_id(id).is_some_and(|it| it.group == group.raft_group);
        report.damaged.extend(lost.filter_map(|(id, text)| is_in_group(id).then_some(text)));
    }
    Ok(report)
}

fn build_report(
    image: &Image,
    found: &[RecoveredGroup],
    logs: &BTreeMap<PartitionId, RecoveredLog>,
    cluster_id: String,
    auto_finalize: bool,
) -> RecoveryReport {
    let partitions = |group: RaftGroupId| image.partitions().count(group);
    let describe = |group: &RecoveredGroup| {
        let voters = group.last_membership().voters;
        let voters = voters.into_iter().filter_map(node_of).collect();
        let (term, index) = group.last();
        (group.raft_group, voters, term.0, index.0, partitions(group.raft_group))
    };
    let (mut arriving, mut lost) = (Vec::new(), Vec::new());
    for topic in image.topics() {
        for (index, partition) in (0..).zip(topic.partitions.iter()) {
            let id = PartitionId { topic: topic.id, index };
            let name = format!("{}-{index}", topic.name);
            let copied = logs.get(&id).filter(|_| image.is_adding_replica(id, image.node));
            if let Some(log) = copied {
                arriving.push(format!("{name} up to offset {}", log.state.end_offset));
            } else if !image.voters(partition.group).contains(&image.node) {
                lost.push(name);
            }
        }
    }
    RecoveryReport {
        cluster_id,
        node: image.node,
        others: image.nodes.keys().copied().filter(|node| *node != image.node).collect(),
        groups: found.iter().map(describe).collect(),
        arriving,
        lost,
        damaged: Vec::new(),
        keeps_factors: auto_finalize || image.format_version() >= FormatVersion::V7,
    }
}

/// Writes the marker, so that the next start continues without all other nodes.
///
/// # Errors
/// [`BootError::DataDir`].
pub async fn abandon_other_nodes(config: &NodeConfig) -> Result<(), BootError> {
    let path = marker_path(&config.data_dir);
    let written = fs::write_atomic(&path, b"all other nodes are given up\n").await;
    written.map_err(|source| DataDirError::Io { action: "write", path, source }.into())
}

/// Whether the marker exists.
pub(super) async fn is_requested(dir: &Path) -> Result<bool, DataDirError> {
    let path = marker_path(dir);
    fs::exists(&path).await.map_err(|source| DataDirError::Io { action: "look for", path, source })
}

/// Records in the metadata that this node is the only voter of its groups, checkpoints every shard
/// and removes the marker. Afterwards the node is ordinary: new groups may have other members.
pub(super) async fn complete(shard: &Rc<Shard>) -> Result<(), BootError> {
    let copied = join_all(shard.shards().map(|to| {
        shard.on(
            to,
            |there| async move { there.replicas.reassigned.started_adding_replicas().await },
        )
    }))
    .await;
    let copied: BTreeMap<PartitionId, i32> = copied.into_iter().flatten().collect();
    let auto_finalize = shard.node.config.auto_finalize_format;
    let change = move |image: &Image| {
        let records = [records(image, &copied), factor_records(image, auto_finalize)].concat();
        Change { records, response: () }
    };
    let changed = shard.cluster.metadata_writer.change_metadata(change);
    changed.await.map_err(|e| BootError::Metadata(e.to_string()))?;
    // Groups must apply all their entries first, or they would wait for lost metadata.
    let ready = shard
        .shards()
        .map(|to| shard.on(to, |there| async move { there.cluster.startup.groups_ready().await }));
    for result in join_all(ready).await {
        result?;
    }
    let stored = shard.shards().map(|to| {
        shard.on(to, |there| async move { there.replicas.checkpointer.checkpoint_now().await })
    });
    for result in join_all(stored).await {
        result?;
    }
    let path = marker_path(&shard.node.config.data_dir);
    let removed = async {
        fs::remove_file(&path).await?;
        fs::sync_dir(&shard.node.config.data_dir.join(data_dir::PRIVATE)).await
    };
    let io = |source| DataDirError::Io { action: "remove", path: path.clone(), source };
    removed.await.map_err(io)?;
    shard.node.is_recovering_alone.store(false, Ordering::Relaxed);
    tracing::warn!("abandoned all other nodes; this node continues from its local data");
    Ok(())
}

/// The records that make this node the whole cluster. `copied` holds the partitions that were being
/// reassigned here and have local data, each with its newest known leader epoch.
fn records(image: &Image, copied: &BTreeMap<PartitionId, i32>) -> Vec<MetadataRecord> {
    let me = image.node;
    let end_move = |(id, moving): (&PartitionId, &ReassignmentState)| {
        let PartitionId { topic, index } = *id;
        match copied.get(id).filter(|_| image.is_adding_replica(*id, me)) {
            Some(epoch) => {
                let partition = taken_over(image, moving, *epoch);
                MetadataRecord::FinishReassignment { topic, index, partition }
            }
            None => MetadataRecord::CancelReassignment { topic, index },
        }
    };
    let mut records: Vec<MetadataRecord> = image.reassignments.iter().map(end_move).collect();
    let mut image = image.clone();
    records.iter().for_each(|record| image.apply(record).expect("it was made for this image"));
    for (group, view) in &image.groups {
        let is_mine = *group != METADATA_GROUP && view.voters.contains(&me);
        if is_mine && *view.voters != [me] {
            records.push(MetadataRecord::ChangeRaftGroup { group: *group, voters: vec![me] });
        }
    }
    let others: Vec<NodeId> = image.nodes.keys().copied().filter(|node| *node != me).collect();
    let mut unused: Vec<RaftGroupId> =
        others.iter().flat_map(|node| image.unused_groups_of(*node)).collect();
    unused.sort();
    unused.dedup();
    let is_elsewhere = |group: &RaftGroupId| {
        image.groups.get(group).is_some_and(|view| !view.voters.contains(&me))
    };
    let gone = unused.into_iter().filter(is_elsewhere);
    let end = |group| MetadataRecord::ChangeRaftGroup { group, voters: Vec::new() };
    records.extend(gone.map(end));
    records.extend(takeover(&image, &others.into_iter().collect(), me));
    records
}

/// The records that make topics regain the replicas that `image` still assigns to them. They follow
/// those that expel the other nodes, after which no older build can object to the format version.
fn factor_records(image: &Image, auto_finalize: bool) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    if image.format_version() < FormatVersion::V7 {
        if !auto_finalize {
            return records;
        }
        records.push(MetadataRecord::FinalizeFormat { version: FormatVersion::LATEST });
    }
    for topic in image.topics().filter(|_| !Mutant::RecoveryForgetsFactor.is_on()) {
        let replicas = |(index, partition): (i32, &PartitionRecord)| {
            let moving = image.reassignment_of(PartitionId { topic: topic.id, index });
            image.voters(moving.map_or(partition.group, |moving| moving.to)).len()
        };
        let factor = (0..).zip(topic.partitions.iter()).map(replicas).max().unwrap_or(0);
        // A repeated or a second recovery finds fewer replicas than the first.
        if factor > image.redundancy.factor(topic.id).unwrap_or(1) {
            records.push(RedundancyRecord::regain(topic.id, factor));
        }
    }
    records
}

/// The partition's record in the target group of its reassignment.
fn taken_over(image: &Image, moving: &ReassignmentState, epoch: i32) -> PartitionRecord {
    let term = Term(image.groups.get(&moving.to).map_or(0, |to| to.term));
    let epoch_base = EpochBase::adopt(epoch.saturating_add(EpochBase::EPOCHS_SKIPPED), term).0;
    PartitionRecord { group: moving.to, epoch_base }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use metadata::TopicId;

    const TOPIC: TopicId = TopicId([7; 16]);

    /// Four partitions are being reassigned when nodes 2 and 3 are lost: three to node 1, which has
    /// part of the first two, and one away from it.
    fn image() -> Image {
        let (config, _) = NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
        let mut image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
        let groups: [&[i32]; 3] = [&[2], &[1, 3], &[1]];
        let nodes = |ids: &[i32]| ids.iter().copied().map(NodeId).collect();
        let groups = (1..).map(RaftGroupId).zip(groups);
        let mut records: Vec<MetadataRecord> = groups
            .map(|(group, voters)| MetadataRecord::CreateRaftGroup { group, voters: nodes(voters) })
            .collect();
        let register =
            |node| MetadataRecord::RegisterNode { node, rack: None, endpoints: Vec::new() };
        records.extend([1, 2, 3].map(NodeId).map(register));
        let partition = |group| PartitionRecord { group: RaftGroupId(group), epoch_base: 0 };
        records.push(MetadataRecord::CreateTopic {
            topic: TOPIC,
            name: "t".to_owned(),
            partitions: [1, 1, 1, 3].map(partition).to_vec(),
            configs: Vec::new(),
        });
        for (index, to) in (0..).zip([2, 2, 2, 1].map(RaftGroupId)) {
            records.push(MetadataRecord::BeginReassignment { topic: TOPIC, index, to, id: 0 });
        }
        records.iter().for_each(|record| image.apply(record).unwrap());
        image
    }

    #[test]
    fn the_replication_factor_is_recorded_once_and_only_if_the_format_version_may_rise() {
        let mut image = image();
        assert_eq!(factor_records(&image, false), []);
        for _ in 0..2 {
            let all = [records(&image, &BTreeMap::new()), factor_records(&image, true)].concat();
            image.apply_all(&all).unwrap();
            assert_eq!(image.redundancy.factor(TOPIC), Some(2));
        }
    }

    #[test]
    fn a_reassignment_to_this_node_completes_if_any_data_was_copied() {
        let mut image = image();
        let id = |index| PartitionId { topic: TOPIC, index };
        let copied = BTreeMap::from([(id(0), 4), (id(1), 90)]);
        for record in records(&image, &copied) {
            image.apply(&record).unwrap();
        }
        let group = |index| image.group_of(id(index)).unwrap().0;
        assert_eq!([0, 1, 2, 3].map(group), [2, 2, 1, 3]);
        assert!(image.reassignments.is_empty());
        assert_eq!(image.voters(RaftGroupId(2)), [NodeId(1)], "node 1 is the only voter");
        let epoch = image.placement_by_id(id(1)).unwrap().leader_epoch;
        assert!(epoch > 90, "clients have seen epoch 90, but the new epoch is {epoch}");
    }
}
