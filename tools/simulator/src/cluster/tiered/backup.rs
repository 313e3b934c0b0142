//! Feature `backup`: the topics that are not tiered are backed up while faults last.
//!
//! At the end, `millrace backup now` must finish. A restore must then give what consumers read, no
//! deleted key and no aborted record, and whole transactions at any point in time. No leader may have
//! taken its own backup for another history's. The same holds after the store has lost objects.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use protocol::store::{
    BACKUP, CATALOG, CHECKED_WITHIN, OPERATION, PARTITION, PartitionBackup, RESOURCE_TYPE, STEWARD,
    UploadLoss,
};
use record::{BatchHeader, EndTxnMarker};
use remote_archive::{ArchiveError, PointInTime};
use runtime::time::{Instant, sleep, timeout};

use super::contents::{Contents, Isolation, offset_of};
use super::damage::Objects;
use super::restore::{self, Expected};
use super::site::Written;
use super::store::Weather;
use super::workload::is_tiered;
use crate::cluster::client::Client;
use crate::cluster::features::Feature;
use crate::cluster::partition_view::{EARLIEST, LATEST};
use crate::cluster::plan::Plan;
use crate::cluster::topic_kind::TopicKind;
use crate::cluster::{Cluster, TopicPartition, tombstones};
use crate::shared::text;

pub const TOPIC_RESOURCE: i8 = 2;
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(120);
/// Several periodic audits.
const AUDIT_TIME: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The config that backs a topic up. Tiered topics get it too, and upload their open segments.
pub fn config(plan: &Plan, topic: &str) -> Option<(&'static str, String)> {
    // No restore point becomes complete under the longest interval.
    let count = if super::points::is_on(plan) { 3 } else { 4 };
    let interval_ms = [0, 1_000, 5_000, 600_000][plan.choice("backup interval", count) as usize];
    let is_chosen = plan.has(Feature::Tiered) && plan.has(Feature::Backup);
    (is_chosen && TopicKind::of(topic) != TopicKind::Bulk)
        .then(|| (config::BACKUP_KEY, interval_ms.to_string()))
}

/// Backs up the topic of the feature `tombstones`, once that exists.
pub async fn include_tombstones(cluster: Rc<Cluster>) {
    let config =
        config(&cluster.plan, tombstones::TOPIC).filter(|_| cluster.has(Feature::Tombstones));
    let Some((key, value)) = config else { return };
    let mut client = Client::new(&cluster);
    loop {
        let node = cluster.below(cluster.nodes.len() as u64) as usize;
        if alter(&mut client, node, (TOPIC_RESOURCE, tombstones::TOPIC), &[(key, &value)]).await {
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}

pub async fn alter(
    client: &mut Client,
    node: usize,
    (kind, name): (i8, &str),
    configs: &[(&str, &str)],
) -> bool {
    let config = |(key, value): &(&str, &str)| {
        AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)))
    };
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configs(configs.iter().map(config).collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    client.send_request(node, &request).await.is_ok_and(|it| it.responses[0].error_code == 0)
}

/// Whether some node accepts an operation on the store.
pub async fn on_steward(client: &mut Client, arguments: &[(&str, &str)]) -> bool {
    for node in 0..client.cluster.nodes.len() {
        if alter(client, node, (RESOURCE_TYPE, ""), arguments).await {
            return true;
        }
    }
    false
}

/// What `millrace backup now` does for one partition, which `checks` the store. Returns its end.
pub async fn upload(client: &mut Client, at: &TopicPartition, checks: bool) -> i64 {
    let (began, end) = (Instant::now(), offset_of(client, at, LATEST).await);
    loop {
        let within = format!("{CHECKED_WITHIN}{}", began.elapsed().as_millis());
        let resource = DescribeConfigsResource::default()
            .with_resource_type(RESOURCE_TYPE)
            .with_resource_name(text(BACKUP))
            .with_configuration_keys(checks.then(|| vec![text(&within)]));
        let describe = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let (leader, wanted) = (client.leader(at).await, format!("{} {} {end}", at.0, at.1));
        alter(client, leader, (RESOURCE_TYPE, ""), &[(OPERATION, BACKUP), (PARTITION, &wanted)])
            .await;
        let results =
            client.send_request(leader, &describe).await.map(|it| it.results).unwrap_or_default();
        let entries = results.iter().flat_map(|it| &it.configs);
        // Uploads go on after records that no replica can read.
        let parse = |text: &str| {
            let (it, loss) = (PartitionBackup::parse(text)?, UploadLoss::parse(text));
            Some(PartitionBackup {
                uploaded_end: loss.map(|it| it.upload_end).or(it.uploaded_end),
                ..it
            })
        };
        let mut backups = entries.filter_map(|it| parse(it.value.as_deref()?));
        let own = backups.find(|it| (&it.topic, it.index) == (&at.0, at.1));
        if own.as_ref().is_some_and(|it| it.uploaded_end >= Some(end))
            && alter(client, leader, (RESOURCE_TYPE, ""), &[(OPERATION, CATALOG)]).await
            && on_steward(client, &[(OPERATION, CATALOG), (STEWARD, "true")]).await
        {
            return end;
        }
        *client.cluster.last_missing.borrow_mut() = format!("{own:?}");
        client.forget_leaders();
        sleep(POLL_INTERVAL).await;
    }
}

