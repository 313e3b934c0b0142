//! The run of one seed: clients and faults, then healing, the final checks and the endings.

use super::client::Client;
use super::extent_faults::Scenario;
use super::features::{Feature, Features};
use super::plan::{Client as Kind, Plan};
use super::raft_rules::RunEvent;
use super::state::VoterCrash;
use super::{
    Cluster, access, churn, committer, complete, configs, consume, elect, faults, full_disks,
    lagging, liveness, lost_marker, member, produce, raft_rules, reassign, replicas, rot,
    standalone, transactions, unregistered, voters, wal_tail, workloads,
};
use crate::shared::Verdict;
use raft_group::ReplicaId;
use runtime::sim::{Crash, World};
use runtime::task::{Class, Task, spawn};
use runtime::time::{sleep, timeout};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

/// After healing, clients must finish within this much virtual time.
const FINISH_TIMEOUT: Duration = Duration::from_secs(120);
/// A power cut may take records of `memory` topics only if they are younger than this.
const MEMORY_SYNCED: Duration = Duration::from_millis(200);

/// Runs a seed with the features that it draws.
pub fn run(seed: u64) -> Verdict {
    run_with(seed, Features::draw(seed))
}

/// Runs a seed with the given features.
pub fn run_with(seed: u64, features: Features) -> Verdict {
    let world = World::with_seed(seed);
    execute(&world, Plan::draw(&world, features))
}

/// Runs a seed on a single node.
pub fn run_standalone(seed: u64) -> Verdict {
    let world = World::with_seed(seed);
    execute(&world, standalone::draw_plan(&world))
}

fn execute(world: &World, plan: Plan) -> Verdict {
    let (cluster, elections) = form_planned(world, plan);
    let finished = {
        let _print_plan = PrintPlanOnPanic(&cluster);
        cluster.world.run(live(cluster.clone()))
    };
    raft_group::observer::observe(None);
    (0..cluster.nodes.len()).for_each(|index| cluster.check_last_exit(index));
    if let Some(path) = cluster.nodes.iter().find_map(crate::file_kinds::unknown_file) {
        cluster.violation(format!("{} is of no kind in file_kinds.rs", path.display()));
    }
    cluster.marks.borrow_mut().insert("a replica was elected", *elections.borrow());
    cluster.verdict(finished)
}

/// Builds a seed's cluster for a scripted test.
#[cfg(test)]
fn form(world: &World, features: Features) -> (Rc<Cluster>, Rc<RefCell<u64>>) {
    form_planned(world, Plan::draw(world, features))
}

/// Builds a cluster without starting it, and installs the Raft observer. Also returns the counter of
/// elections.
pub(super) fn form_planned(world: &World, plan: Plan) -> (Rc<Cluster>, Rc<RefCell<u64>>) {
    world.set_network(plan.network());
    let worst_crash = plan.worst_crash();
    let cluster = Cluster::new(world, plan);
    let elections = Rc::new(RefCell::new(0));
    let (pending_crash, voters) = (cluster.voter_crash.clone(), cluster.nodes.clone());
    let vote = move |voter: ReplicaId| {
        if pending_crash.get() == VoterCrash::Next {
            pending_crash.set(VoterCrash::Crashed);
            voters[index_of(voter)].crash(worst_crash);
        }
    };
    let falls = cluster.crashes_after_tail_replaced.clone();
    let (owners, dice) = (cluster.nodes.clone(), world.clone());
    let replaced = move |replica: ReplicaId| {
        if falls.get() {
            let crash = [Crash::Kill, worst_crash][dice.random_below(2) as usize];
            let operation = 1 + dice.random_below(8);
            owners[index_of(replica)].crash_at_disk_operation(operation, crash);
        }
    };
    let corrupt = cluster.corrupt_wal_tail.clone();
    let may_lose_entries = Box::new(move |replica| corrupt.get() == Some(index_of(replica)));
    let weak = Rc::downgrade(&cluster);
    let run = Box::new(move |event: RunEvent<'_>| match (weak.upgrade(), event) {
        (Some(cluster), RunEvent::Stub(run, holders)) => {
            super::stubs::check(&cluster, run, holders.into_iter().map(index_of));
        }
        (Some(cluster), RunEvent::Other(mark)) => cluster.mark(mark),
        (None, _) => {}
    });
    let (vote, replaced) = (Box::new(vote), Box::new(replaced));
    let hooks = raft_rules::Hooks { vote, replaced, may_lose_entries, run };
    let rules = raft_rules::Rules::new(cluster.violations.clone(), elections.clone(), hooks);
    raft_group::observer::observe(Some(Box::new(rules)));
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
    cluster.expels_no_node.set(true);
    if cluster.has(Feature::Operations) {
        return super::operations::run(cluster).await;
    }
    if cluster.has(Feature::ExtentFaults) && cluster.has(Feature::LostRuns) {
        return super::drive_losses::run(cluster).await;
    }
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
    super::polling::claims::prepare(&cluster).await?;
    let watch_bucket = || spawn(Class::Latency, super::last_copy::watch_bucket(cluster.clone()));
    let _bucket_monitor = cluster.has(Feature::Tiered).then(watch_bucket);
    let mut clients = start_clients(&cluster);
    let access = access::start(&cluster, &mut clients);
    let tombstones = super::tombstones::start(&cluster);
    let erasure = super::erasure::start(&cluster);
    let points = super::tiered::points::start(&cluster);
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
    super::erasure::finish(&cluster, erasure).await?;
    super::drives::put_a_drive_back(&cluster).await?;
    complete::wait_for_repairs(&cluster).await?;
    rot::one_replica_rots(&cluster).await?;
    unregistered::unregisters_a_node(&cluster).await?;
    liveness::rolling_restart(&cluster).await?;
    liveness::nodes_agree(&cluster).await?;
    access::check(&cluster, &access).await?;
    super::topic_copy::check(&cluster).await?;
    super::tiered::points::finish(&cluster, points).await?;
    super::tiered::check(&cluster).await?;
    drop(watermark_monitors);
    if cluster.has(Feature::Tiered) {
        super::tiered::restore::check_tiered_topic(&cluster).await?;
        super::tiered::sole_replica::run(&cluster).await?;
    }
    complete::check(&cluster).await?;
    replicas::are_the_same(&cluster);
    standalone::roll_back(&cluster).await?;
    super::wal_rollback::run(&cluster).await?;
    cluster.expels_no_node.set(false);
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
            Kind::Grower => spawn(Class::Latency, churn::add_partitions(cluster.clone())),
            Kind::Configurer => spawn(Class::Latency, configs::configure(cluster.clone())),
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

#[cfg(test)]
mod backup_tests;
#[cfg(test)]
mod claim_tests;
#[cfg(test)]
mod cold_read_tests;
#[cfg(test)]
mod corruption_tests;
#[cfg(test)]
mod link_tests;
#[cfg(test)]
mod lost_pair_tests;
#[cfg(test)]
mod planned_work_tests;
#[cfg(test)]
mod polling_tests;
#[cfg(test)]
mod stale_node_tests;
#[cfg(test)]
mod tests;
