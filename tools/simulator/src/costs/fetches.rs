//! A fetch, with or without a session, pays only for the partitions that change, and misses none of them.

use super::node::{Node, on_node};
use crate::fetch_session::{FetchSession, Positions};
use crate::wire::Connection;
use futures_lite::future::zip;
use protocol::ErrorCode;
use protocol::messages::FetchRequest;
use runtime::time::{sleep, timeout};
use std::collections::BTreeMap;
use std::time::Duration;

const TOPIC: &str = "memory";
/// Virtual time in which a request or a notification reaches its shard.
const SETTLE_TIME: Duration = Duration::from_millis(1);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Client {
    /// Like Kafka's Java consumer.
    WithSession,
    /// Like librdkafka, which also rotates the order of its partitions.
    WithoutSession,
}

const CLIENTS: [Client; 2] = [Client::WithSession, Client::WithoutSession];

struct Consumer {
    client: Client,
    connection: Connection,
    session: FetchSession,
    next: Positions,
    /// The last one reported for each partition index.
    high_watermarks: BTreeMap<i32, i64>,
    fetches: usize,
}

impl Consumer {
    /// Reads the first `partitions` to their ends.
    async fn open(node: &Node, client: Client, partitions: i32) -> Consumer {
        let mut consumer = Consumer {
            client,
            connection: node.run.connect().await,
            session: FetchSession::default(),
            next: (0..partitions).map(|index| ((TOPIC.to_owned(), index), 0)).collect(),
            high_watermarks: BTreeMap::new(),
            fetches: 0,
        };
        while !consumer.poll(1).await.is_empty() {}
        consumer
    }

    fn request(&mut self) -> FetchRequest {
        if self.client == Client::WithSession {
            return self.session.request(&self.next);
        }

        self.fetches += 1;
        let mut request = FetchSession::default().request(&self.next).with_session_epoch(-1);
        for topic in &mut request.topics {
            let first = self.fetches % topic.partitions.len();
            topic.partitions.rotate_left(first);
        }
        request
    }

    /// The index and error code of each partition in the response, sorted. Without a session, only
    /// of those with records or an error.
    async fn poll(&mut self, wait_ms: i32) -> Vec<(i32, i16)> {
        let request = self.request().with_max_wait_ms(wait_ms);
        let response = self.connection.call(&request).await.unwrap();
        let has_session = self.client == Client::WithSession;
        assert_eq!((response.error_code, response.session_id != 0), (0, has_session));
        self.session.advance(&response);

        let partitions = || response.responses.iter().flat_map(|topic| &topic.partitions);
        if !has_session {
            let named = request.topics.iter().flat_map(|topic| &topic.partitions);
            assert!(partitions().map(|it| it.partition_index).eq(named.map(|it| it.partition)));
        }

        let mut included = Vec::new();
        for found in partitions() {
            let records = found.records.as_deref().unwrap_or_default();
            let next = self.next.get_mut(&(TOPIC.to_owned(), found.partition_index)).unwrap();
            for batch in record::batches(records) {
                assert_eq!(batch.unwrap().header.base_offset, *next);
                *next += 1;
            }
            self.high_watermarks.insert(found.partition_index, found.high_watermark);
            if has_session || !records.is_empty() || found.error_code != 0 {
                included.push((found.partition_index, found.error_code));
            }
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

fn seeds_and_clients(seeds: u64) -> impl Iterator<Item = (u64, Client)> {
    (1..=seeds).flat_map(|seed| CLIENTS.map(|client| (seed, client)))
}

/// The messages between shards and the partition reads that a consumer adds to each record.
async fn count_per_record(mut node: Node, client: Client) -> (f64, f64) {
    const PARTITIONS: i32 = 320;
    const RECORDS: i32 = 640;
    node.create(TOPIC, PARTITIONS).await;
    let before = node.run.cluster.world.mailbox_messages();
    for nth in 0..RECORDS {
        sleep(SETTLE_TIME).await;
        node.produce(TOPIC, nth % PARTITIONS).await;
    }
    let of_producer = node.run.cluster.world.mailbox_messages() - before;
    let mut consumer = Consumer::open(&node, client, PARTITIONS).await;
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
        for client in CLIENTS {
            let count = async move |node| count_per_record(node, client).await;
            let (messages, reads) = on_node(1, shards, count);
            println!("{shards} shards, {client:?}: {messages:.1} messages and {reads:.1} reads");
            assert!(messages <= 4.0 && reads <= 3.0);
        }
    }
}

#[test]
fn no_record_is_missed_while_partitions_are_forgotten_added_and_rewound() {
    const PARTITIONS: usize = 12;
    for (seed, client) in seeds_and_clients(12) {
        on_node(seed, 1 + seed as usize % 4, async move |mut node| {
            node.create(TOPIC, PARTITIONS as i32).await;
            let mut consumer = Consumer::open(&node, client, PARTITIONS as i32).await;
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
    for client in CLIENTS {
        on_node(1, 4, async move |mut node| {
            node.create(TOPIC, 4).await;
            let mut consumer = Consumer::open(&node, client, 4).await;
            for index in (0..200).map(|nth| nth % 4) {
                assert_eq!(consumer.poll(1).await, []);
                node.produce(TOPIC, index).await;
                assert_eq!(consumer.poll(0).await, [(index, 0)]);
            }
        });
    }
}

/// Partition 0 always has a record for the consumer, so the fetch responds without a wait.
#[test]
fn a_fetch_without_a_session_reports_no_offset_that_is_older_than_its_request() {
    for seed in 1..=12 {
        on_node(seed, 4, async |mut node| {
            node.create(TOPIC, 8).await;
            node.produce(TOPIC, 0).await;
            let mut consumer = Consumer::open(&node, Client::WithoutSession, 8).await;
            for index in (0..700).map(|nth| 1 + nth % 7) {
                let offset = node.produce(TOPIC, index).await;
                consumer.next.insert((TOPIC.to_owned(), 0), 0);
                consumer.poll(500).await;
                assert_eq!(consumer.high_watermarks[&index], offset + 1);
            }
        });
    }
}

#[test]
fn deleting_a_topic_ends_the_wait_even_if_an_unknown_one_appears_meanwhile() {
    for (seed, client) in seeds_and_clients(8) {
        on_node(seed, 2, async move |node| {
            node.create(TOPIC, 1).await;
            let mut consumer = Consumer::open(&node, client, 1).await;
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
