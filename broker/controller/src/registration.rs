//! The records that form a cluster, and those that register a node.
//!
//! A node id belongs to the first data directory that used it; any other directory is rejected.

use metadata::{BrokerRecord, Image, METADATA_GROUP, MetadataRecord, NodeId};

use crate::Change;

/// The cluster id and the metadata group, if missing; a new metadata leader's first change. `new_id`
/// is the id of the leader's data directory if there is one, else a random one.
pub fn form_cluster(
    image: &Image,
    voters: Vec<NodeId>,
    new_id: impl FnOnce() -> String,
) -> Change<()> {
    let mut records = Vec::new();
    // A formerly standalone node has the cluster id in its directory; others learn it from the log.
    let was_alone = image.nodes.values().all(|node| node.peering.is_none());
    let is_formed = image.groups.contains_key(&METADATA_GROUP);
    // A node that has missed the id of a formed cluster must not commit a second one, which would
    // stop every other node.
    if !is_formed || was_alone && !image.cluster_id.is_empty() {
        let id = new_id();
        let id = if image.cluster_id.is_empty() { id } else { image.cluster_id.to_string() };
        records.push(MetadataRecord::ClusterId { id });
        records.push(MetadataRecord::CreateRaftGroup { group: METADATA_GROUP, voters });
    }
    Change { records, response: () }
}

/// Validates a registration and returns its records.
pub fn register(
    image: &Image,
    record: BrokerRecord,
    is_broker: bool,
) -> Change<Result<(), String>> {
    let reject = |reason| Change { records: Vec::new(), response: Err(reason) };
    if let Err(reason) = image.check_directory(record.node, record.directory) {
        return reject(reason);
    }
    // Retire the unused groups in which an earlier directory of this node id had a replica: an
    // empty replica must not vote in them.
    let is_new = image.removed.get(&record.node).is_some_and(|removed| {
        removed.node.peering.as_ref().is_some_and(|peering| peering.directory != record.directory)
    });
    let unused =
        if is_new || !is_broker { image.unused_groups_of(record.node) } else { Vec::new() };
    let mut data_groups = image.groups.iter().filter(|(id, _)| **id != METADATA_GROUP);
    if !is_broker
        && data_groups.any(|(id, it)| it.voters.contains(&record.node) && !unused.contains(id))
    {
        return reject(format!(
            "node {node} hosts replicas and cannot be a controller only; start it with \
             process.roles=broker,controller and its client listeners, run `millrace cluster drain \
             {node}`, then change its role",
            node = record.node.0
        ));
    }
    let end = |group| MetadataRecord::ChangeRaftGroup { group, voters: Vec::new() };
    let mut records: Vec<MetadataRecord> = unused.into_iter().map(end).collect();
    records.push(match is_broker {
        true => MetadataRecord::RegisterBroker(record),
        false => MetadataRecord::RegisterController(record),
    });
    Change { records, response: Ok(()) }
}
