//! The state that the tasks of one run share: its nodes, the history, and what the checks know.

use super::corrupt_batches::CorruptBatches;
use super::destroyed_drive::DestroyedDrive;
use super::features::Feature;
use super::last_copy::LastCopies;
use super::lasting::Lasting;
use super::ledger::{Commits, Ledger};
use super::plan::{Client as Kind, Plan};
use super::topic_kind::TopicKind;
use super::{produce, properties};
use crate::shared::{TopicPartition, Verdict};
use checker::{AnomalyKind, HistoryBuilder, OpId, OpKind, Outcome, PartitionId};
use millrace::node::{NodeContext, ShardMetrics};
use runtime::sim::{NodeHandle, World};
use runtime::sync::Notify;
use runtime::time::Instant;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Later violations of a run usually follow from the first ones.
const VIOLATIONS_MAX: usize = 10;
const START: Instant = Instant::from_nanos(0);

/// The highest offset requested by DeleteRecords in a partition, and the highest one confirmed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Deletion {
    pub requested: i64,
    pub done: i64,
}

/// Whether the node that votes next loses power at that moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VoterCrash {
    #[default]
    None,
    Next,
    /// A voter has crashed.
    Crashed,
}

/// The state that the tasks of one run share.
pub struct Cluster {
    pub plan: Plan,
    pub nodes: Vec<NodeHandle>,
    pub(super) incarnations: RefCell<Vec<Option<Arc<NodeContext>>>>,
    /// How often each node was started.
    pub(super) starts: RefCell<Vec<usize>>,
    /// The partitions that producers write to and consumers read.
    pub partitions: RefCell<Vec<TopicPartition>>,
    /// The last batches of producers that have finished.
    pub last_batches: RefCell<Vec<produce::LastBatches>>,
    pub(super) ledger: RefCell<Ledger>,
    pub(super) commits: RefCell<Commits>,
    pub(super) lasting: Lasting,
    pub(super) corrupt_batches: CorruptBatches,
    /// The single links that a fault has cut, in one direction or both.
    pub(super) cut_links: RefCell<Vec<[usize; 2]>>,
    pub(super) destroyed_drive: RefCell<Option<DestroyedDrive>>,
    pub(super) store: super::tiered::Store,
    /// Notified when a batch is acknowledged, with the node that acknowledged it.
    pub(super) acknowledgement: Notify,
    pub(super) acknowledged_by: Cell<usize>,
    pub(super) voter_crash: Rc<Cell<VoterCrash>>,
    /// Whether a node that replaces a log tail crashes soon afterwards.
    pub(super) crashes_after_tail_replaced: Rc<Cell<bool>>,
    /// The node whose last WAL write was corrupted.
    pub(super) corrupt_wal_tail: Rc<Cell<Option<usize>>>,
    /// Whether every voter counts as a source of its runs, even while it is down.
    pub(super) expels_no_node: Cell<bool>,
    /// The condition that a check after healing last found unmet.
    pub(super) last_missing: RefCell<String>,
    pub world: World,
    pub history: RefCell<HistoryBuilder>,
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
    pub deletions: RefCell<BTreeMap<TopicPartition, Deletion>>,
    /// The high watermarks that consumers have seen.
    pub ends: RefCell<BTreeMap<TopicPartition, i64>>,
    /// Whether bits in segments are currently flipped, and when that last ended.
    pub corrupted: Cell<bool>,
    corruption_ended: Cell<Option<Instant>>,
    pub last_copies: LastCopies,
    next_process: Cell<u32>,
    pub next_value: Cell<u64>,
}

impl Cluster {
    /// Adds the plan's nodes to the world, without starting them.
    pub(super) fn new(world: &World, plan: Plan) -> Rc<Cluster> {
        let nodes = (0..plan.nodes).map(|i| world.add_node(&format!("node{i}"), plan.disk()));
        let topics = plan.all_topics().into_iter();
        let partitions = topics
            .filter(|(name, _)| TopicKind::of(name) != TopicKind::Bulk)
            .flat_map(|(name, topic)| (0..topic.partitions).map(move |at| (name.clone(), at)));
        let cluster = Rc::new(Cluster {
            nodes: nodes.collect(),
            incarnations: RefCell::new(vec![None; plan.nodes]),
            starts: RefCell::new(vec![0; plan.nodes]),
            partitions: RefCell::new(partitions.collect()),
            last_batches: RefCell::default(),
            ledger: RefCell::default(),
            commits: RefCell::default(),
            lasting: Lasting::default(),
            corrupt_batches: CorruptBatches::default(),
            cut_links: RefCell::default(),
            destroyed_drive: RefCell::default(),
            store: Default::default(),
            acknowledgement: Notify::new(),
            acknowledged_by: Cell::default(),
            voter_crash: Rc::default(),
            crashes_after_tail_replaced: Rc::default(),
            corrupt_wal_tail: Rc::default(),
            expels_no_node: Cell::default(),
            last_missing: RefCell::default(),
            world: world.clone(),
            history: RefCell::default(),
            quiet: Cell::default(),
            acknowledged: Cell::default(),
            crashes: Cell::default(),
            marks: RefCell::default(),
            violations: Rc::default(),
            expected: RefCell::default(),
            deletions: RefCell::default(),
            ends: RefCell::default(),
            corrupted: Cell::default(),
            corruption_ended: Cell::default(),
            last_copies: LastCopies::default(),
            next_process: Cell::default(),
            next_value: Cell::new(1),
            plan,
        });
        LastCopies::watch(&cluster);
        cluster
    }

    pub fn with(&self, kind: Kind) -> bool {
        self.plan.clients.contains(&kind)
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.plan.has(feature)
    }

