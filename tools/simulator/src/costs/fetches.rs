//! A fetch session pays only for the partitions that change, and misses none of them.

use super::node::{Node, on_node};
use crate::fetch_session::{FetchSession, Positions};
use crate::wire::Connection;
use futures_lite::future::zip;
use protocol::ErrorCode;
use runtime::time::{sleep, timeout};
use std::time::Duration;

const TOPIC: &str = "memory";
/// Virtual time in which a request or a notification reaches its shard.
const SETTLE_TIME: Duration = Duration::from_millis(1);

struct Consumer {
    connection: Connection,
    session: FetchSession,
    next: Positions,
}

impl Consumer {
    /// Opens a session with the first `partitions`, and reads them to their ends.
    async fn open(node: &Node, partitions: i32) -> Consumer {
        let next = (0..partitions).map(|index| ((TOPIC.to_owned(), index), 0)).collect();
        let connection = node.run.connect().await;
        let mut consumer = Consumer { connection, session: FetchSession::default(), next };
        while !consumer.poll(1).await.is_empty() {}
        consumer
    }

    /// The index and error code of each partition in the response, sorted.
    async fn poll(&mut self, wait_ms: i32) -> Vec<(i32, i16)> {
        let request = self.session.request(&self.next).with_max_wait_ms(wait_ms);
        let response = self.connection.call(&request).await.unwrap();
        assert!(response.error_code == 0 && response.session_id != 0);
        self.session.advance(&response);
        let mut included = Vec::new();
        for found in response.responses.iter().flat_map(|topic| &topic.partitions) {
            let next = self.next.get_mut(&(TOPIC.to_owned(), found.partition_index)).unwrap();
            for batch in record::batches(found.records.as_deref().unwrap_or_default()) {
                assert_eq!(batch.unwrap().header.base_offset, *next);
                *next += 1;
            }
            included.push((found.partition_index, found.error_code));
        }
        included.sort_unstable();
        included
    }

    /// Polls while `change` happens, and fails unless that ends the fetch's wait.
    async fn poll_during<T>(&mut self, change: impl Future<Output = T>) -> Vec<(i32, i16)> {
        let change = async {
            sleep(SETTLE_TIME).await;
            change.await
        };
        let poll = timeout(Duration::from_secs(5), self.poll(10_000));
        zip(poll, change).await.0.expect("the change wakes the fetch")
    }
}

/// The messages between shards and the partition reads that a consumer adds to each record.
async fn count_per_record(mut node: Node) -> (f64, f64) {
    const PARTITIONS: i32 = 320;
    const RECORDS: i32 = 640;
    node.create(TOPIC, PARTITIONS).await;
    let before = node.run.cluster.world.mailbox_messages();
    for nth in 0..RECORDS {
        sleep(SETTLE_TIME).await;
        node.produce(TOPIC, nth % PARTITIONS).await;
    }
    let of_producer = node.run.cluster.world.mailbox_messages() - before;
    let mut consumer = Consumer::open(&node, PARTITIONS).await;
    let (messages, reads) = (node.run.cluster.world.mailbox_messages(), node.partition_reads());
    for index in (0..RECORDS).map(|nth| nth % PARTITIONS) {
        assert_eq!(consumer.poll_during(node.produce(TOPIC, index)).await, [(index, 0)]);
    }
    let messages = node.run.cluster.world.mailbox_messages() - messages - of_producer;
    let per_record = |count: u64| count as f64 / f64::from(RECORDS);
    (per_record(messages), per_record(node.partition_reads() - reads))
}

#[test]
fn idle_partitions_and_shards_add_little_to_the_cost_of_a_record() {
    for shards in [1, 4, 32] {
        let (messages, reads) = on_node(1, shards, count_per_record);
        println!("{shards} shards: {messages:.1} messages and {reads:.1} reads per record");
        assert!(messages <= 4.0 && reads <= 3.0);
    }
}

#[test]
fn no_record_is_missed_while_partitions_are_forgotten_added_and_rewound() {
    const PARTITIONS: usize = 12;
    for seed in 1..=12 {
        on_node(seed, 1 + seed as usize % 4, async |mut node| {
            node.create(TOPIC, PARTITIONS as i32).await;
            let mut consumer = Consumer::open(&node, PARTITIONS as i32).await;
            let mut ends = [0; PARTITIONS];
            for _ in 0..200 {
                for _ in 0..node.run.cluster.below(4) {
                    let index = node.run.cluster.below(PARTITIONS as u64) as usize;
                    let at = (TOPIC.to_owned(), index as i32);
                    match node.run.cluster.below(4) {
                        0 if consumer.next.len() > 1 => _ = consumer.next.remove(&at),
                        1 => _ = consumer.next.insert(at, ends[index]),
                        2 => _ = consumer.next.entry(at).and_modify(|next| *next /= 2),
                        _ => ends[index] = node.produce(TOPIC, at.1).await + 1,
                    }
                }
                let nth = node.run.cluster.below(consumer.next.len() as u64) as usize;
                let index = consumer.next.keys().nth(nth).unwrap().1;
                ends[index as usize] += 1;
                consumer.poll_during(node.produce(TOPIC, index)).await;
                while consumer.next.iter().any(|(at, next)| *next < ends[at.1 as usize]) {
                    consumer.poll_during(async {}).await;
                }
            }
        });
    }
}

#[test]
fn a_fetch_that_does_not_wait_sees_every_acknowledged_record() {
    on_node(1, 4, async |mut node| {
        node.create(TOPIC, 4).await;
        let mut consumer = Consumer::open(&node, 4).await;
        for index in (0..200).map(|nth| nth % 4) {
            assert_eq!(consumer.poll(1).await, []);
            node.produce(TOPIC, index).await;
            assert_eq!(consumer.poll(0).await, [(index, 0)]);
        }
    });
}

#[test]
fn deleting_a_topic_ends_the_wait_even_if_an_unknown_one_appears_meanwhile() {
    for seed in 1..=8 {
        on_node(seed, 2, async |node| {
            node.create(TOPIC, 1).await;
            let mut consumer = Consumer::open(&node, 1).await;
            consumer.next.insert(("disk".to_owned(), 0), 0);
            consumer.poll(1).await;
            let swap = async {
                node.create("disk", 1).await;
                node.run.delete_topic(TOPIC).await;
            };
            let included = consumer.poll_during(swap).await;
            assert!(included.contains(&(0, ErrorCode::UnknownTopicOrPartition.code())));
        });
    }
}
