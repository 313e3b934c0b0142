//! Creates the link while faults last, and promotes it: by force at a random time in a third of the
//! runs, and otherwise once the source's clients have stopped.

use super::admin::{failed_topics, insist, own_addresses, perform};
use super::contents::{Completeness, Contents};
use super::{access_rules, reversal};
use crate::cluster::client::Client;
use crate::cluster::coordinated::{Coordinated, REQUEST_TIMEOUT};
use crate::cluster::features::Feature;
use crate::cluster::single_records::write;
use crate::cluster::topic_kind::TopicKind;
use crate::cluster::topics;
use crate::cluster::{Cluster, TopicPartition, reassign};
use crate::requests;
use crate::shared::RETRY_PAUSE;
use futures_util::future::select;
use protocol::StrBytes;
use protocol::link::FORCE;
use protocol::messages::{BrokerId, OffsetCommitResponse};
use runtime::task::{Class, Task, spawn};
use runtime::time::{sleep, timeout};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// Precedes the source's name in the name of a mirror topic.
pub const PREFIX: &str = "mirror.";
const LINK: &str = "loop";
const GROUP: &str = "linked";
/// The source of the records that are written just before the promotion. The history has none of
/// them.
const LATE: &str = "late";
const IMMEDIATE_ATTEMPTS_MAX: u32 = 20;
const FINISH_TIMEOUT: Duration = Duration::from_secs(60);
/// Below the time that all clients have to finish.
const CHECKED_TIMEOUT: Duration = Duration::from_secs(110);

/// A second copy of every record would not fit on a small volume.
fn is_on(cluster: &Cluster) -> bool {
    cluster.has(Feature::Link) && !cluster.has(Feature::SmallVolume)
}

fn is_forced(cluster: &Cluster) -> bool {
    cluster.plan.choice("link forced", 3) == 0
}

fn sources(cluster: &Cluster) -> Vec<TopicPartition> {
    let mut all = cluster.partitions.borrow().clone();
    all.retain(|(topic, _)| match TopicKind::of(topic) {
        TopicKind::Plain => topic == "t0",
        TopicKind::Compacted | TopicKind::Retained | TopicKind::Tiered => true,
        TopicKind::Memory | TopicKind::Bulk => false,
    });
    all
}

fn mirror_of((topic, index): &TopicPartition) -> TopicPartition {
    (format!("{PREFIX}{topic}"), *index)
}

/// The tasks end once the run is quiet.
pub fn start(cluster: &Rc<Cluster>) -> Vec<Task<()>> {
    let mut tasks = Vec::new();
    tasks.extend(is_on(cluster).then(|| spawn(Class::Latency, run(cluster.clone()))));
    if cluster.has(Feature::Reversal) && !cluster.has(Feature::SmallVolume) {
        tasks.push(spawn(Class::Latency, checked(cluster.clone(), reversal::run(cluster.clone()))));
        if cluster.has(Feature::Access) {
            let copy = access_rules::run(cluster.clone());
            tasks.push(spawn(Class::Latency, checked(cluster.clone(), copy)));
        }
    }
    tasks
}

/// Runs a workload, which must succeed soon after the run is quiet.
async fn checked(cluster: Rc<Cluster>, workload: impl Future<Output = Result<(), String>>) {
    let deadline = async {
        while !cluster.quiet.get() {
            sleep(Duration::from_secs(1)).await;
        }
        sleep(CHECKED_TIMEOUT).await;
        Err(format!("a link did not finish: {}", cluster.last_missing.take()))
    };
    if let Err(error) = select(pin!(workload), pin!(deadline)).await.factor_first().0 {
        cluster.violation(error);
    }
}

async fn run(cluster: Rc<Cluster>) {
    let (mut client, sources) = (Client::new(&cluster), sources(&cluster));
    // A late start finds records that are already deleted or compacted.
    sleep(Duration::from_millis(cluster.below(2) * cluster.below(8_000))).await;
    let mut topics: Vec<&str> = sources.iter().map(|(topic, _)| topic.as_str()).collect();
    topics.push("late*");
    let (addresses, topics) = (own_addresses(&cluster), topics.join(","));
    let settings = [
        ("bootstrap.servers", &*addresses),
        ("topics", &*topics),
        ("groups", GROUP),
        ("topic.prefix", PREFIX),
        ("replication.factor", "3"),
        ("sync.interval.ms", "1500"),
    ];
    insist(&mut client, LINK, "create", &settings).await;
    for round in 0.. {
        sleep(Duration::from_millis(cluster.below(4_000))).await;
        if is_forced(&cluster)
            && (cluster.quiet.get() || round >= cluster.plan.choice("link lost", 8))
        {
            insist(&mut client, LINK, "promote", &[(FORCE, "true")]).await;
            return cluster.mark("a link was promoted by force");
        }
        if cluster.quiet.get() {
            return;
        }
        if let Some(at) = cluster.pick(&sources).filter(|_| cluster.below(3) == 0) {
            let (first, nodes) =
                (cluster.below(cluster.nodes.len() as u64), cluster.nodes.len() as u64);
            let list = (first..first + 3).map(|node| BrokerId(1 + (node % nodes) as i32));
            reassign::send_request(&mut client, &mirror_of(at), Some(list.collect())).await;
        }
    }
}

