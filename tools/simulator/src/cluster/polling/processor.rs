//! Read-process-write clients. The checker finds input that is processed twice or never.
//!
//! One has an assigned partition, so only its transactional id fences its predecessors. Two share a
//! group. Instances abort, stall, die, and start while their predecessor still runs.
//! They neither seek nor react to rebalances: the client alone must keep them correct.

use super::client::{Consumed, PollingClient, code_of, draw_options, record_send, within_ms};
use super::workload::wait_until_quiet;
use crate::cluster::ledger::RecordId;
use crate::cluster::{Cluster, Feature, TopicPartition, transactions};
use checker::{Assignment, Observation, OpId, OpKind, Outcome};
use millrace_client::{Error, Event, Start};
use protocol::ErrorCode;
use runtime::task::{Class, spawn};
use runtime::time::{Instant, sleep_until};
use std::collections::BTreeMap;
use std::rc::Rc;

const ASSIGNED_ID: &str = "polling-assigned";
const MEMBER_IDS: [&str; 2] = ["polling-member0", "polling-member1"];
const MEMBERS_GROUP: &str = "polling-processors";
/// These two bound the cost of a run.
const INSTANCES_MAX: usize = 6;
const TRANSACTIONS_MAX: u64 = 16;
/// Some transactions stay open this long, through faults and their own timeouts.
const PAUSE_MS_MAX: u64 = 6_000;

/// The producer is fenced, or the instance has died.
struct Stopped;

struct Transaction {
    op: OpId,
    sent_count: usize,
    written: Vec<RecordId>,
    is_committing: bool,
}

struct Instance {
    client: PollingClient,
    group: &'static str,
    process: u32,
    open: Option<Transaction>,
    has_committed: bool,
}

/// The ids that a run uses.
pub fn transactional_ids(cluster: &Cluster) -> impl Iterator<Item = &'static str> + use<> {
    let is_on = cluster.has(Feature::PollingClient) && cluster.has(Feature::Transactions);
    MEMBER_IDS.into_iter().chain([ASSIGNED_ID]).filter(move |_| is_on)
}

/// Starts one instance after another. After healing, one must commit.
pub async fn run(cluster: Rc<Cluster>, id: &'static str) {
    let (input, mut zombies) = (transactions::any_partition(&cluster), Vec::new());
    for _ in (0..INSTANCES_MAX).take_while(|_| !cluster.quiet.get()) {
        let instance = spawn(Class::Latency, Instance::new(&cluster, id, &input).run());
        match cluster.below(3) {
            0 => zombies.push(instance),
            _ => instance.await,
        }
        sleep_until(within_ms(&cluster, 2_000)).await;
    }
    for zombie in zombies {
        zombie.await;
    }
    wait_until_quiet(&cluster).await;
    // Where producers are bounded, a partition may reject a new one for minutes.
    while !cluster.has(Feature::ProducerBound) {
        let mut instance = Instance::new(&cluster, id, &input);
        while instance.transact().await.is_ok() {
            if instance.has_committed {
                return cluster.mark("a polling processor committed after healing");
            }
        }
    }
}

impl Instance {
    fn new(cluster: &Rc<Cluster>, id: &'static str, input: &TopicPartition) -> Instance {
        let group = if id == ASSIGNED_ID { id } else { MEMBERS_GROUP };
        let mut options = draw_options(cluster);
        options.transactional_id = Some(id.to_owned());
        options.group_id = Some(group.to_owned());
        let mut client = PollingClient::new(cluster, options);
        let (input, topic) = (client.handle(input), client.topic("t0"));
        let started = match id {
            ASSIGNED_ID => client.consumer().assign(input, Start::Committed),
            _ => client.consumer().subscribe(&[topic]),
        };
        started.expect("it has a group");
        Instance { client, group, process: cluster.process(), open: None, has_committed: false }
    }

    async fn run(mut self) {
        let cluster = self.client.cluster.clone();
        for _ in 0..=cluster.below(TRANSACTIONS_MAX) {
            if cluster.quiet.get() || self.transact().await.is_err() {
                return;
            }
        }
        self.client.consumer().unsubscribe();
        while !self.client.consumer().is_idle() && self.poll(within_ms(&cluster, 100)).await.is_ok()
        {
        }
    }

    async fn transact(&mut self) -> Result<(), Stopped> {
        let cluster = self.client.cluster.clone();
        let pause_ms_max = if cluster.below(2) == 0 { 10 } else { 1_000 };
        self.poll_until(within_ms(&cluster, pause_ms_max)).await?;
        if cluster.below(2) == 0 {
            let (records_max, at) = (1 + cluster.below(8), transactions::any_partition(&cluster));
            let (records, values) = self.client.transact(records_max as usize, &at);
            if !records.is_empty() {
                let outputs = values.into_iter().map(|value| (at.clone(), value)).collect();
                self.open =
                    Some(Transaction { is_committing: true, ..self.record(records, outputs) });
            }
        }
        if self.open.is_none() {
            self.transact_in_steps().await?;
        }
        let dies_at = (cluster.below(15) == 0).then(|| within_ms(&cluster, 20));
        while self.open.is_some() {
            if dies_at.is_some_and(|time| Instant::now() >= time) {
                return Err(self.stop("a polling processor died"));
            }
            self.poll(dies_at.unwrap_or_else(|| within_ms(&cluster, 1_000))).await?;
        }
        Ok(())
    }