pub async fn check(cluster: &Rc<Cluster>) -> Result<(), String> {
    let (plan, mut partitions) = (&cluster.plan, cluster.partitions.borrow().clone());
    if cluster.has(Feature::Tombstones) {
        include_tombstones(cluster.clone()).await;
        partitions.push((tombstones::TOPIC.to_owned(), 0));
    }
    partitions.retain(|at| config(plan, &at.0).is_some());
    for at in &partitions {
        back_up_and_check(cluster, at, true).await?;
    }
    super::group_offsets::check(cluster, None);
    let local = Vec::from_iter(partitions.iter().filter(|at| !is_tiered(plan, &at.0)));
    if let Some(at) = cluster.pick(&local)
        && lose_objects(cluster, at)
    {
        let is_requested = cluster.below(2) == 0;
        if !is_requested {
            cluster.store.state().weather = Weather::Flaky;
            sleep(AUDIT_TIME).await;
            cluster.store.state().weather = Weather::Healthy;
            sleep(AUDIT_TIME).await;
        }
        let checked = back_up_and_check(cluster, at, is_requested).await;
        checked.map_err(|error| format!("after the store has lost objects, {error}"))?;
        cluster.mark("a backup lost objects and was repaired");
    }
    let objects = cluster.store.state().objects.clone();
    let topics = BTreeSet::from_iter(
        partitions.iter().map(|at| at.0.as_str()).filter(|it| !is_compacted(it)),
    );
    check_point_in_time(cluster, &objects, &topics)
        .map_err(|error| format!("a restore to a point in time: {error}"))
}

async fn back_up_and_check(
    cluster: &Rc<Cluster>,
    at: &TopicPartition,
    checks: bool,
) -> Result<(), String> {
    let end = timeout(UPLOAD_TIMEOUT, upload(&mut Client::new(cluster), at, checks)).await;
    let late = |_| format!("{at:?} was not backed up: {}", cluster.last_missing.take());
    let end = end.map_err(late)?;
    match is_tiered(&cluster.plan, &at.0) {
        true => Ok(()),
        false => check_partition(cluster, at, end).await,
    }
}

/// Removes an object, a segment or a generation of a backup. Returns false if there is none.
fn lose_objects(cluster: &Cluster, at: &TopicPartition) -> bool {
    let mut objects = cluster.store.state().objects.clone();
    let Some(dir) = restore::directory(&objects, at) else { return false };
    let prefix = dir + "/backup-";
    let keys = Vec::from_iter(objects.keys().filter(|key| key.starts_with(&prefix)).cloned());
    let Some(key) = cluster.pick(&keys) else { return false };
    let levels = cluster.below(3) as usize;
    let lost = key.rsplitn(levels + 1, '/').last().expect("a key has a first part");
    objects.retain(|key, _| !key.starts_with(lost));
    cluster.store.state().objects = objects;
    true
}

fn is_compacted(topic: &str) -> bool {
    TopicKind::of(topic) == TopicKind::Compacted || topic == tombstones::TOPIC
}

