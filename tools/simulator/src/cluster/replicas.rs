//! Check after healing: replicas store identical batches, regardless of segment boundaries.

use std::collections::BTreeMap;
use std::rc::Rc;

use record::{BatchHeader, BatchView, Decompressor};

use super::liveness::partition_of;
use super::topic_kind::TopicKind;
use super::{Cluster, TopicPartition};

/// Compares the batches in the segments of all nodes, by partition and base offset. A file counts
/// up to the point where a crash or fault truncated or corrupted it. Compacted topics are skipped,
/// because each node compacts independently.
pub fn are_the_same(cluster: &Rc<Cluster>) {
    let mut seen: BTreeMap<(TopicPartition, i64), (usize, Vec<u8>)> = BTreeMap::new();
    let mut compared = 0;
    for (index, node) in cluster.nodes.iter().enumerate() {
        for path in node.with_disk(|disk| disk.files(".log")) {
            let Some((topic, partition)) = partition_of(&path) else { continue };
            let is_internal = topic.starts_with("__") || topic == registry_log::TOPIC;
            let may_be_compacted =
                [super::topic_copy::TOPIC, super::tombstones::TOPIC, super::erasure::KEYS_TOPIC]
                    .contains(&topic)
                    || super::link::is_compacted_site(&cluster.plan, topic);
            let source = topic.strip_prefix(super::link::PREFIX).unwrap_or(topic);
            if is_internal || may_be_compacted || TopicKind::of(source) == TopicKind::Compacted {
                continue;
            }
            let content = node.with_disk(|disk| disk.read(&path)).unwrap_or_default();
            let mut rest = &content[..];
            while let Ok(batch) = BatchView::parse(rest)
                && batch.verify_crc().is_ok()
            {
                let header = batch.header;
                let bytes = &rest[..header.size];
                let at = ((topic.to_owned(), partition), header.base_offset);
                match seen.get(&at) {
                    None => drop(seen.insert(at, (index, bytes.to_vec()))),
                    Some((_, first)) if first == bytes => compared += 1,
                    Some((_, first)) if is_trimmed(first, &batch) => {
                        cluster.mark("one replica had erased more of a batch than another");
                    }
                    Some((other, _)) => {
                        let offset = header.base_offset;
                        cluster.violation(format!(
                            "nodes {other} and {index} have different batches at {offset} of {topic}-{partition}"
                        ));
                        return;
                    }
                }
                rest = &rest[header.size..];
            }
        }
    }
    if compared > 0 {
        cluster.mark("replicas were compared");
    }
}

/// Whether one of two batches is the other without its first records.
fn is_trimmed(one: &[u8], other: &BatchView<'_>) -> bool {
    let one = BatchView::parse(one).expect("it was parsed before");
    let identity = |it: &BatchHeader| {
        (it.partition_leader_epoch, it.last_offset_delta, it.base_timestamp, it.producer_id)
    };
    let records = |batch: &BatchView<'_>| {
        let mut decompressor = Decompressor::default();
        let records = batch.plain_records(&mut decompressor).expect("the checksum is valid");
        let values = records.flatten().map(|it| (it.offset_delta, it.value.map(<[u8]>::to_vec)));
        Vec::from_iter(values)
    };

    let (ours, theirs) = (records(&one), records(other));
    identity(&one.header) == identity(&other.header)
        && ours.len() != theirs.len()
        && (ours.ends_with(&theirs) || theirs.ends_with(&ours))
}