    /// A transaction that spans polls, and gets its offsets before or after them.
    async fn transact_in_steps(&mut self) -> Result<(), Stopped> {
        let cluster = self.client.cluster.clone();
        self.client.producer().begin_transaction().expect("the last transaction has ended");
        let records = (0..=cluster.below(8)).map_while(|_| self.client.next_record()).collect();
        let outputs = (0..=cluster.below(4)).filter_map(|_| {
            let at = transactions::any_partition(&cluster);
            self.client.send(&at, 0).map(|value| (at, value))
        });
        let outputs = outputs.collect();
        self.open = Some(self.record(records, outputs));
        let sends_offsets_early = cluster.below(2) == 0;
        if sends_offsets_early {
            self.send_offsets();
        }
        match cluster.below(12) {
            0 => self.poll_until(within_ms(&cluster, PAUSE_MS_MAX)).await?,
            1..4 => self.poll_until(within_ms(&cluster, 20)).await?,
            _ => {}
        }
        let ended = match cluster.below(4) {
            0 => self.client.producer().abort_transaction(),
            _ => {
                if !sends_offsets_early {
                    self.send_offsets();
                }
                self.open.iter_mut().for_each(|open| open.is_committing = true);
                self.client.producer().commit_transaction()
            }
        };
        ended.expect("the transaction is open");
        Ok(())
    }

    fn send_offsets(&mut self) {
        let offsets = self.client.consumer().offsets().expect("it has a group");
        // It repeats the error of a failed record, after which a commit aborts.
        _ = self.client.producer().send_offsets(offsets);
    }

    /// Adds a transaction to the history.
    fn record(&self, records: Vec<Consumed>, outputs: Vec<(TopicPartition, u64)>) -> Transaction {
        let cluster = &self.client.cluster;
        let op = cluster.begin(self.process, OpKind::Transaction);
        // An abort moves the position back, as a rebalance would.
        cluster.history.borrow_mut().polled_as(op, Assignment::Subscribed, false);
        let mut inputs = BTreeMap::new();
        for record in records {
            let partition = cluster.partition_id(&record.at);
            cluster.history.borrow_mut().read(op, partition, record.offset, record.value);
            inputs.insert(partition, record.offset + 1);
        }
        for (partition, offset) in inputs {
            let mut history = cluster.history.borrow_mut();
            let group = history.group(self.group);
            history
                .observe(op, Observation::Committed { group, generation: -1, partition, offset });
            cluster.mark("a polling processor had input");
        }
        outputs.iter().for_each(|(at, value)| record_send(cluster, op, at, *value));
        Transaction { op, sent_count: outputs.len(), written: Vec::new(), is_committing: false }
    }

    async fn poll_until(&mut self, limit: Instant) -> Result<(), Stopped> {
        loop {
            self.poll(limit).await?;
            if Instant::now() >= limit {
                return Ok(());
            }
        }
    }

    async fn poll(&mut self, limit: Instant) -> Result<(), Stopped> {
        self.client.wait(limit).await;
        self.take_deliveries();
        while let Some(event) = self.client.next_event() {
            match event {
                Event::TransactionCommitted => self.on_committed(),
                Event::TransactionAborted { .. } => self.on_aborted(),
                Event::ProducerFailed { error, .. } => return Err(self.on_failed(&error)),
                Event::Assigned { .. } | Event::Revoked { .. } | Event::Lost { .. } => {}
                event => self.client.fail(format!("a processor got {event:?}")),
            }
        }
        Ok(())
    }

    fn take_deliveries(&mut self) {
        let cluster = self.client.cluster.clone();
        while let Some(delivery) = self.client.producer().next_delivery() {
            let at = self.client.name(delivery.partition);
            let Some(open) = &mut self.open else {
                return self.client.fail(format!("{delivery:?} came after its transaction"));
            };
            if let millrace_client::Outcome::Written { offset: Some(offset), .. } = delivery.outcome
            {
                let partition = cluster.partition_id(&at);
                let mut history = cluster.history.borrow_mut();
                history.acknowledged(open.op, partition, delivery.token, offset);
                open.written.push((at, offset));
            }
        }
        if let Some(open) = self.open.as_ref().filter(|open| open.may_commit()) {
            cluster.commits.borrow_mut().requested.extend(open.written.iter().cloned());
        }
    }

    fn on_committed(&mut self) {
        let Some(open) = self.open.take().filter(Transaction::may_commit) else {
            return self.client.fail("a transaction committed that must not".to_owned());
        };
        let cluster = &self.client.cluster;
        self.has_committed = open.sent_count > 0;
        cluster.commits.borrow_mut().confirmed.extend(open.written);
        cluster.mark("a polling processor committed");
        cluster.end(open.op, Outcome::Ok);
    }

    fn on_aborted(&mut self) {
        let Some(open) = self.open.take() else {
            return self.client.fail("a transaction ended twice".to_owned());
        };
        self.client.cluster.mark(match open.is_committing {
            true => "a polling processor's commit became an abort",
            false => "a polling processor aborted",
        });
        self.client.cluster.end(open.op, Outcome::Fail);
    }

    /// Only a timeout or a newer producer may end a producer.
    fn on_failed(&mut self, error: &Error) -> Stopped {
        if code_of(error) != Some(ErrorCode::ProducerFenced) {
            self.client.fail(format!("a transactional producer failed: {error}"));
        }
        self.stop("a polling processor was fenced")
    }

    fn stop(&mut self, mark: &'static str) -> Stopped {
        self.client.cluster.mark(mark);
        if let Some(open) = self.open.take() {
            let outcome = if open.may_commit() { Outcome::Info } else { Outcome::Fail };
            self.client.cluster.end(open.op, outcome);
        }
        Stopped
    }
}

impl Transaction {
    /// Whether the session may have asked the coordinator to commit.
    fn may_commit(&self) -> bool {
        self.is_committing && self.written.len() == self.sent_count
    }
}
