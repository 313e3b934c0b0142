//! Clients that create and delete topics, add partitions and delete records.

use super::client::Client;
use super::plan::Topic;
use super::produce::Producer;
use super::topic_kind::TopicKind;
use super::{Cluster, topics};
use crate::batches::{build, send_once};
use crate::shared::topic_name;
use protocol::ErrorCode;
use protocol::messages::CreatePartitionsRequest;
use protocol::messages::create_partitions_request::CreatePartitionsTopic;
use record::ProducerFields;
use runtime::time::{sleep, timeout};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// The number of topics that [`create_topics`] creates at most.
const CREATED_TOPICS_MAX: u64 = 6;
/// The number of partitions that a topic grows to.
const PARTITIONS_MAX: i32 = 8;
/// How long one attempt to write may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// Creates topics, writes to them and deletes some.
pub async fn churn(cluster: Rc<Cluster>) {
    let mut client = Client::new(&cluster);
    let mut nth = 0;
    let mut doubtful = BTreeSet::new();
    while !cluster.quiet.get() && nth < 12 {
        // Names are sometimes reused: the new directory must not be confused with the old one.
        let name = format!("churn{}", cluster.below(nth + 1));
        nth += 1;
        let replication = 1 + cluster.below(cluster.nodes.len().min(3) as u64) as i16;
        let topic = Topic { partitions: 1 + cluster.below(3) as i32, replication };
        let unanswered = client.unanswered;
        if let Err(error) = client.create_topic(&name, topic).await {
            return cluster.violation(error);
        }
        if client.unanswered > unanswered {
            doubtful.insert(name.clone());
        }
        let at = (name.clone(), 0);
        client.forget_leaders();
        let leader = timeout(REQUEST_TIMEOUT, client.leader(&at)).await;
        if leader.is_err() {
            // Responses may still be in flight on the old connections.
            let abandoned = std::mem::replace(&mut client, Client::new(&cluster));
            client.unanswered = abandoned.unanswered;
        }
        if let Ok(leader) = leader
            && let Ok(connection) = client.connection(leader).await
        {
            let fields = ProducerFields::default();
            let records = build(&[cluster.value()], fields, cluster.plan.value_bytes);
            if !matches!(
                timeout(REQUEST_TIMEOUT, send_once(connection, &at, records)).await,
                Ok(Ok(_))
            ) {
                client.disconnect(leader);
            }
        }
        if cluster.below(3) > 0
            && let Err(error) = topics::delete(&mut client, &name).await
        {
            return cluster.violation(format!("topic {name} was not deleted: {error:?}"));
        }
        if client.unanswered > unanswered {
            doubtful.insert(name.clone());
        }
        if doubtful.contains(&name) {
            // An abandoned request may still be executed.
            cluster.expected.borrow_mut().remove(&name);
        }
        sleep(Duration::from_millis(cluster.below(1_000))).await;
    }
}

/// Creates permanent topics and writes to them at once, while some nodes may not know them yet.
pub async fn create_topics(cluster: Rc<Cluster>) {
    let mut client = Client::new(&cluster);
    let mut producer = Producer::idempotent(&cluster).await;
    for nth in 0..CREATED_TOPICS_MAX {
        sleep(Duration::from_millis(cluster.below(3_000))).await;
        if cluster.quiet.get() {
            break;
        }
        let name = format!("late{nth}");
        let most = cluster.nodes.len().min(3) as u64;
        let replication = most.saturating_sub(cluster.below(4) / 2).max(1) as i16;
        let topic = Topic { partitions: 1 + cluster.below(3) as i32, replication };
        if let Err(error) = client.create_topic(&name, topic).await {
            return cluster.violation(error);
        }
        cluster.mark("a topic was created during faults");
        let partitions = (0..topic.partitions).map(|index| (name.clone(), index));
        cluster.partitions.borrow_mut().extend(partitions);
        for _ in 0..1 + cluster.below(10) {
            let at = (name.clone(), cluster.below(topic.partitions as u64) as i32);
            if !producer.write(&at).await {
                return;
            }
        }
    }
    producer.ends();
}

/// Adds partitions to the base topics, one at a time.
pub async fn add_partitions(cluster: Rc<Cluster>) {
    let mut client = Client::new(&cluster);
    for _ in 0..PARTITIONS_MAX {
        sleep(Duration::from_millis(cluster.below(4_000))).await;
        let name = format!("t{}", cluster.below(cluster.plan.topics.len() as u64));
        let index = cluster.partitions.borrow().iter().filter(|at| at.0 == name).count() as i32;
        if cluster.quiet.get() || index >= PARTITIONS_MAX {
            return;
        }
        let topic = CreatePartitionsTopic::default()
            .with_name(topic_name(&name))
            .with_count(index + 1)
            .with_assignments(None);
        let request =
            CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
        match client.until(&request, |response| response.results[0].error_code).await {
            // An earlier attempt succeeded.
            Ok(_) | Err(Some(ErrorCode::InvalidPartitions)) => {}
            Err(error) => return cluster.violation(format!("CreatePartitions failed: {error:?}")),
        }
        cluster.mark("a topic got a partition");
        cluster.partitions.borrow_mut().push((name, index));
    }
}

/// Repeatedly deletes a prefix of a random partition that is not compacted.
pub async fn delete_records(cluster: Rc<Cluster>) {
    let (mut client, is_standalone) = (Client::new(&cluster), cluster.plan.is_standalone());
    while !cluster.quiet.get() {
        sleep(Duration::from_millis(cluster.below(3_000))).await;
        let mut ends: Vec<_> = cluster.ends.borrow().clone().into_iter().collect();
        ends.retain(|(at, _)| TopicKind::of(&at.0) != TopicKind::Compacted);
        if ends.is_empty() {
            continue;
        }
        let (at, end) = ends[cluster.below(ends.len() as u64) as usize].clone();
        // Delete everything, or up to an offset that is known to be committed.
        let deletes_all = is_standalone && cluster.below(5) == 0;
        let before = if deletes_all { -1 } else { cluster.below(end.max(0) as u64 + 1) as i64 };
        let most = cluster.deletion(&at).requested.max(if deletes_all { i64::MAX } else { before });
        cluster.deletions.borrow_mut().entry(at.clone()).or_default().requested = most;
        let is_retained = TopicKind::of(&at.0) == TopicKind::Retained;
        let start = match topics::delete_before(&mut client, &at, before).await {
            Ok(start) => start,
            // Retention has moved the log start offset past the requested offset in the meantime.
            Err(Some(ErrorCode::OffsetOutOfRange)) if is_standalone && is_retained => continue,
            Err(error) => {
                return cluster.violation(format!("DeleteRecords {at:?} to {before}: {error:?}"));
            }
        };
        cluster.mark("records were deleted");
        if start < before || (start > most && !is_retained) {
            return cluster.violation(format!("DeleteRecords {at:?} to {before} left {start}"));
        }
        let mut deletions = cluster.deletions.borrow_mut();
        let deletion = deletions.entry(at).or_default();
        deletion.done = deletion.done.max(start);
    }
}
