//! Each anomaly of transactions is detected in a small history, and similar valid histories pass.

use checker::AnomalyKind::*;
use checker::*;

/// A history with two partitions. A value is stored at the offset of the same number.
struct Scenario {
    history: HistoryBuilder,
    partitions: [PartitionId; 2],
    time: u64,
}

impl Scenario {
    fn new() -> Scenario {
        let mut history = History::builder();
        let partitions = ["t-0", "t-1"].map(|name| history.partition(name));
        Scenario { history, partitions, time: 0 }
    }

    /// Runs one operation in a process of its own.
    fn op(&mut self, kind: OpKind, outcome: Outcome, run: impl FnOnce(&mut HistoryBuilder, OpId)) {
        self.time += 2;
        let op = self.history.invoke(self.time as u32, kind, self.time);
        run(&mut self.history, op);
        self.history.complete(op, outcome, self.time + 1);
    }

    /// Writes each value to the partition of its index.
    fn transaction(&mut self, outcome: Outcome, values: &[u64]) {
        let partitions = self.partitions;
        self.op(OpKind::Transaction, outcome, |history, op| {
            for (partition, value) in partitions.into_iter().zip(values) {
                history.send(op, partition, *value);
                history.acknowledged(op, partition, *value, *value as i64);
            }
        });
    }

    fn poll(&mut self, partition: usize, reads: &[(i64, u64)]) {
        let partition = self.partitions[partition];
        self.op(OpKind::Poll, Outcome::Ok, |history, op| {
            reads.iter().for_each(|(offset, value)| history.read(op, partition, *offset, *value));
        });
    }

    /// Reads `input` from partition 0, commits its offset and writes `output` to partition 1.
    fn process(&mut self, outcome: Outcome, input: u64, output: u64) {
        let ([partition, to], group) = (self.partitions, self.history.group("g"));
        self.op(OpKind::Transaction, outcome, |history, op| {
            let offset = input as i64 + 1;
            history.read(op, partition, offset - 1, input);
            history.send(op, to, output);
            history
                .observe(op, Observation::Committed { group, generation: -1, partition, offset });
        });
    }

    fn observe(&mut self, last_stable_offset: i64, high_watermark: i64) {
        let partition = self.partitions[0];
        self.op(OpKind::Observe, Outcome::Ok, |history, op| {
            history.observe(
                op,
                Observation::LastStableOffset { partition, offset: last_stable_offset },
            );
            history.observe(op, Observation::HighWatermark { partition, offset: high_watermark });
        });
    }

    fn anomalies(self) -> Vec<AnomalyKind> {
        let report = check(&self.history.finish());
        report.anomalies.iter().map(Anomaly::kind).filter(|kind| *kind != NeverOk).collect()
    }
}

#[test]
fn a_record_of_an_aborted_transaction_must_not_be_read() {
    for (outcome, expected) in [(Outcome::Fail, vec![AbortedRead]), (Outcome::Info, vec![])] {
        let mut s = Scenario::new();
        s.transaction(outcome, &[1]);
        s.poll(0, &[(1, 1)]);
        assert_eq!(s.anomalies(), expected);
    }
}

#[test]
fn a_skipped_record_is_a_lost_write_only_if_its_transaction_committed() {
    for (outcome, expected) in [(Outcome::Ok, vec![LostWrite]), (Outcome::Fail, vec![])] {
        let mut s = Scenario::new();
        s.transaction(outcome, &[1]);
        s.transaction(Outcome::Ok, &[2]);
        s.poll(0, &[(2, 2)]);
        assert_eq!(s.anomalies(), expected);
    }
}

#[test]
fn a_transactional_record_at_two_offsets_is_a_duplicate() {
    let mut s = Scenario::new();
    s.transaction(Outcome::Ok, &[1]);
    s.poll(0, &[(1, 1)]);
    s.poll(0, &[(5, 1)]);
    assert_eq!(s.anomalies(), [Duplicate]);
}

#[test]
fn a_transaction_is_torn_once_readers_have_passed_its_missing_record() {
    let half_read = || {
        let mut s = Scenario::new();
        s.transaction(Outcome::Info, &[1, 1]);
        s.poll(0, &[(1, 1)]);
        s
    };
    assert_eq!(half_read().anomalies(), []);
    let mut s = half_read();
    s.history.read_to_the_end();
    assert_eq!(s.anomalies(), [TornTransaction]);
    let mut s = half_read();
    s.transaction(Outcome::Ok, &[2, 2]);
    s.poll(1, &[(2, 2)]);
    assert_eq!(s.anomalies(), [LostWrite, TornTransaction]);
}

#[test]
fn a_transaction_that_is_open_at_the_end_hangs() {
    for (last_stable_offset, expected) in [(3, vec![HungTransaction]), (9, vec![])] {
        let mut s = Scenario::new();
        s.observe(3, 7);
        s.observe(last_stable_offset, 9);
        s.history.read_to_the_end();
        assert_eq!(s.anomalies(), expected);
    }
}

/// The input 1 to 3 is processed in order, but 2 by transactions with these outcomes.
fn process_second_input(outcomes: &[Outcome], read_output: &[(i64, u64)]) -> Vec<AnomalyKind> {
    let mut s = Scenario::new();
    (1..=3).for_each(|value| s.transaction(Outcome::Ok, &[value]));
    s.poll(0, &[(1, 1), (2, 2), (3, 3)]);
    s.process(Outcome::Ok, 1, 10);
    (20..).zip(outcomes).for_each(|(output, outcome)| s.process(*outcome, 2, output));
    s.process(Outcome::Ok, 3, 30);
    s.poll(1, read_output);
    s.anomalies()
}

#[test]
fn input_of_two_committed_transactions_is_processed_twice() {
    assert_eq!(process_second_input(&[Outcome::Fail, Outcome::Ok], &[]), []);
    assert_eq!(process_second_input(&[Outcome::Ok, Outcome::Ok], &[]), [ProcessedTwice]);
    assert_eq!(process_second_input(&[Outcome::Info, Outcome::Ok], &[]), []);
    assert_eq!(process_second_input(&[Outcome::Info, Outcome::Ok], &[(0, 20)]), [ProcessedTwice]);
}

#[test]
fn input_that_only_an_aborted_transaction_read_is_not_processed() {
    assert_eq!(process_second_input(&[Outcome::Fail], &[]), [NotProcessed]);
    assert_eq!(process_second_input(&[Outcome::Info], &[]), []);
}
