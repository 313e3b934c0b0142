//! An image as the records that recreate it: the snapshot of the metadata log.
//!
//! Each part of the image is destructured without `..`, here and in the `to_records` of its own
//! file, so that a new field does not compile until it is stored or declared volatile or derived.
//! The golden tests check that the effect of every record survives a snapshot.

use crate::balancer_state::BalancerRecord;
use crate::capacity::CapacityRecord;
use crate::drives::DriveRecord;
use crate::format_version::FormatVersion;
use crate::group_leaders::RaftGroupView;
use crate::image::{Image, Topic};
use crate::record::MetadataRecord;
use crate::remote::RemoteRecord;

impl Topic {
    pub(crate) fn to_records(&self) -> impl Iterator<Item = MetadataRecord> {
        // `config` and `internal` are derived, and `deletion_record` stores `deletion`.
        let Topic { id, name, partitions, overrides, origin, deletion: _, config: _, internal: _ } =
            self;
        let create = MetadataRecord::CreateTopic {
            topic: *id,
            name: name.to_string(),
            partitions: partitions.to_vec(),
            configs: overrides.iter().map(|(k, v)| (k.into(), v.into())).collect(),
        };
        let origin = origin.iter().filter(|_| !runtime::Mutant::ReadOnlyNotInSnapshot.is_on());
        let origin = origin.flat_map(|origin| origin.to_records(*id));
        [create].into_iter().chain(origin).chain(self.deletion_record())
    }
}

impl Image {
    /// The records that recreate this image (leadership is not part of it).
    pub fn to_records(&self) -> Vec<MetadataRecord> {
        let (mut out, after) = records_around_topics(self);
        out.extend(self.topics().flat_map(|topic| topic.to_records()));
        out.extend(after);
        out
    }
}

/// The records that precede those of the topics, and the records that follow them.
pub(crate) fn records_around_topics(image: &Image) -> (Vec<MetadataRecord>, Vec<MetadataRecord>) {
    let Image {
        format_version,
        cluster_id,
        nodes,
        removed,
        partition_limits,
        drive_failures,
        deleted_topics,
        deletion_losses,
        groups,
        reassignments,
        unclean,
        balancer,
        redundancy,
        lagging,
        links,
        configs,
        security,
        remote_directory,
        remote_ownership,
        next_producer_id,
        // The caller adds the topics, and stores the index beside the snapshot.
        topics: _,
        index: _,
        // Local to this node.
        version: _,
        node: _,
        shards: _,
        file_defaults: _,
        // Volatile.
        controller: _,
        suspected_leaders: _,
        silent_leaders: _,
        offline: _,
        // Derived.
        has_shard_endpoints: _,
    } = image;

    let mut before = Vec::new();
    if *format_version > FormatVersion::V1 {
        before.push(MetadataRecord::FinalizeFormat { version: *format_version });
    }
    if nodes.values().any(|node| node.peering.is_some()) {
        before.push(MetadataRecord::ClusterId { id: cluster_id.to_string() });
    }
    before.extend(nodes.iter().map(|(id, node)| node.to_record(*id)));
    before.extend(removed.iter().flat_map(|(id, node)| node.to_records(*id)));
    before.extend(partition_limits.iter().map(|(&node, &partitions_max)| {
        MetadataRecord::Capacity(CapacityRecord::Partitions { node, partitions_max })
    }));
    before.extend(
        drive_failures
            .iter()
            .map(|(&drive, &count)| MetadataRecord::Drive(DriveRecord::Failures { drive, count })),
    );
    before.extend(deleted_topics.to_record());
    for (group, view) in groups {
        // Leadership is volatile, and the shard is local to this node.
        let RaftGroupView { voters, first_leader, leader: _, term: _, isr: _, shard: _ } = view;
        before.push(MetadataRecord::CreateRaftGroup { group: *group, voters: voters.to_vec() });
        before.extend(first_leader.map(|node| BalancerRecord::first_leader(*group, node)));
    }

    let mut after = reassignments.to_records();
    after.extend(unclean.to_records(image));
    after.extend(balancer.to_records());
    after.extend(redundancy.to_records());
    after.extend(lagging.to_records());
    after.extend(links.to_records().map(MetadataRecord::Link));
    after.extend(configs.to_records());
    if !runtime::Mutant::SecurityNotInSnapshot.is_on() {
        after.extend(security.to_records().into_iter().map(MetadataRecord::Security));
    }
    after.extend(links.owner_records().map(MetadataRecord::Link));
    let directory = remote_directory.iter().map(|name| name.to_string());
    after.extend(directory.map(|name| MetadataRecord::Remote(RemoteRecord::Directory(name))));
    after.extend(remote_ownership.clone().map(RemoteRecord::Ownership).map(MetadataRecord::Remote));
    let losses = deletion_losses.iter().cloned().map(RemoteRecord::DeletionLoss);
    after.extend(losses.map(MetadataRecord::Remote));
    after.push(MetadataRecord::ProducerIds { next: *next_producer_id });
    (before, after)
}
