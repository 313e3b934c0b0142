//! The run of one seed: its nodes, the state that its tasks share, and its result.

use super::corrupt_batches::CorruptBatches;
use super::destroyed_drive::DestroyedDrive;
use super::extent_faults::Scenario;
use super::features::{Feature, Features};
use super::lasting::Lasting;
use super::ledger::{Commits, Ledger};
use super::plan::{Client as Kind, Plan};
use super::topic_kind::TopicKind;
use super::{
    access, complete, full_disks, lagging, lost_marker, transactions, wal_tail, workloads,
};
use super::{
    churn, client, committer, consume, elect, faults, liveness, member, produce, raft_rules,
    reassign, replicas, rot, unregistered, voters,
};
use crate::last_copy::LastCopies;
use crate::shared::{RunState, TopicPartition, Verdict};
use client::Client;
use millrace::node::{NodeContext, ShardMetrics};
use raft_group::ReplicaId;
use runtime::sim::{Crash, NodeHandle, World};
use runtime::sync::Notify;
use runtime::task::{Class, Task, spawn};
use runtime::time::{sleep, timeout};
use std::cell::{Cell, RefCell};
use std::ops::Deref;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of shards of a node.
pub(super) const SHARDS_MAX: u64 = 3;
/// After healing, clients must finish within this much virtual time.
const FINISH_TIMEOUT: Duration = Duration::from_secs(120);
/// A power cut may take records of `memory` topics only if they are younger than this.
const MEMORY_SYNCED: Duration = Duration::from_millis(200);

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
    pub(super) state: Rc<RunState>,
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
    /// The condition that a check after healing last found unmet.
    pub(super) last_missing: RefCell<String>,
}

/// Runs a seed with the features that it draws.
pub fn run(seed: u64) -> Verdict {
    run_with(seed, Features::draw(seed))
}

/// Runs a seed with the given features.
pub fn run_with(seed: u64, features: Features) -> Verdict {
    let world = World::with_seed(seed);
    let (cluster, elections) = form(&world, features);
    let finished = {
        let _print_plan = PrintPlanOnPanic(&cluster);
        cluster.world.run(live(cluster.clone()))
    };
    raft_group::observer::observe(None);
    (0..cluster.nodes.len()).for_each(|index| cluster.check_last_exit(index));
    cluster.marks.borrow_mut().insert("a replica was elected", *elections.borrow());
    cluster.verdict(finished)
}

/// Builds a seed's cluster without starting it, and installs the Raft observer. Also returns the
/// counter of elections.
fn form(world: &World, features: Features) -> (Rc<Cluster>, Rc<RefCell<u64>>) {
    let plan = Plan::draw(world, features);
    world.set_network(plan.network());
    let nodes = (0..plan.nodes).map(|i| world.add_node(&format!("node{i}"), plan.disk()));
    let nodes: Vec<NodeHandle> = nodes.collect();
    let topics = plan.all_topics().into_iter();
    let partitions = topics
        .filter(|(name, _)| TopicKind::of(name) != TopicKind::Bulk)
        .flat_map(|(name, topic)| (0..topic.partitions).map(move |index| (name.clone(), index)));
    let worst_crash = plan.worst_crash();
    let state = RunState::new(world.clone(), plan.value_bytes, 1);
    let elections = Rc::new(RefCell::new(0));
    let voter_crash = Rc::new(Cell::new(VoterCrash::None));
    let (pending_crash, voters) = (voter_crash.clone(), nodes.clone());
    let vote = move |voter: ReplicaId| {
        if pending_crash.get() == VoterCrash::Next {
            pending_crash.set(VoterCrash::Crashed);
            voters[index_of(voter)].crash(worst_crash);
        }
    };
    let crashes_after_tail_replaced = Rc::new(Cell::new(false));
    let (falls, owners, dice) = (crashes_after_tail_replaced.clone(), nodes.clone(), world.clone());
    let replaced = move |replica: ReplicaId| {
        if falls.get() {
            let crash = [Crash::Kill, worst_crash][dice.random_below(2) as usize];
            let operation = 1 + dice.random_below(8);
            owners[index_of(replica)].crash_at_disk_operation(operation, crash);
        }
    };
    let corrupt_wal_tail = Rc::new(Cell::new(None));
    let corrupt = corrupt_wal_tail.clone();
    let may_lose_entries = Box::new(move |replica| corrupt.get() == Some(index_of(replica)));
    let hooks =
        raft_rules::Hooks { vote: Box::new(vote), replaced: Box::new(replaced), may_lose_entries };
    let rules = raft_rules::Rules::new(state.violations.clone(), elections.clone(), hooks);
    raft_group::observer::observe(Some(Box::new(rules)));
    let cluster = Rc::new(Cluster {
        nodes,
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
        voter_crash,
        crashes_after_tail_replaced,
        corrupt_wal_tail,
        last_missing: RefCell::default(),
        state,
        plan,
    });
    LastCopies::watch(&cluster);
    (cluster, elections)
}

