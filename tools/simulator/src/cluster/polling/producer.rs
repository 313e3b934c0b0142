//! An idempotent producer. A record that is reported as not written is a failed operation, so the
//! checker rejects any read of it; one with an unknown outcome may be read once, in its place.

use super::client::{PollingClient, draw_options, record_send, within_ms};
use super::workload::wait_until_quiet;
use crate::cluster::{Cluster, Feature, TopicPartition, transactions};
use checker::{OpId, OpKind};
use millrace_client::{Delivery, Outcome};
use runtime::time::Instant;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

/// These two bound the cost of a run.
const RECORDS_MAX: u64 = 600;
const BYTES_MAX: u64 = 2 << 20;
/// More than the batches that may be in flight.
const BURST_RECORDS_MAX: u64 = 12;
/// The records are spread over about this time.
const DURATION_MS: u64 = 30_000;
/// A record of this size is tried only where it exceeds a segment.
const OVERSIZED_BYTES_MAX: u64 = 128 << 10;

struct Sent {
    op: OpId,
    value: u64,
    time: u64,
}

struct Application {
    client: PollingClient,
    process: u32,
    undelivered: BTreeMap<TopicPartition, VecDeque<Sent>>,
    last_offsets: BTreeMap<TopicPartition, i64>,
    /// The partitions whose last delivery was no success.
    failing: BTreeSet<TopicPartition>,
}

/// Writes in bursts. After healing, every partition that it has used must accept a record.
pub async fn run(cluster: Rc<Cluster>) {
    let mut application = Application::new(&cluster);
    let records = RECORDS_MAX.min(BYTES_MAX / cluster.plan.value_bytes);
    let bursts = 2 * records / BURST_RECORDS_MAX;
    for _ in (0..bursts).take_while(|_| !cluster.quiet.get()) {
        application.burst().await;
        if cluster.below(40) == 0 {
            cluster.mark("a polling producer died");
            std::mem::replace(&mut application, Application::new(&cluster)).abandon();
        }
        application.poll_until(within_ms(&cluster, 2 * DURATION_MS / bursts)).await;
    }
    application.flush().await;
    wait_until_quiet(&cluster).await;
    // Where producers are bounded, a partition may reject a new one for minutes.
    if !cluster.has(Feature::ProducerBound) {
        application.write_everywhere().await;
    }
}

impl Application {
    fn new(cluster: &Rc<Cluster>) -> Application {
        let mut options = draw_options(cluster);
        if cluster.below(2) == 0 {
            // A batch may then exceed a segment, and is split.
            options.batch_bytes_max = 2 * OVERSIZED_BYTES_MAX as usize;
        }
        Application {
            client: PollingClient::new(cluster, options),
            process: cluster.process(),
            undelivered: BTreeMap::new(),
            last_offsets: BTreeMap::new(),
            failing: BTreeSet::new(),
        }
    }

    async fn burst(&mut self) {
        let cluster = self.client.cluster.clone();
        let mut at = transactions::any_partition(&cluster);
        for _ in 0..=cluster.below(BURST_RECORDS_MAX) {
            if cluster.below(4) == 0 {
                at = transactions::any_partition(&cluster);
            }
            // The leader rejects such a batch, which leaves a gap in the sequences.
            let segment_bytes = cluster.plan.segment_bytes.max(cluster.plan.small_segment_bytes());
            let is_oversized = segment_bytes <= OVERSIZED_BYTES_MAX && cluster.below(60) == 0;
            self.send(&at, if is_oversized { segment_bytes as usize } else { 0 });
            if cluster.below(2) == 0 {
                self.poll_until(within_ms(&cluster, 2)).await;
            }
        }
    }

    async fn write_everywhere(&mut self) {
        let cluster = self.client.cluster.clone();
        self.failing = self.undelivered.keys().cloned().collect();
        while !self.failing.is_empty() {
            for at in self.failing.clone() {
                self.send(&at, 0);
            }
            self.flush().await;
        }
        cluster.mark("a polling producer wrote after healing");
    }

    fn send(&mut self, at: &TopicPartition, padding: usize) {
        let Some(value) = self.client.send(at, padding) else { return };
        let cluster = &self.client.cluster;
        let op = cluster.begin(self.process, OpKind::Send);
        record_send(cluster, op, at, value);
        let sent = Sent { op, value, time: cluster.now() };
        self.undelivered.entry(at.clone()).or_default().push_back(sent);
    }

    async fn flush(&mut self) {
        loop {
            self.poll_until(within_ms(&self.client.cluster, 100)).await;
            if self.undelivered.values().all(VecDeque::is_empty) {
                return;
            }
        }
    }

    async fn poll_until(&mut self, limit: Instant) {
        loop {
            self.client.wait(limit).await;
            while let Some(delivery) = self.client.producer().next_delivery() {
                self.on_delivery(delivery);
            }
            self.client.expect_no_event();
            if Instant::now() >= limit {
                return;
            }
        }
    }

    fn on_delivery(&mut self, delivery: Delivery) {
        let (cluster, at) = (self.client.cluster.clone(), self.client.name(delivery.partition));
        let oldest = self.undelivered.get_mut(&at).and_then(VecDeque::pop_front);
        let Some(sent) = oldest.filter(|sent| sent.value == delivery.token) else {
            return self.client.fail(format!("{delivery:?} of {at:?} is out of order"));
        };
        self.failing.insert(at.clone());
        let (outcome, mark) = match delivery.outcome {
            Outcome::Written { offset, .. } => {
                self.on_written(&at, &sent, offset);
                (checker::Outcome::Ok, "a polling producer's record was written")
            }
            Outcome::NotWritten(_) => {
                (checker::Outcome::Fail, "a polling producer's record was not written")
            }
            Outcome::Unknown(_) => {
                (checker::Outcome::Info, "a polling producer's record had an unknown outcome")
            }
        };
        cluster.mark(mark);
        sent.end(&cluster, outcome);
    }

    fn on_written(&mut self, at: &TopicPartition, sent: &Sent, offset: Option<i64>) {
        self.failing.remove(at);
        let Some(offset) = offset else {
            return self.client.fail(format!("value {} of {at:?} has no offset", sent.value));
        };
        if let Some(last) = self.last_offsets.insert(at.clone(), offset).filter(|it| *it >= offset)
        {
            self.client.fail(format!("a record of {at:?} got offset {offset} after {last}"));
        }
        let cluster = &self.client.cluster;
        let partition = cluster.partition_id(at);
        cluster.history.borrow_mut().acknowledged(sent.op, partition, sent.value, offset);
        cluster.acknowledged.set(cluster.acknowledged.get() + 1);
    }

    /// Closes the connections with requests in flight.
    fn abandon(self) {
        for sent in self.undelivered.into_values().flatten() {
            sent.end(&self.client.cluster, checker::Outcome::Info);
        }
    }
}

impl Sent {
    /// The checker orders only sends that do not overlap, so each ends at the time when it began.
    fn end(self, cluster: &Cluster, outcome: checker::Outcome) {
        cluster.history.borrow_mut().complete(self.op, outcome, self.time);
    }
}
