//! The producers of a cluster: pipelined batches for one partition at a time, across leader changes.

use super::client::Client;
use super::features::Feature;
use super::ledger::Acknowledged;
use super::topic_kind::TopicKind;
use super::{Cluster, TopicPartition, copies};
use crate::shared::RETRY_PAUSE;
use crate::wire::Lost;
use crate::workload::{
    Batch, Exchange, ProduceClient, Requester, Sender, read_results, send_request,
};
use bytes::Bytes;
use runtime::time::{Instant, sleep, timeout};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// The maximum of batches in flight: as many as a leader remembers for deduplication.
const BATCHES_MAX: u64 = 5;
/// The longest pause between pipelined batches.
const PAUSE_US: u64 = 100_000;
/// The producer tries another node after this long without a response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Where producer state is bounded, a partition may reject a new producer for minutes. The producer
/// continues there without its id after this time.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(2);
const ACKS_ALL: i16 = -1;

/// A producer's process number, and its last batch and base offset for each partition.
pub type LastBatches = (u32, BTreeMap<TopicPartition, (Bytes, i64)>);

/// An idempotent or plain producer.
pub struct Producer {
    sender: Sender<Client>,
    /// The number of batches sent.
    sent: u64,
}

/// Writes until the run is quiet or all batches are sent. An idempotent producer completes every
/// batch that it starts.
pub async fn produce(cluster: Rc<Cluster>) {
    let is_plain = cluster.plan.plain && cluster.below(2) == 0;
    let mut producer = match is_plain {
        true => Producer::plain(Client::for_records(&cluster)),
        false => Producer::idempotent(&cluster).await,
    };
    while producer.sent < cluster.plan.batches && !cluster.quiet.get() {
        if !producer.write(&cluster.any_partition()).await {
            return;
        }
        if cluster.below(4) == 0 {
            producer.sender.repeat_any().await;
        }
        sleep(Duration::from_millis(cluster.below(200))).await;
    }
    producer.ends();
}

/// Resends the last batches of all producers until each has a response.
pub async fn repeat_last(cluster: &Rc<Cluster>) {
    let ended = cluster.last_batches.borrow().clone();
    for (process, last) in ended {
        let partitions: Vec<TopicPartition> = last.keys().cloned().collect();
        let mut sender = Sender::new(Client::new(cluster), None);
        (sender.process, sender.last) = (process, last);
        for at in partitions {
            while !sender.repeat(&at).await {
                sleep(RETRY_PAUSE).await;
            }
        }
    }
}

impl Producer {
    pub fn plain(client: Client) -> Producer {
        Producer { sender: Sender::new(client, None), sent: 0 }
    }

    pub async fn idempotent(cluster: &Rc<Cluster>) -> Producer {
        let mut client = Client::for_records(cluster);
        let id = client.producer_id().await;
        Producer { sender: Sender::new(client, Some(id)), sent: 0 }
    }

    /// Sends one batch once; whether it was acknowledged. It needs no more than a majority.
    pub async fn probe(&mut self, at: &TopicPartition) -> bool {
        if self.sender.client.cluster.plan.all_in_sync() {
            self.sender.acks = 1;
        }
        let batch = self.sender.next_batch(at.clone());
        self.sender.try_once(vec![vec![batch]]).await == Some(1)
    }

    /// Writes one batch, or several pipelined ones. An idempotent producer waits until they are
    /// appended. Returns false after a violation.
    pub async fn write(&mut self, at: &TopicPartition) -> bool {
        let cluster = &self.sender.client.cluster;
        let count = if cluster.plan.pipelining { 1 + cluster.below(BATCHES_MAX) } else { 1 };
        let requests = (0..count).map(|_| vec![self.sender.next_batch(at.clone())]).collect();
        self.sent += count;
        self.sender.send(requests).await
    }

    /// Ends the producer and saves its last batches for [`repeat_last`].
    pub fn ends(self) {
        let Sender { client, process, last, .. } = self.sender;
        client.cluster.last_batches.borrow_mut().push((process, last));
    }
}

impl ProduceClient for Client {
    /// All batches must be for one partition.
    async fn exchange(&mut self, acks: i16, requests: &[Vec<Batch>]) -> Exchange {
        let cluster = self.cluster.clone();
        let leader = self.leader(&requests[0][0].at).await;
        let mut responses = Vec::new();
        let talked = match self.connection(leader).await {
            Ok(connection) => {
                let talk = async {
                    let mut headers = Vec::new();
                    for request in requests {
                        headers.push(send_request(connection, acks, request).await?);
                        if requests.len() > 1 && cluster.below(3) == 0 {
                            // The leader may change between two batches.
                            sleep(Duration::from_micros(cluster.below(PAUSE_US))).await;
                        }
                    }
                    for (header, request) in headers.into_iter().zip(requests) {
                        let response = connection.receive(&header).await?;
                        responses.push(read_results(response, &header, request));
                    }
                    Ok::<(), Lost>(())
                };
                timeout(REQUEST_TIMEOUT, talk).await.unwrap_or(Err(Lost))
            }
            Err(Lost) => Err(Lost),
        };
        if talked.is_err() {
            self.disconnect(leader);
        }
        cluster.acknowledged_by.set(leader);
        (responses, talked.is_err())
    }

    fn on_appended(&self, batch: &Batch, base: i64, acks: i16) {
        let (cluster, at) = (&self.cluster, &batch.at);
        if acks == ACKS_ALL {
            copies::count(cluster, at, batch.op, &batch.values);
        }
        super::last_copy::watch(cluster, at, base, &batch.values, &batch.records);
        cluster.ledger.borrow_mut().entry(at.clone()).or_default().batches.push(Acknowledged {
            base_offset: base,
            values: batch.values.clone(),
            records: batch.records.clone(),
            created: batch.created,
            acknowledged: Instant::now(),
        });
        if !cluster.has(Feature::Memory) || TopicKind::of(&at.0) == TopicKind::Memory {
            cluster.acknowledgement.notify_waiters();
        }
    }

    fn on_created(&self, batch: &Batch) {
        let mut ledger = self.cluster.ledger.borrow_mut();
        ledger.entry(batch.at.clone()).or_default().sent_bytes += batch.records.len() as u64;
    }

    fn key(&self, at: &TopicPartition, value: u64) -> Option<u64> {
        TopicKind::of(&at.0).key(value)
    }

    fn is_volatile(&self, at: &TopicPartition) -> bool {
        self.cluster.plan.is_volatile(at)
    }

    fn gives_up_on_admission(&self, first: &Batch) -> bool {
        self.cluster.has(Feature::ProducerBound) && first.created.elapsed() > ADMISSION_TIMEOUT
    }
}
