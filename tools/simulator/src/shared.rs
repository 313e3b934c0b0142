//! The state that the clients of one run share: the history, counters and record values.

use crate::last_copy::{Host, LastCopies, Watched};
use crate::plan::{Client, Plan, ProducerFeature};
use crate::wire::{Connection, Lost};
use checker::{HistoryBuilder, OpId, OpKind, Outcome};
use millrace::node::NodeContext;
use protocol::StrBytes;
use protocol::messages::TopicName;
use runtime::sim::{NodeHandle, World};
use runtime::time::sleep;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

pub const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The highest offset requested by DeleteRecords in a partition, and the highest one confirmed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Deletion {
    pub requested: i64,
    pub done: i64,
}

pub type Deletions = BTreeMap<(String, i32), Deletion>;

/// One run.
pub struct Run {
    pub world: World,
    pub node: NodeHandle,
    pub address: SocketAddr,
    pub plan: Plan,
    pub history: RefCell<HistoryBuilder>,
    /// The context of the node's latest incarnation.
    pub context: RefCell<Option<Arc<NodeContext>>>,
    /// Once set, clients start no new work.
    pub quiet: Cell<bool>,
    pub acknowledged: Cell<u64>,
    pub crashes: Cell<u64>,
    /// Coverage marks: how often each rare event occurred.
    pub marks: RefCell<BTreeMap<&'static str, u64>>,
    /// Failures found outside the history checker.
    pub violations: RefCell<Vec<String>>,
    /// For each topic, whether it must exist at the end.
    pub expected: RefCell<BTreeMap<String, bool>>,
    /// The confirmed partition count of each topic in the history.
    pub topics: RefCell<Vec<i32>>,
    pub deletions: RefCell<Deletions>,
    /// The high watermarks that consumers have seen.
    pub ends: RefCell<BTreeMap<(String, i32), i64>>,
    /// Whether bits in segments are currently flipped, and when that last changed.
    pub corrupted: Cell<bool>,
    pub corruption_changed: Cell<u64>,
    /// The owner of each partition in each generation of the group.
    pub owners: RefCell<BTreeMap<(i32, TopicPartition), String>>,
    pub last_copies: LastCopies,
    /// Settings that override the plan's from the next start on.
    pub settings: Cell<&'static str>,
    next_process: Cell<u32>,
    next_value: Cell<u64>,
}

impl Run {
    pub fn new(world: World, node: NodeHandle, plan: Plan) -> Rc<Run> {
        let address = SocketAddr::new(node.ip(), 9092);
        let topics = plan.topics.clone();
        let run = Rc::new(Run {
            world,
            node,
            address,
            plan,
            history: RefCell::default(),
            context: RefCell::default(),
            quiet: Cell::default(),
            acknowledged: Cell::default(),
            crashes: Cell::default(),
            marks: RefCell::default(),
            violations: RefCell::default(),
            expected: RefCell::default(),
            topics: RefCell::new(topics),
            deletions: RefCell::default(),
            ends: RefCell::default(),
            corrupted: Cell::default(),
            corruption_changed: Cell::default(),
            owners: RefCell::default(),
            last_copies: LastCopies::default(),
            settings: Cell::default(),
            next_process: Cell::default(),
            next_value: Cell::default(),
        });
        LastCopies::watch(&run);
        run
    }

    pub fn has(&self, feature: ProducerFeature) -> bool {
        self.plan.producer_features.contains(&feature)
    }

    pub fn with(&self, client: Client) -> bool {
        self.plan.clients.contains(&client)
    }

    /// Whether retention may delete records of a partition.
    pub fn is_retained(&self, at: &(String, i32)) -> bool {
        self.plan.retention.is_some() && at.0 == "t0"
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
        self.violations.borrow_mut().push(what);
    }

    pub fn process(&self) -> u32 {
        self.next_process.replace(self.next_process.get() + 1)
    }

    pub fn value(&self) -> u64 {
        self.next_value.replace(self.next_value.get() + 1)
    }

    pub fn now(&self) -> u64 {
        (runtime::time::Instant::now() - START).as_nanos() as u64
    }

    pub fn begin(&self, process: u32, kind: OpKind) -> OpId {
        let now = self.now();
        self.history.borrow_mut().invoke(process, kind, now)
    }

    pub fn end(&self, op: OpId, outcome: Outcome) {
        let now = self.now();
        self.history.borrow_mut().complete(op, outcome, now);
    }

    pub async fn connect(&self) -> Connection {
        loop {
            match Connection::open(self.address).await {
                Ok(connection) => return connection,
                Err(Lost) => sleep(RETRY_PAUSE).await,
            }
        }
    }

    /// All partitions in the history, by topic name and index.
    pub fn partitions(&self) -> Vec<(String, i32)> {
        let topics = self.topics.borrow();
        let named = topics.iter().enumerate();
        let named = named.flat_map(|(t, count)| (0..*count).map(move |i| (format!("t{t}"), i)));
        named.collect()
    }
}

impl Host for Run {
    fn last_copies(&self) -> &LastCopies {
        &self.last_copies
    }

    fn nodes(&self) -> &[NodeHandle] {
        std::slice::from_ref(&self.node)
    }

    fn is_released(&self, batch: &Watched) -> bool {
        let deleted = self.deletions.borrow().get(&batch.at).map_or(0, |it| it.requested);
        batch.next_offset() <= deleted || self.is_retained(&batch.at)
    }

    fn is_kept_otherwise(&self, _: &Watched) -> bool {
        false
    }

    fn may_be_damaged(&self, _: &Watched) -> bool {
        self.corrupted.get()
    }

    fn report(&self, violation: String) {
        self.violation(violation);
    }
}

const START: runtime::time::Instant = runtime::time::Instant::from_nanos(0);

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
