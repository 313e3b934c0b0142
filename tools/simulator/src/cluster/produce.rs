//! Producers that write pipelined batches across leader changes.

use super::client::Client;
use super::plan::ProducerFeature;
use super::sender::Sender;
use super::{Cluster, TopicPartition};
use crate::shared::RETRY_PAUSE;
use bytes::Bytes;
use record::Codec;
use runtime::time::sleep;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// The maximum of batches in flight: as many as a leader remembers for deduplication.
const BATCHES_MAX: u64 = 5;
const CODECS: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

/// A producer's process number, and its last batch and base offset for each partition.
pub type LastBatches = (u32, BTreeMap<TopicPartition, (Bytes, i64)>);

/// An idempotent or plain producer.
pub struct Producer {
    sender: Sender,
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
    let uses = |feature| cluster.plan.producer_features.contains(&feature);
    if is_plain && uses(ProducerFeature::AnyAcks) {
        producer.sender.acks = cluster.below(3) as i16 - 1;
    }
    if uses(ProducerFeature::Compression) {
        producer.sender.codec = CODECS[cluster.below(5) as usize];
    }
    while producer.sent < cluster.plan.batches && !cluster.quiet.get() {
        if !producer.write(&cluster.any_partition()).await {
            return;
        }
        if !is_plain && uses(ProducerFeature::Epochs) && cluster.below(8) == 0 {
            producer.sender.change_epoch().await;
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
        let cluster = self.sender.client.cluster.clone();
        let count = if cluster.plan.pipelining { 1 + cluster.below(BATCHES_MAX) } else { 1 };
        let spreads = cluster.plan.producer_features.contains(&ProducerFeature::Spreading);
        let request = |_| {
            let others =
                (0..if spreads { cluster.below(4) } else { 0 }).map(|_| cluster.any_partition());
            let partitions: BTreeSet<TopicPartition> = others.chain([at.clone()]).collect();
            self.sent += partitions.len() as u64;
            partitions.into_iter().map(|at| self.sender.next_batch(at)).collect()
        };
        let requests = (0..count).map(request).collect();
        self.sender.send(requests).await
    }

    /// Ends the producer and saves its last batches for [`repeat_last`].
    pub fn ends(self) {
        let Sender { client, process, last, .. } = self.sender;
        client.cluster.last_batches.borrow_mut().push((process, last));
    }
}