/// After healing: promotes the link unless it was forced, and compares the mirrors.
pub async fn finish(cluster: &Rc<Cluster>) -> Result<(), String> {
    if !is_on(cluster) {
        return Ok(());
    }
    let finished = timeout(FINISH_TIMEOUT, promote_and_compare(cluster)).await;
    finished.map_err(|_| format!("the link did not finish: {}", cluster.last_missing.take()))?
}

async fn promote_and_compare(cluster: &Rc<Cluster>) -> Result<(), String> {
    let mut sources = sources(cluster);
    if !is_forced(cluster) {
        sources.push(drain(cluster, &mut Client::new(cluster)).await?);
    }
    // A new client, because a mirror that was copied again starts with lower leader epochs.
    let mut client = Client::new(cluster);
    for at in &sources {
        *cluster.last_missing.borrow_mut() =
            format!("{at:?} or its mirror cannot be read to its end");
        let mirror = Contents::read(&mut client, &mirror_of(at)).await;
        let (source, kind) = (Contents::read(&mut client, at).await, TopicKind::of(&at.0));
        let completeness = match is_forced(cluster) {
            false => Completeness::Drained,
            true if cluster.has(Feature::Transactions) || kind == TopicKind::Compacted => {
                Completeness::Subset
            }
            true => Completeness::Prefix,
        };
        if let Some(difference) = mirror.difference(&source, kind, completeness) {
            return Err(format!("the mirror of {at:?} {difference}"));
        }
        cluster.mark("a mirror was compared with its source");
    }
    let promoted = mirror_of(&sources[0]);
    *cluster.last_missing.borrow_mut() = format!("{promoted:?} accepts no records");
    write(&mut client, &promoted, b"k", Some(b"v")).await;
    Ok(())
}

/// Writes and commits a last time, and promotes at once. Returns the partition that it wrote to.
async fn drain(cluster: &Rc<Cluster>, client: &mut Client) -> Result<TopicPartition, String> {
    let late = (LATE.to_owned(), 0);
    client
        .create_topic(LATE, crate::cluster::plan::Topic { partitions: 1, replication: 3 })
        .await?;
    let (mut group, mut end) = (Coordinated::new(cluster, GROUP), 0);
    // In a hurried run the promotion itself finds the topic, so its mirror begins empty.
    let is_hurried = cluster.plan.choice("link hurried", 2) == 0;
    let pause =
        |ms_max| sleep(Duration::from_millis(if is_hurried { 0 } else { cluster.below(ms_max) }));
    for _ in 0..1 + cluster.below(3) {
        pause(1_500).await;
        end = write(client, &late, b"k", Some(b"v")).await + 1;
        let request = requests::commit(GROUP, -1, &StrBytes::default(), &late, end);
        let code = |response: &OffsetCommitResponse| response.topics[0].partitions[0].error_code;
        while let Ok(None) = group.send_request(&request, REQUEST_TIMEOUT, code).await {}
    }
    let mut attempts = 0;
    while let Err(error) = perform(client, LINK, "promote", &[]).await {
        *cluster.last_missing.borrow_mut() = error;
        attempts += 1;
        if is_hurried && attempts < IMMEDIATE_ATTEMPTS_MAX {
            continue;
        }
        for (topic, reason) in failed_topics(client, LINK).await {
            let source = (topic.strip_prefix(PREFIX).unwrap_or_default().to_owned(), 0);
            if !may_fail(cluster, &source, &reason) {
                return Err(format!("{topic} failed without cause: {reason}"));
            }
            cluster.mark("a mirror stopped because records were gone, and was copied again");
            topics::delete(client, &topic).await.map_err(|e| format!("{topic}: {e:?}"))?;
            cluster.expected.borrow_mut().remove(&topic);
        }
        sleep(RETRY_PAUSE).await;
    }
    cluster.mark("a link was drained and promoted");
    loop {
        match group.committed(&[mirror_of(&late)]).await {
            Ok(None) => {}
            Ok(Some(offsets)) if offsets == [end] => return Ok(late),
            other => {
                return Err(format!(
                    "the source's group is at {end}, and the mirror's at {other:?}"
                ));
            }
        }
    }
}

/// Whether the source may have removed what the mirror needed.
fn may_fail(cluster: &Cluster, source: &TopicPartition, reason: &str) -> bool {
    let loses_markers =
        TopicKind::of(&source.0) == TopicKind::Compacted && cluster.has(Feature::Transactions);
    (reason.contains("before they were copied") && cluster.may_be_trimmed(source))
        || (reason.contains("end of the transaction") && loses_markers)
}