async fn check_partition(
    cluster: &Rc<Cluster>,
    at: &TopicPartition,
    end: i64,
) -> Result<(), String> {
    let committed = Contents::fetch(cluster, at, Isolation::Committed).await?;
    let start = offset_of(&mut Client::new(cluster), at, EARLIEST).await;
    let (objects, earlier) = {
        let state = cluster.store.state();
        (state.objects.clone(), state.earlier.clone())
    };
    let restored = restore::restore(&objects, at, false);
    let restored = restored.map_err(|error| format!("the restore of a backup failed: {error}"))?;
    if start < end && (restored.offsets.start > start || restored.offsets.end < end) {
        return Err(format!("the backup of {at:?} has {:?} of {start}..{end}", restored.offsets));
    }
    // Committed records of that topic can be lost, and their offsets used again.
    let may_fork = TopicKind::of(&at.0) == TopicKind::Memory;
    let dir = restore::directory(&objects, at).ok_or("the catalog lacks a topic")? + "/backup-";
    let keys = || objects.keys().filter(|key| key.starts_with(&dir));
    if let Some(key) = keys().find(|key| key.contains(".kept") && !may_fork) {
        return Err(format!("a leader of {at:?} took its own backup for an unknown one: {key}"));
    }
    if keys().any(|key| !key.starts_with(&format!("{dir}1-"))) {
        cluster.mark("a backup was uploaded again");
    }
    if is_compacted(&at.0) {
        cluster.mark("a compacted topic was restored");
        let (expected, values) = (committed.values(), restored.committed.values());
        return match expected
            .keys()
            .chain(values.keys())
            .find(|it| expected.get(*it) != values.get(*it))
        {
            Some(key) => Err(format!("the backup of {at:?} has another value for the key {key:?}")),
            None => Ok(()),
        };
    }
    let expected = Expected { at, committed: &committed, start };
    if !may_fork {
        expected.check(&earlier)?;
    }
    expected.check_with_damage(cluster, &objects)
}

/// A transaction of the protocol that bumps the epoch: its producer, and its markers' epoch.
type Transaction = (i64, i16);

/// Stops at the time of some commit. Each transaction must be committed in all of its partitions or in
/// none. The epochs show that, and the restore does not use them.
fn check_point_in_time(
    cluster: &Cluster,
    objects: &Objects,
    topics: &BTreeSet<&str>,
) -> Result<(), String> {
    let all = commits(objects, topics, i64::MAX).map_err(|it| it.to_string())?;
    let times = Vec::from_iter(all.values().flatten().copied());
    for _ in 0..3 {
        let Some(&until_ms) = cluster.pick(&times) else { break };
        for (transaction, markers) in
            commits(objects, topics, until_ms).map_err(|it| it.to_string())?
        {
            if markers != all[&transaction] || markers.iter().any(|at_ms| *at_ms > until_ms) {
                return Err(format!(
                    "{transaction:?} has {markers:?} of {:?} until {until_ms}",
                    all[&transaction]
                ));
            }
        }
        cluster.mark("a backup was restored to a point in time");
    }
    Ok(())
}

/// For each committed transaction, the timestamp of its marker in each partition that has its records.
fn commits(
    objects: &Objects,
    topics: &BTreeSet<&str>,
    until_ms: i64,
) -> Result<BTreeMap<Transaction, Vec<i64>>, ArchiveError> {
    let (mut commits, mut point) = (BTreeMap::<_, Vec<_>>::new(), PointInTime::new(until_ms));
    let Some(archive) = restore::open(objects) else { return Ok(commits) };
    let (offsets, mut partitions) = (archive.offsets()?.0, Vec::new());
    for topic in archive.catalog.topics.iter().filter(|it| topics.contains(it.name.as_str())) {
        partitions.extend(archive.partitions(topic, &offsets)?);
    }
    partitions.iter_mut().try_for_each(|it| point.cut(&archive, it).map(drop))?;
    for partition in &partitions {
        let (mut reader, mut open) = (archive.read(partition, 0), BTreeMap::new());
        while let Some(batch) = reader.next_batch()?.map(|batch| point.adjust(batch)) {
            let header = BatchHeader::parse(&batch).expect("a whole batch");
            let (id, epoch) = (header.producer_id, header.producer_epoch);
            if let Some(marker) = EndTxnMarker::of(&batch) {
                if open.remove(&id).is_some_and(|of_records| of_records < epoch) && marker.commit {
                    commits.entry((id, epoch)).or_default().push(header.max_timestamp);
                }
            } else if header.is_transactional() {
                open.insert(id, epoch);
            }
        }
    }
    Ok(commits)
}

/// Whether a restore gives these batches of a topic with one partition.
pub fn holds(objects: &Objects, topic: &str, written: &Written) -> bool {
    let restored = restore::restore(objects, &(topic.to_owned(), 0), false);
    restored
        .is_ok_and(|it| written.iter().all(|(offset, records)| it.committed.has(*offset, records)))
}