    /// A random element, unless there is none.
    pub fn pick<'a, T>(&self, all: &'a [T]) -> Option<&'a T> {
        all.get(self.below(all.len() as u64) as usize)
    }

    /// Whether DeleteRecords or retention may move the partition's log start offset.
    pub fn may_be_trimmed(&self, at: &TopicPartition) -> bool {
        self.with(Kind::Deleter) || TopicKind::of(&at.0) == TopicKind::Retained
    }

    /// A partition that is written to.
    pub fn any_partition(&self) -> TopicPartition {
        let count = self.partitions.borrow().len() as u64;
        let nth = self.below(count) as usize;
        self.partitions.borrow()[nth].clone()
    }

    /// Starts a node with a random number of shards.
    pub(super) fn start(&self, index: usize) {
        self.start_with(index, |properties| properties);
    }

    /// Like [`Cluster::start`], with an edited config file.
    pub(super) fn start_with(&self, index: usize, edit: impl FnOnce(String) -> String) {
        self.start_shards(index, 1 + self.below(self.plan.shards_max()) as usize, edit);
    }

    /// Like [`Cluster::start_with`], with this number of shards.
    pub(super) fn start_shards(
        &self,
        index: usize,
        shards: usize,
        edit: impl FnOnce(String) -> String,
    ) {
        let ips: Vec<_> = self.nodes.iter().map(NodeHandle::ip).collect();
        let text = edit(properties::of_node(&self.plan, index, &ips, shards));
        self.check_last_exit(index);
        super::lost_indexes::before_start(self, index);
        let store = self.has(Feature::Tiered).then(|| Arc::new(self.store.clone()) as _);
        let context =
            crate::incarnation::start_with(&self.nodes[index], &text, shards, store, |setup| {
                if self.has(Feature::RelayedLeaders) {
                    setup.relay_nodes_min = 0;
                }
                if let Some(ms) = super::tombstones::absence_ms_max(&self.plan) {
                    setup.replica_absence_ms_max = ms;
                }
            });
        self.incarnations.borrow_mut()[index] = Some(context);
        self.starts.borrow_mut()[index] += 1;
    }

    /// Reports a violation if the node's last incarnation exited with an error.
    pub(super) fn check_last_exit(&self, index: usize) {
        if let Some(reason) = self.take_exit_error(index) {
            self.violation(format!("node {index} exited unexpectedly: {reason}"));
        }
    }

    /// The number of the node's current or last incarnation.
    pub(super) fn incarnation(&self, index: usize) -> usize {
        self.starts.borrow()[index]
    }

    /// Takes the error with which the node's last incarnation exited, if any.
    pub(super) fn take_exit_error(&self, index: usize) -> Option<String> {
        if self.follower_extent_bytes(index) > 0 {
            self.mark("batches bypassed the WAL of a follower");
            if super::drives::has_several(self) {
                self.mark("batches bypassed the WAL of a follower with several drives");
            }
        }
        if self.count(index, |shard| shard.segment_reads_in_place.get()) > 0 {
            self.mark("batches were served from the read cache");
        }
        if self.count(index, |shard| shard.produce_extents.get()) > 0 {
            self.mark("batches bypassed the WAL");
        }
        let incarnation = self.incarnations.borrow_mut()[index].take();
        incarnation.and_then(|incarnation| incarnation.failure.get().cloned())
    }

    /// The bytes that the node's current incarnation has written once as a follower.
    pub(super) fn follower_extent_bytes(&self, index: usize) -> u64 {
        self.count(index, |shard| shard.follower_extent_bytes.get())
    }

    /// The sum of a counter over the shards of the node's current incarnation.
    pub fn count(&self, index: usize, counter: impl Fn(&ShardMetrics) -> u64) -> u64 {
        let node = self.incarnations.borrow()[index].clone();
        node.map_or(0, |node| node.metrics.shards.iter().map(|shard| counter(shard)).sum())
    }

    /// Whether the node knows of a reassignment of the partition that is in progress.
    pub fn is_reassigning(&self, index: usize, (topic, partition): &TopicPartition) -> bool {
        let node = self.incarnations.borrow()[index].clone();
        let Some(image) = node.and_then(|node| node.metrics.image()) else { return false };
        let located = image.topic(topic).and_then(|topic| image.locate(topic, *partition));
        located.is_some_and(|(id, _)| image.reassignment_of(id).is_some())
    }

    pub(super) fn is_ready(&self, index: usize) -> bool {
        self.incarnations.borrow()[index].as_ref().is_some_and(|incarnation| incarnation.is_ready())
    }

    /// Whether a response that arrives now may concern corrupt records.
    pub fn may_be_corrupt(&self, at: &TopicPartition) -> bool {
        const RESPONSE_DELAY_MAX: Duration = Duration::from_secs(60);
        self.corrupted.get()
            || self.corruption_ended_within(RESPONSE_DELAY_MAX)
            || self.lasting.was_unreadable_within(at, RESPONSE_DELAY_MAX)
    }

    /// Whether flipped bits were restored, or a drive returned, at most this long ago.
    pub fn corruption_ended_within(&self, time: Duration) -> bool {
        self.corruption_ended.get().is_some_and(|ended| ended.elapsed() < time)
    }

    /// Records that bits in segments were flipped or restored.
    pub fn set_corrupted(&self, there: bool) {
        self.corrupted.set(there);
        if !there {
            self.corruption_ended.set(Some(Instant::now()));
        }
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

    /// Checks the history. The report of a failure ends with the plan.
    pub fn verdict(&self, finished: Result<(), String>) -> Verdict {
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
        let plan = format!("features: {}\n{:?}", self.plan.features.to_argument(), self.plan);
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
