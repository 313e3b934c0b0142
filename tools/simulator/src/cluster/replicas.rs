//! After healing: replicas have the same in their segments, byte for byte, wherever their files begin and end.

use std::collections::BTreeMap;
use std::rc::Rc;

use record::BatchView;

use super::judge::partition_of;
use super::topic_kind::TopicKind;
use super::{At, Cluster};

/// Compares the batches that stand in segments of all nodes, by partition and first offset. A file counts up to where a
/// crash or a fault has cut or changed it. Compacted topics are left out: each node compacts for itself.
pub fn are_the_same(cluster: &Rc<Cluster>) {
    let mut seen: BTreeMap<(At, i64), (usize, Vec<u8>)> = BTreeMap::new();
    let mut compared = 0;
    for (index, node) in cluster.nodes.iter().enumerate() {
        for path in node.with_disk(|disk| disk.files(".log")) {
            let Some((topic, partition)) = partition_of(&path) else { continue };
            if topic.starts_with("__") || TopicKind::of(topic) == TopicKind::Compacted {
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
