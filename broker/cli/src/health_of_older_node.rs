//! The availability of a cluster whose node does not report it, as before release 0.4.
//!
//! A rolling upgrade waits for health between two restarts, so the command must not pass such a
//! cluster unchecked. This file only gathers the facts with Kafka's APIs; the rules are the broker's.

use std::collections::BTreeSet;

use client::{Client, ClientError, DiskSpace, ErrorCode, Leadership, Registered};
use controller::health::{Availability, Replicas, Summary};
use metadata::NodeId;

use crate::health::Probes;

pub fn summary(
    client: &mut Client,
    probes: &Probes,
    stale: &[i32],
) -> Result<Summary, ClientError> {
    let (has_majority, controllers) = match client.dedicated_controllers() {
        Err(error) if error.code() == Some(ErrorCode::NotLeaderOrFollower) => (false, Vec::new()),
        controllers => (true, controllers?),
    };
    let brokers = client.registered_nodes()?;
    let all = |nodes: &[Registered]| ids(nodes.iter().map(|it| &it.id));
    let dead = |nodes: &[Registered]| -> BTreeSet<NodeId> {
        ids(nodes.iter().filter(|it| !it.alive).map(|it| &it.id))
    };
    let fenced = &dead(&brokers) | &dead(&controllers);
    let full = probes.volumes.iter().filter(|(_, it)| is_low(it));
    let mut availability = Availability {
        has_majority,
        brokers: all(&brokers),
        controllers: all(&controllers),
        silent: &fenced | &ids(&probes.unreachable),
        fenced,
        cut_off: ids(stale),
        full_disks: ids(full.map(|(node, _)| node)),
        maintenance: ids(&Leadership::of(client).overview()?.nodes_in_maintenance),
        ..Availability::default()
    };
    let mut partitions = client.partition_statuses()?;
    for moving in if has_majority { client.reassignments()? } else { Vec::new() } {
        let key = (&moving.topic, moving.partition);
        if let Ok(at) = partitions.binary_search_by(|it| (&it.topic, it.partition).cmp(&key)) {
            partitions[at].replicas.retain(|node| !moving.adding.contains(node));
        }
    }
    for it in partitions {
        let [assigned, in_sync, offline]: &[Vec<NodeId>; 3] =
            &[&it.replicas, &it.in_sync, &it.offline].map(ids);
        let replicas =
            Replicas { leader: it.leader.map(NodeId), assigned, in_sync, in_sync_min: 1 };
        availability.add_partition(&it.topic, it.partition, &replicas, offline);
    }
    // Without `min.insync.replicas`, the counts would call a partition writable that is not.
    Ok(Summary { topics: None, ..availability.summary() })
}

fn ids<'a, T: FromIterator<NodeId>>(nodes: impl IntoIterator<Item = &'a i32>) -> T {
    nodes.into_iter().copied().map(NodeId).collect()
}

/// Below the smallest default reserve. Such a node does not report its actual reserve.
fn is_low(volume: &DiskSpace) -> bool {
    volume.usable_bytes < (volume.total_bytes / 8).min(256 << 20)
}
