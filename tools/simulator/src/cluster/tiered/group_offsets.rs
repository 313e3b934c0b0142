//! Check: if the cluster were lost now, no restored group would skip work. Each transaction up to a
//! group's restored offset has all its output in the restored topics.

use std::collections::BTreeMap;

use remote_archive::{Archive, ArchiveError, PointInTime, RestoredGroups};

use super::{backup, is_tiered, restore};
use crate::cluster::Cluster;
use crate::cluster::ledger::Step;
use crate::cluster::topic_kind::TopicKind;

pub const KEPT: &str = "a restored group kept its progress";
pub const REWOUND: &str = "a restore moved a group back to a restore point";

/// Restores the bucket as it is, up to a time. Returns the number of transactions that would repeat.
pub fn check(cluster: &Cluster, until_ms: Option<i64>) -> Option<usize> {
    cluster.commits.borrow().steps.first()?;
    let archive = restore::open(&cluster.store.state().objects)?;
    archive.manifests.newest.as_ref()?;
    // A restore that stops at lost records restores no offsets; `restore.rs` checks those.
    check_archive(cluster, &archive, until_ms.map(PointInTime::new)).ok()
}

pub(super) fn check_archive(
    cluster: &Cluster,
    archive: &Archive,
    mut until: Option<PointInTime>,
) -> Result<usize, ArchiveError> {
    let (plan, offsets, mut topics) = (&cluster.plan, archive.offsets()?.0, BTreeMap::new());
    for topic in &archive.catalog.topics {
        let name = topic.name.as_str();
        let is_uploaded = is_tiered(plan, name) || backup::config(plan, name).is_some();
        let is_used = cluster.partitions.borrow().iter().any(|at| at.0 == name);
        // Compaction removes output, and a power cut takes that of a memory topic.
        if is_uploaded
            && is_used
            && !matches!(TopicKind::of(name), TopicKind::Compacted | TopicKind::Memory)
        {
            let mut partitions = archive.partitions(topic, &offsets)?;
            if let Some(until) = &mut until {
                partitions.iter_mut().try_for_each(|it| until.cut(archive, it).map(drop))?;
            }
            topics.insert(name, (topic.id, partitions));
        }
    }
    let by_id = topics.values().map(|(id, partitions)| (*id, &partitions[..])).collect();
    let groups = RestoredGroups::choose(archive, &by_id, until.as_ref())?;
    let mut restored = BTreeMap::new();
    for (name, (_, partitions)) in &topics {
        for (index, partition) in (0..).zip(partitions) {
            restored.insert(
                (name.to_string(), index),
                restore::read(archive, partition, until.as_ref())?,
            );
        }
    }
    let mut repeated = 0;
    for Step { group, next: (input, next), output } in &cluster.commits.borrow().steps {
        if restored.get(input).is_none_or(|it| *next <= it.offsets.start) {
            continue;
        }
        let at = (topics[input.0.as_str()].0, input.1);
        let own = groups
            .offsets
            .get(group)
            .into_iter()
            .flatten()
            .find(|it| (it.safe.topic, it.safe.index) == at);
        if own.is_none_or(|it| it.safe.offset < *next) {
            if own.is_some_and(|it| it.latest.offset >= *next) {
                cluster.mark(REWOUND);
            }
            repeated += 1;
            continue;
        }
        cluster.mark(KEPT);
        let lacking = output.iter().find(|(at, offset)| {
            restored
                .get(at)
                .is_some_and(|it| *offset >= it.offsets.start && !it.committed.covers(*offset))
        });
        if let Some(record) = lacking {
            cluster.violation(format!(
                "{group} is restored at or after {next} of {input:?} without its output {record:?}"
            ));
        }
    }
    Ok(repeated)
}
