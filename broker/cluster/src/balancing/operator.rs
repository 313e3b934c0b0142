//! Records what an operator reassigns, so that the balancer does not undo it.

use std::collections::BTreeSet;

use config::{BalancerConfig, BalancerMode};
use metadata::{BalancerRecord, FormatVersion, Image, MetadataRecord, NodeId, PartitionId};

/// The records to commit after an operator's `records`: a hold on the partitions that they reassign
/// or cancel, and a mark on each node that they leave without replicas. None while the balancer is
/// off.
pub fn operator_holds(
    image: &Image,
    records: &[MetadataRecord],
    now_ms: i64,
) -> Vec<MetadataRecord> {
    let config = BalancerConfig::of(image.defaults());
    if config.mode == BalancerMode::Off || image.format_version() < FormatVersion::V5 {
        return Vec::new();
    }
    let changed = records.iter().filter_map(|record| match *record {
        MetadataRecord::BeginReassignment { topic, index, .. }
        | MetadataRecord::CancelReassignment { topic, index } => Some(PartitionId { topic, index }),
        _ => None,
    });
    let changed: BTreeSet<PartitionId> = changed.collect();
    let mut after = image.clone();
    if changed.is_empty() || after.apply_all(records).is_err() {
        return Vec::new();
    }
    let (mut losing, mut gaining) = (BTreeSet::new(), BTreeSet::new());
    for reassignment in changed.iter().filter_map(|id| after.reassignment(*id)) {
        losing.extend(reassignment.removing);
        gaining.extend(reassignment.adding);
    }
    let drained = losing.into_iter().filter(|node| ends_empty(&after, *node)).filter_map(|node| {
        let epoch = image.nodes.get(&node)?.peering.as_ref()?.epoch;
        Some(BalancerRecord::Drained { node, epoch: Some(epoch) })
    });
    let refilled = gaining.into_iter().filter(|node| image.is_drained(*node));
    let refilled = refilled.map(|node| BalancerRecord::Drained { node, epoch: None });
    let until_ms = now_ms.saturating_add(config.operator_hold_ms);
    let hold = BalancerRecord::Hold { partitions: changed.into_iter().collect(), until_ms };
    drained.chain(refilled).chain([hold]).map(MetadataRecord::Balancer).collect()
}

/// Whether `node` has no replica once all reassignments have finished.
fn ends_empty(image: &Image, node: NodeId) -> bool {
    let mut groups = image.groups.iter().filter(|(_, group)| group.voters.contains(&node));
    groups.all(|(group, _)| {
        image.reassignments.targets().count(*group) == 0
            && image.partitions().of(*group).all(|id| image.reassignment_of(id).is_some())
    })
}
