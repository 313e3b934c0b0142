//! The state that the tasks of one run share, on one node or a cluster: the history, counters and
//! record values.

use crate::last_copy::LastCopies;
use checker::{AnomalyKind, HistoryBuilder, OpId, OpKind, Outcome, PartitionId};
use protocol::StrBytes;
use protocol::messages::TopicName;
use runtime::sim::World;
use runtime::time::Instant;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

pub const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Later violations of a run usually follow from the first ones.
const VIOLATIONS_MAX: usize = 10;
const START: Instant = Instant::from_nanos(0);

/// The highest offset requested by DeleteRecords in a partition, and the highest one confirmed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Deletion {
    pub requested: i64,
    pub done: i64,
}

pub type Deletions = BTreeMap<(String, i32), Deletion>;

/// The result of a run.
#[derive(Debug)]
pub struct Verdict {
    pub trace_hash: u64,
    pub virtual_time: Duration,
    pub crashes: u64,
    pub acknowledged: u64,
    pub marks: BTreeMap<&'static str, u64>,
    /// `None` if the run passed.
    pub failure: Option<String>,
}

/// What [`crate::run::Run`] and the cluster's run have in common; both dereference to it.
pub struct RunState {
    pub world: World,
    pub history: RefCell<HistoryBuilder>,
    /// The bound for the size of a record's value.
    pub value_bytes: u64,
    /// Once set, clients start no new work.
    pub quiet: Cell<bool>,
    pub acknowledged: Cell<u64>,
    pub crashes: Cell<u64>,
    /// Coverage marks: how often each rare event occurred.
    pub marks: RefCell<BTreeMap<&'static str, u64>>,
    /// Failures found outside the history checker.
    pub violations: Rc<RefCell<Vec<String>>>,
    /// For each topic, whether it must exist at the end.
    pub expected: RefCell<BTreeMap<String, bool>>,
    pub deletions: RefCell<Deletions>,
    /// The high watermarks that consumers have seen.
    pub ends: RefCell<BTreeMap<TopicPartition, i64>>,
    /// Whether bits in segments are currently flipped, and when that last changed.
    pub corrupted: Cell<bool>,
    corruption_changed: Cell<u64>,
    pub last_copies: LastCopies,
    next_process: Cell<u32>,
    pub next_value: Cell<u64>,
}

impl RunState {
    pub fn new(world: World, value_bytes: u64, first_value: u64) -> Rc<RunState> {
        Rc::new(RunState {
            world,
            history: RefCell::default(),
            value_bytes,
            quiet: Cell::default(),
            acknowledged: Cell::default(),
            crashes: Cell::default(),
            marks: RefCell::default(),
            violations: Rc::default(),
            expected: RefCell::default(),
            deletions: RefCell::default(),
            ends: RefCell::default(),
            corrupted: Cell::default(),
            corruption_changed: Cell::default(),
            last_copies: LastCopies::default(),
            next_process: Cell::default(),
            next_value: Cell::new(first_value),
        })
    }

    /// Whether a response that arrives now may concern corrupt records.
    pub fn may_be_corrupt(&self) -> bool {
        const RESPONSE_DELAY_NS_MAX: u64 = 60_000_000_000;
        let recently = self.corruption_changed.get() > 0
            && self.now() < self.corruption_changed.get() + RESPONSE_DELAY_NS_MAX;
        self.corrupted.get() || recently
    }

    /// Records that bits in segments were flipped or restored.
    pub fn set_corrupted(&self, there: bool) {
        self.corrupted.set(there);
        self.corruption_changed.set(self.now().max(1));
    }

    pub fn below(&self, bound: u64) -> u64 {
        self.world.random_below(bound)
    }

    pub fn mark(&self, what: &'static str) {
        *self.marks.borrow_mut().entry(what).or_default() += 1;
    }

    pub fn violation(&self, what: String) {
        let mut violations = self.violations.borrow_mut();
        if violations.len() < VIOLATIONS_MAX {
            violations.push(what);
        }
    }

    pub fn process(&self) -> u32 {
        self.next_process.replace(self.next_process.get() + 1)
    }

    pub fn value(&self) -> u64 {
        self.next_value.replace(self.next_value.get() + 1)
    }

    pub fn now(&self) -> u64 {
        (Instant::now() - START).as_nanos() as u64
    }

    pub fn begin(&self, process: u32, kind: OpKind) -> OpId {
        let now = self.now();
        self.history.borrow_mut().invoke(process, kind, now)
    }

    pub fn end(&self, op: OpId, outcome: Outcome) {
        let now = self.now();
        self.history.borrow_mut().complete(op, outcome, now);
    }

    /// A partition's id in the history.
    pub fn partition_id(&self, (topic, index): &TopicPartition) -> PartitionId {
        self.history.borrow_mut().partition(&format!("{topic}-{index}"))
    }

    /// What DeleteRecords has done to a partition so far.
    pub fn deletion(&self, at: &TopicPartition) -> Deletion {
        self.deletions.borrow().get(at).copied().unwrap_or_default()
    }

    /// Checks the history. The report of a failure ends with `plan`.
    pub fn verdict(&self, finished: Result<(), String>, plan: &str) -> Verdict {
        let history = self.history.take().finish();
        let mut report = checker::check(&history);
        // A run is short: a client may try an operation once, lose the connection and never retry.
        // The total of acknowledged records over many seeds shows that clients make progress.
        report.anomalies.retain(|anomaly| anomaly.kind() != AnomalyKind::NeverOk);
        let mut failures = self.violations.take();
        failures.extend(finished.err());
        if !report.is_valid() {
            failures.push(report.describe(&history, 5));
        }
        Verdict {
            trace_hash: self.world.trace_hash(),
            virtual_time: self.world.now() - START,
            crashes: self.crashes.get(),
            acknowledged: self.acknowledged.get(),
            marks: self.marks.take(),
            failure: (!failures.is_empty()).then(|| format!("{}\n{plan}", failures.join("\n"))),
        }
    }
}

pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub fn topic_name(name: &str) -> TopicName {
    TopicName(text(name))
}

/// A topic name and a partition index.
pub type TopicPartition = (String, i32);

/// The record bytes for `value`: the number, then filler whose length and content derive from it.
pub fn payload(value: u64, bytes_max: u64) -> Vec<u8> {
    let filler = value.wrapping_mul(0x9E37_79B9_7F4A_7C15) % bytes_max;
    let mut bytes = value.to_be_bytes().to_vec();
    bytes.extend((0..filler).map(|at| (value ^ at.wrapping_mul(31)) as u8));
    bytes
}
