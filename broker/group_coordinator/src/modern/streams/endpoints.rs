//! Which member serves interactive queries for which input partitions.
//!
//! Members echo the epoch of the information that they have. The epoch is a hash of the
//! information, so it stays valid when the coordinator moves.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use coordinator_core::ClusterMetadata;

use crate::modern::target::StableHasher;
use crate::modern::{
    CurrentAssignment, EndpointPartitions, GroupHeartbeatRequest, ModernGroup, Source,
    StreamsResponse, TaskRole, by_source,
};

/// Adds the endpoints of all members to a response, unless the member already knows them.
pub(in crate::modern) fn add_endpoints(
    group: &mut ModernGroup,
    request: &GroupHeartbeatRequest,
    metadata: &dyn ClusterMetadata,
    response: &mut StreamsResponse,
) {
    let epoch = group.streams.endpoints_epoch.unwrap_or_else(|| {
        let mut hasher = StableHasher::default();
        for (endpoint, current) in endpoints(group) {
            endpoint.hash(&mut hasher);
            current.assigned.keys().for_each(|unit| unit.hash(&mut hasher));
        }
        (hasher.finish() >> 33) as i32
    });
    group.streams.endpoints_epoch = Some(epoch);
    response.endpoints_epoch = epoch;
    if epoch != request.streams.endpoints_epoch {
        let describe = |(endpoint, current): (&(Arc<str>, u16), _)| EndpointPartitions {
            endpoint: endpoint.clone(),
            active: input_partitions(group, current, TaskRole::Active, metadata),
            standby: input_partitions(group, current, TaskRole::Standby, metadata),
        };
        response.endpoints = Some(endpoints(group).map(describe).collect());
    }
}

fn endpoints(group: &ModernGroup) -> impl Iterator<Item = (&(Arc<str>, u16), &CurrentAssignment)> {
    group.members.iter().filter_map(|(id, member)| {
        Some((member.streams.as_ref()?.endpoint.as_ref()?, group.current(id)))
    })
}

/// The partitions that a member's tasks of one role consume, by topic.
fn input_partitions(
    group: &ModernGroup,
    current: &CurrentAssignment,
    role: TaskRole,
    metadata: &dyn ClusterMetadata,
) -> Vec<(Arc<str>, Vec<i32>)> {
    let mut topics = Vec::new();
    for (source, tasks) in by_source(current.assigned.keys()) {
        if let (Source::Tasks(held_as, id), Some(topology)) = (source, &group.topology)
            && let Some(position) = topology.position(id).filter(|_| *held_as == role)
        {
            let inputs = topology.subtopologies[position].inputs();
            for topic in inputs.filter_map(|name| metadata.topic(name)) {
                let partitions = tasks.iter().copied().filter(|task| *task < topic.partitions);
                topics.push((topic.name, partitions.collect()));
            }
        }
    }
    topics
}
