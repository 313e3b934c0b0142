//! Combines the nodes' reports about backups, for `millrace backup` and the console.

use std::collections::{BTreeMap, BTreeSet};

use client::{BackupMode, Client, ClientError, NodeBackups, PartitionBackup, UploadLoss};

/// What a leader reports about a partition.
#[derive(Clone)]
pub(crate) struct Report {
    pub backup: PartitionBackup,
    pub loss: Option<UploadLoss>,
}

impl Report {
    /// The offset at which the next upload begins; `None` until the leader has read the store.
    pub fn upload_end(&self) -> Option<i64> {
        self.loss.map(|it| it.upload_end).or(self.backup.uploaded_end)
    }

    fn lacking_offsets(&self) -> Option<i64> {
        Some(self.backup.end - self.upload_end()? + self.loss.map_or(0, |it| it.offsets))
    }
}

/// What a restore would lack of some partitions. A figure is `None` unless it is known for all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupLag {
    pub offsets: Option<i64>,
    /// The age of the oldest record that is not uploaded, or 0.
    pub age_ms: Option<i64>,
}

impl BackupLag {
    fn of<'a>(reports: impl Iterator<Item = Option<&'a Report>> + Clone) -> BackupLag {
        BackupLag {
            offsets: reports.clone().map(|it| it?.lacking_offsets()).sum(),
            age_ms: reports.map(|it| it?.backup.age_ms).reduce(|a, b| Some(a?.max(b?))).flatten(),
        }
    }
}

/// The reports of the nodes that have responded.
pub struct BackupSurvey {
    /// For each partition of each topic that is not internal, its leader and that node's report.
    pub(crate) topics: BTreeMap<String, Vec<Option<(i32, Report)>>>,
    /// The fingerprint of each node's key.
    pub(crate) keys: BTreeMap<i32, Option<String>>,
}

impl BackupSurvey {
    /// A survey of the topics that `client` may describe, without reports yet.
    pub fn new(client: &mut Client) -> Result<BackupSurvey, ClientError> {
        let topics = client.topics()?.into_iter().filter(|topic| !topic.internal);
        let topics = topics.map(|topic| (topic.name, vec![None; topic.partitions])).collect();
        Ok(BackupSurvey { topics, keys: BTreeMap::new() })
    }

    pub fn add(&mut self, node: i32, report: NodeBackups) {
        self.keys.insert(node, report.key_fingerprint.clone());
        for it in &report.partitions {
            let topic = self.topics.get_mut(&it.topic);
            // A deposed leader may not know it yet.
            if let Some(slot) = topic.and_then(|topic| topic.get_mut(it.index as usize))
                && slot.as_ref().is_none_or(|(_, other)| other.backup.end < it.end)
            {
                *slot = Some((node, Report { backup: it.clone(), loss: report.loss(it) }));
            }
        }
    }

    /// Each topic by name, with its mode if any of its partitions has reported.
    pub fn topics(&self) -> impl Iterator<Item = (&str, Option<BackupMode>, BackupLag)> {
        self.topics.iter().map(|(name, partitions)| {
            let reports = partitions.iter().map(|it| it.as_ref().map(|(_, report)| report));
            (name.as_str(), self.mode(name), BackupLag::of(reports))
        })
    }

    /// Each node that has reported, with the number and the lag of the partitions that it uploads.
    pub fn nodes(&self) -> impl Iterator<Item = (i32, usize, BackupLag)> {
        self.keys.keys().map(|node| {
            let all = self.topics.values().flatten().flatten();
            let own =
                all.filter(|(leader, it)| leader == node && it.backup.mode != BackupMode::None);
            (*node, own.clone().count(), BackupLag::of(own.map(|(_, report)| Some(report))))
        })
    }

    /// `None` if no partition of the topic has reported.
    pub(crate) fn mode(&self, topic: &str) -> Option<BackupMode> {
        self.topics.get(topic)?.iter().flatten().map(|(_, it)| it.backup.mode).max()
    }

    /// The partitions whose uploads lack offsets that no further upload supplies.
    pub(crate) fn losses(&self) -> impl Iterator<Item = (&PartitionBackup, UploadLoss)> {
        self.topics.values().flatten().flatten().filter_map(|(_, it)| Some((&it.backup, it.loss?)))
    }

    /// The topics of which a leader has yet to read the store.
    pub(crate) fn unchecked(&self) -> BTreeSet<String> {
        let is_pending = |(_, report): &(i32, Report)| report.upload_end().is_none();
        let topics = self.topics.iter().filter(|(_, all)| all.iter().flatten().any(is_pending));
        topics.map(|(name, _)| name.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(partitions: &[&str]) -> NodeBackups {
        let mut report = NodeBackups::default();
        report.partitions.extend(partitions.iter().map(|it| PartitionBackup::parse(it).unwrap()));
        report
    }

    #[test]
    fn a_lag_is_known_only_if_every_partition_has_reported() {
        let topics = ["a", "b", "plain"].map(|name| (name.to_owned(), vec![None; 2]));
        let mut survey = BackupSurvey { topics: topics.into(), keys: BTreeMap::new() };
        survey.add(1, report(&["a 0 backup 2 5 5 30", "b 0 tiered 1 2 2 70"]));
        survey.add(2, report(&["a 1 backup 0 4 4 90", "plain 0 none 0 9 9 -1"]));
        let lag = |offsets, age_ms| BackupLag { offsets, age_ms };
        let topics = Vec::from_iter(survey.topics().map(|(_, _, lag)| lag));
        assert_eq!(topics, [lag(Some(7), Some(90)), lag(None, None), lag(None, None)]);
        let nodes = Vec::from_iter(survey.nodes());
        assert_eq!(nodes, [(1, 2, lag(Some(4), Some(70))), (2, 1, lag(Some(4), Some(90)))]);
    }
}
