//! Check: `min.insync.replicas` replicas have a record on disk when it is acknowledged.

use super::{Cluster, TopicPartition};
use crate::shared::payload;
use checker::{Observation, OpId};

/// One in this many batches is checked.
const SAMPLE_INTERVAL: u64 = 8;
/// The length of the record prefix to search for; a shorter one could match other data.
const BYTES: std::ops::RangeInclusive<usize> = 16..=64;

/// Records in the history how many disks hold one of the values that `op` sent to a partition. Only
/// bytes that would survive a power cut at this moment count.
pub fn count(cluster: &Cluster, at: &TopicPartition, op: OpId, values: &[u64]) {
    let plan = &cluster.plan;
    if !plan.all_in_sync() || !plan.keeps_copies() || cluster.below(SAMPLE_INTERVAL) > 0 {
        return;
    }
    let topic = plan.topics.iter().enumerate().find(|(nth, _)| format!("t{nth}") == at.0);
    let Some((_, topic)) = topic else { return };
    let sent = values.iter().map(|value| (*value, payload(*value, plan.value_bytes)));
    let Some((value, bytes)) = sent.into_iter().find(|(_, bytes)| bytes.len() >= *BYTES.start())
    else {
        return;
    };
    let wanted = &bytes[..bytes.len().min(*BYTES.end())];
    let on_disk = cluster.nodes.iter().filter(|node| {
        node.with_disk(|disk| {
            let files = disk.files("*.wal").into_iter().chain(disk.files(".log"));
            files.filter_map(|path| disk.stable(path)).any(|file| holds(&file, wanted))
        })
    });
    let copies = on_disk.count() as u32;
    cluster.mark("replicas of an acknowledged record were counted");
    let mut history = cluster.history.borrow_mut();
    let partition = history.partition(&format!("{}-{}", at.0, at.1));
    let wanted = topic.replication as u32;
    history.observe(op, Observation::Copies { partition, value, copies, wanted });
}

fn holds(file: &[u8], wanted: &[u8]) -> bool {
    memchr::memmem::find(file, wanted).is_some()
}