/// Node ids start at 1, replica ids at 2.
fn index_of(replica: ReplicaId) -> usize {
    replica.0 as usize - 2
}

/// Prints the plan of a run that panics.
struct PrintPlanOnPanic<'a>(&'a Cluster);

impl Drop for PrintPlanOnPanic<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{:?}", self.0.plan);
        }
    }
}

async fn live(cluster: Rc<Cluster>) -> Result<(), String> {
    if cluster.has(Feature::ExtentFaults) {
        return super::extent_faults::run(cluster.clone(), Scenario::draw(&cluster)).await;
    }
    (0..cluster.nodes.len()).for_each(|index| cluster.start(index));
    for (name, topic) in cluster.plan.all_topics() {
        let mut client = Client::new(&cluster);
        let created = timeout(FINISH_TIMEOUT, client.create_topic(&name, topic)).await;
        created.map_err(|_| format!("topic {name} was not created in {FINISH_TIMEOUT:?}"))??;
    }
    super::share::prepare(&cluster).await?;
    super::registry::prepare(&cluster).await?;
    let watch_bucket = || spawn(Class::Latency, super::last_copy::watch_bucket(cluster.clone()));
    let _bucket_monitor = cluster.has(Feature::Tiered).then(watch_bucket);
    let mut clients = start_clients(&cluster);
    let access = access::start(&cluster, &mut clients);
    let tombstones = super::tombstones::start(&cluster);
    let watermark_monitors = workloads::monitor_watermarks(&cluster);
    let isr_monitors = workloads::monitor_isr(&cluster);
    faults::inject_faults(&cluster).await;
    sleep(Duration::from_millis(cluster.below(3_000))).await;
    faults::heal(&cluster).await;
    liveness::wait_for_leaders(&cluster).await?;
    lagging::run(&cluster).await?;
    lost_marker::run(&cluster).await?;
    cluster.quiet.set(true);
    let ended = async {
        for client in clients {
            client.await;
        }
    };
    let stuck = || format!("clients did not finish in {FINISH_TIMEOUT:?} after healing");
    timeout(FINISH_TIMEOUT, ended).await.map_err(|_| stuck())?;
    if cluster.plan.ends_with_power_cut {
        if cluster.has(Feature::Memory) {
            sleep(MEMORY_SYNCED).await;
        }
        cluster.world.power_cut_all();
        faults::heal(&cluster).await;
        liveness::wait_for_leaders(&cluster).await?;
    }
    super::routing::mark(&cluster);
    transactions::wait_until_ended(&cluster).await?;
    liveness::read_everything(&cluster).await?;
    super::link::finish(&cluster).await?;
    liveness::check_last_batches(&cluster).await?;
    liveness::wait_for_reassignments(&cluster).await?;
    run_idle_scenarios(&cluster).await?;
    drop(isr_monitors);
    super::tombstones::finish(&cluster, tombstones).await?;
    super::drives::put_a_drive_back(&cluster).await?;
    complete::wait_for_repairs(&cluster).await?;
    rot::one_replica_rots(&cluster).await?;
    unregistered::unregisters_a_node(&cluster).await?;
    liveness::rolling_restart(&cluster).await?;
    liveness::nodes_agree(&cluster).await?;
    access::check(&cluster, &access).await?;
    super::topic_copy::check(&cluster).await?;
    super::tiered::check(&cluster).await?;
    drop(watermark_monitors);
    if cluster.has(Feature::Tiered) {
        super::tiered::restore::check_tiered_topic(&cluster).await?;
        super::tiered::sole_replica::run(&cluster).await?;
    }
    complete::check(&cluster).await?;
    replicas::are_the_same(&cluster);
    super::wal_rollback::run(&cluster).await?;
    if super::lost_replicas::run(&cluster).await? {
        return Ok(());
    }
    super::recovery::run(&cluster).await?;
    super::tiered::go_back_in_time(&cluster).await
}

