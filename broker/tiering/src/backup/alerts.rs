//! Reports to health the partitions that would make a restore lose records or move groups far back.
//!
//! Lives on: every shard, for the partitions that it leads. Each pass of the checks collects its
//! alerts again, so an alert ends with its cause or with the leadership.

use std::collections::BTreeMap;

use context::NodeContext;
use metadata::Image;
use replica::Partition;

use super::policy::Policy;
use super::status::BackupStatus;
use crate::scheduler::Scheduler;

const INCOMPLETE_UPLOADS: &str = "incomplete-uploads";
const LAGGING_UPLOADS: &str = "lagging-uploads";
/// Uploads lag once they are this much later than their interval.
const OVERDUE_MS_MAX: i64 = 300_000;

/// The alerts of one pass: the message for each partition.
#[derive(Default)]
pub(crate) struct Alerts {
    incomplete: BTreeMap<String, String>,
    lagging: BTreeMap<String, String>,
    /// Whether any topic has a backup interval, once that was needed.
    has_intervals: Option<bool>,
}

impl Alerts {
    /// Checks a partition whose oldest record that is not uploaded has this age.
    pub fn check(
        &mut self,
        scheduler: &Scheduler,
        partition: &Partition,
        policy: Policy,
        age_ms: i64,
    ) {
        let image = scheduler.images.current();
        let Some(topic) = image.topic_by_id(partition.id.topic).filter(|it| it.is_visible()) else {
            return;
        };
        if let Some(cause) = self.lag(&image, &topic.name, policy, age_ms) {
            let name = partition.name();
            let message = format!(
                "a restore would move all groups back to the last upload of {name}, {cause}"
            );
            self.lagging.insert(name, message);
        }
        let (id, epoch) = (partition.id, partition.state().leader_epoch());
        let has_omissions = scheduler
            .schedule
            .backup(id, epoch, |it| !it.restored_omissions(&partition.state(), policy).is_empty());
        if has_omissions == Some(true)
            && let Some(message) = incomplete(&BackupStatus::of(scheduler, partition, &topic.name))
        {
            self.incomplete.insert(partition.name(), message);
        }
    }

    /// Why the uploads lag, with the remedy.
    fn lag(&mut self, image: &Image, topic: &str, policy: Policy, age_ms: i64) -> Option<String> {
        let Some(interval_ms) = policy.interval_ms else {
            // Without any interval, the operator does not rely on a recent restore point.
            let has_intervals =
                || image.topics().any(|it| it.config.tiering.backup_interval_ms.is_some());
            let key = config::BACKUP_KEY;
            return (age_ms > 0 && *self.has_intervals.get_or_insert_with(has_intervals)).then(
                || {
                    format!(
                        "which uploads only closed segments; bound that with `millrace topic alter \
                     {topic} -c {key}=3600000`"
                    )
                },
            );
        };
        (age_ms - interval_ms > OVERDUE_MS_MAX).then(|| {
            format!(
                "which is {} min old; `millrace backup now --topic {topic}` uploads it, or shows \
                 what holds it back",
                age_ms / 60_000
            )
        })
    }

    /// Replaces the alerts of the previous pass.
    pub fn publish(&self, previous: &Alerts, node: &NodeContext) {
        for (list, kind, before, after) in [
            (&node.problems, INCOMPLETE_UPLOADS, &previous.incomplete, &self.incomplete),
            (&node.warnings, LAGGING_UPLOADS, &previous.lagging, &self.lagging),
        ] {
            let ended = before.keys().filter(|name| !after.contains_key(*name));
            ended.for_each(|name| list.clear(kind, name));
            after.iter().for_each(|(name, message)| list.report(kind, name, message.as_str()));
        }
    }
}

fn incomplete(status: &BackupStatus) -> Option<String> {
    let BackupStatus { topic, index, lost, .. } = status;
    let (first, end) = (lost.first()?.start, lost.last()?.end);
    let mut message = format!(
        "the uploads of {topic}-{index} lack {} offset(s) between {first} and {}, which no replica \
         could read, so a restore needs --allow-data-loss; they are uploaded once a replica has an \
         intact segment again",
        status.lost_offsets(),
        end - 1
    );
    if status.may_trim {
        message += &format!(
            "; `millrace topic trim {topic} --partition {index} --before {end}` ends this report, \
             but deletes all earlier records too"
        );
    }
    Some(message)
}
