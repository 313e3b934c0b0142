//! Clients that create and delete topics, and delete records.

use super::client::Client;
use super::plan::Topic;
use super::produce::Producer;
use super::topic_kind::TopicKind;
use super::{Cluster, TopicPartition};
use crate::workload::topics;
use crate::workload::{build, send_once};
use record::ProducerFields;
use runtime::time::{sleep, timeout};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// The number of topics that [`create_topics`] creates at most.
const CREATED_TOPICS_MAX: u64 = 6;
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
            client = Client::new(&cluster);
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

/// Repeatedly deletes a prefix of a random partition that is not compacted.
pub async fn delete_records(cluster: Rc<Cluster>) {
    let may_delete = |at: &TopicPartition| TopicKind::of(&at.0) != TopicKind::Compacted;
    topics::delete_records(Client::new(&cluster), 3_000, may_delete).await;
}