/// Scenarios that need a cluster without other clients.
async fn run_idle_scenarios(cluster: &Rc<Cluster>) -> Result<(), String> {
    let next_value = cluster.next_value.get();
    super::drives::replace_a_drive(cluster).await?;
    super::returning::run(cluster).await?;
    wal_tail::run(cluster).await?;
    super::isolation::run(cluster).await?;
    full_disks::fill_from_outside(cluster).await?;
    full_disks::fill_by_producing(cluster).await?;
    if cluster.next_value.get() > next_value {
        liveness::read_everything(cluster).await?;
    }
    Ok(())
}

fn start_clients(cluster: &Rc<Cluster>) -> Vec<Task<()>> {
    let mut clients = Vec::new();
    for _ in 0..cluster.plan.producers {
        clients.push(spawn(Class::Latency, produce::produce(cluster.clone())));
    }
    for _ in 0..cluster.plan.consumers {
        clients.push(spawn(Class::Latency, consume::consume(cluster.clone())));
    }
    for kind in &cluster.plan.clients {
        clients.push(match kind {
            Kind::Churn => spawn(Class::Latency, churn::churn(cluster.clone())),
            Kind::TopicCreator => spawn(Class::Latency, churn::create_topics(cluster.clone())),
            Kind::Deleter => spawn(Class::Latency, churn::delete_records(cluster.clone())),
            Kind::Committer => spawn(Class::Latency, committer::commit(cluster.clone())),
            Kind::Members => spawn(Class::Latency, member::members(cluster.clone())),
            Kind::Reassigner => spawn(Class::Latency, reassign::reassign(cluster.clone())),
            Kind::Elector => spawn(Class::Latency, elect::elect(cluster.clone())),
            Kind::Voters => spawn(Class::Latency, voters::change_voters(cluster.clone())),
        });
    }
    clients.extend(workloads::start_clients(cluster));
    clients
}

impl Deref for Cluster {
    type Target = RunState;

    fn deref(&self) -> &RunState {
        &self.state
    }
}

impl Cluster {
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
        self.start_shards(index, 1 + self.below(SHARDS_MAX) as usize, edit);
    }

    /// Like [`Cluster::start_with`], with this number of shards.
    pub(super) fn start_shards(
        &self,
        index: usize,
        shards: usize,
        edit: impl FnOnce(String) -> String,
    ) {
        let ips: Vec<_> = self.nodes.iter().map(NodeHandle::ip).collect();
        let text = edit(self.plan.properties(index, &ips, shards));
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
        }
        if self.count(index, |shard| shard.segment_reads_in_place.get()) > 0 {
            self.mark("batches were sent from their file");
        }
        let incarnation = self.incarnations.borrow_mut()[index].take();
        if incarnation.as_deref().is_some_and(crate::faults::has_written_extents) {
            self.mark("batches bypassed the WAL");
        }
        incarnation.and_then(|incarnation| incarnation.failure.get().cloned())
    }

    /// The bytes that the node's current incarnation has written once as a follower.
    pub(super) fn follower_extent_bytes(&self, index: usize) -> u64 {
        self.count(index, |shard| shard.follower_extent_bytes.get())
    }

    /// The sum of a counter over the shards of the node's current incarnation.
    fn count(&self, index: usize, counter: impl Fn(&ShardMetrics) -> u64) -> u64 {
        let node = self.incarnations.borrow()[index].clone();
        node.map_or(0, |node| node.metrics.shards.iter().map(|shard| counter(shard)).sum())
    }

    pub(super) fn is_ready(&self, index: usize) -> bool {
        self.incarnations.borrow()[index].as_ref().is_some_and(|incarnation| incarnation.is_ready())
    }

    pub(super) fn verdict(&self, finished: Result<(), String>) -> Verdict {
        let features = self.plan.features.to_argument();
        self.state.verdict(finished, &format!("features: {features}\n{:?}", self.plan))
    }
}

#[cfg(test)]
mod link_tests;
#[cfg(test)]
mod planned_work_tests;
#[cfg(test)]
mod polling_tests;
#[cfg(test)]
mod tests;
