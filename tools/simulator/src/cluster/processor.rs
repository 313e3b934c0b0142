//! A read-process-write client: each transaction reads input at its group's committed offset,
//! writes to a few partitions and commits the next offset.
//!
//! An instance lives for one InitProducerId, and ends when it is fenced or abandons a transaction.
//! With the older protocol it also ends after any retry, because a delayed EndTxn could end its
//! next transaction (KAFKA-17754); with `transaction.version` 2 that must be harmless.

use super::consume::Reader;
use super::ledger::Step;
use super::transactional::{Stopped, TransactionalProducer};
use super::{Cluster, TopicPartition, transactions};
use checker::{Assignment, Observation, OpId, OpKind, Outcome};
use runtime::time::sleep;
use std::rc::Rc;
use std::time::Duration;

/// Transactions of one instance.
const TRANSACTIONS_MAX: u64 = 8;
/// Some transactions stay open this long, through checkpoints, faults and their own timeouts.
const PAUSE_MS_MAX: u64 = 6_000;

/// Runs one instance. `id` is both the transactional id and the group.
pub async fn run_instance(cluster: Rc<Cluster>, id: String, input: TopicPartition) {
    let Ok(producer) = TransactionalProducer::init(&cluster, &id).await else { return };
    let (reader, process) = (Reader::new(&cluster), cluster.process());
    let mut processor =
        Processor { cluster: cluster.clone(), id, input, producer, reader, process };
    for _ in 0..=cluster.below(TRANSACTIONS_MAX) {
        if processor.transact().await.is_err() || !processor.producer.may_continue() {
            return;
        }
        if cluster.below(2) == 0 {
            sleep(Duration::from_millis(cluster.below(500))).await;
        }
    }
    if cluster.below(2) == 0 {
        processor.write_late().await;
    }
}

struct Processor {
    cluster: Rc<Cluster>,
    id: String,
    input: TopicPartition,
    producer: TransactionalProducer,
    reader: Reader,
    process: u32,
}

impl Processor {
    async fn transact(&mut self) -> Result<(), Stopped> {
        let cluster = self.cluster.clone();
        let offset = self.producer.committed_offset(&self.input).await?;
        let mut input = self.reader.read_at(&self.input, offset.max(0)).await;
        input.truncate(1 + cluster.below(4) as usize);
        let op = cluster.begin(self.process, OpKind::Transaction);
        let written = self.write(op, &input).await;
        let commit = cluster.below(3) > 0;
        if written.is_err() || cluster.below(10) == 0 {
            cluster.mark("a transaction was abandoned");
            cluster.end(op, Outcome::Fail);
            return Err(Stopped);
        }
        let output = self.producer.written.clone();
        let ended = self.producer.end(commit).await;
        if let Some((last, _)) = input.last().filter(|_| commit && ended.is_ok()) {
            let (group, next) = (self.id.clone(), (self.input.clone(), last + 1));
            cluster.commits.borrow_mut().steps.push(Step { group, next, output });
        }
        let (outcome, mark) = match (commit, &ended) {
            (true, Ok(())) => (Outcome::Ok, "a transaction committed"),
            (true, Err(Stopped)) => (Outcome::Info, "a commit failed"),
            (false, _) => (Outcome::Fail, "a transaction was aborted"),
        };
        cluster.mark(mark);
        cluster.end(op, outcome);
        ended
    }

    /// Writes the output and the offset after `input`.
    async fn write(&mut self, op: OpId, input: &[(i64, u64)]) -> Result<(), Stopped> {
        let cluster = self.cluster.clone();
        for _ in 0..=cluster.below(4) {
            let at = transactions::any_partition(&cluster);
            self.producer.send(op, &at).await?;
            if cluster.below(12) == 0 {
                sleep(Duration::from_millis(cluster.below(PAUSE_MS_MAX))).await;
            }
        }
        let Some((last, _)) = input.last() else { return Ok(()) };
        {
            let mut history = cluster.history.borrow_mut();
            let partition = history.partition(&format!("{}-{}", self.input.0, self.input.1));
            let (group, offset) = (history.group(&self.id), last + 1);
            // An abort moves the position back, as a rebalance would.
            history.polled_as(op, Assignment::Subscribed, false);
            input.iter().for_each(|(offset, value)| history.read(op, partition, *offset, *value));
            history
                .observe(op, Observation::Committed { group, generation: -1, partition, offset });
        }
        self.producer.commit_offset(&self.input, last + 1).await
    }

    /// Sends a batch as if the network had delayed it until after the last EndTxn.
    async fn write_late(mut self) {
        let op = self.cluster.begin(self.process, OpKind::Transaction);
        let at = transactions::any_partition(&self.cluster);
        if self.producer.send_late(op, &at).await {
            self.cluster.violation(format!("{at:?} accepted a batch of {} after EndTxn", self.id));
        }
        self.cluster.mark("a batch was sent after EndTxn");
        self.cluster.end(op, Outcome::Fail);
    }
}
