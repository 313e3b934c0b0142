//! Rounds of [`Feature::LostRuns`]: nodes crash amid writes, and start without one of their drives.
//!
//! Every drive returns, so no check excuses a record, even if its run became a stub meanwhile.
//! `drive_losses.rs` has the drives that never return.

use super::client::Client;
use super::drives::{self, Outage};
use super::produce::Producer;
use super::progress::{self, Trouble};
use super::{Cluster, Feature, faults};
use futures_util::future::join_all;
use runtime::time::{sleep, timeout};
use std::rc::Rc;
use std::time::Duration;

const WRITES_PER_PARTITION: u64 = 4;

/// Runs before the round of other faults with this number: once in every run, and rarely again.
pub async fn run(cluster: &Rc<Cluster>, round: u64) {
    if !cluster.has(Feature::LostRuns)
        || round != cluster.plan.choice("lost runs", cluster.plan.rounds) && cluster.below(6) > 0
    {
        return;
    }
    // A group may wait for a voter that is down, so no further node crashes.
    let crashes = cluster.crashes_after_tail_replaced.replace(false);
    faults::clear_faults(cluster);
    faults::restart_stopped(cluster).await;
    if let Err(violation) = start_without_drives(cluster).await {
        cluster.violation(violation);
    }
    cluster.crashes_after_tail_replaced.set(crashes);
}

async fn start_without_drives(cluster: &Rc<Cluster>) -> Result<(), String> {
    let mut victims = Vec::from_iter(0..cluster.nodes.len());
    match cluster.below(4) {
        0 => victims = vec![cluster.plan.weak_node()],
        1 => victims.retain(|it| *it == cluster.plan.weak_node() || cluster.below(2) == 0),
        _ => {}
    }
    // Extents begin after a checkpoint.
    sleep(Duration::from_millis(cluster.plan.checkpoint_ms)).await;
    for index in &victims {
        drives::wait_until_redundant(cluster, *index).await?;
    }
    crash_amid_writes(cluster, &victims).await;
    let (target, mut outages, mut impaired) = (cluster.any_partition(), Vec::new(), Vec::new());
    for &index in &victims {
        let dir = drives::drive_of(cluster, index, &target);
        let mut partitions = cluster.partitions.borrow().clone();
        partitions.retain(|at| drives::may_depend_on(cluster, index, at, dir));
        impaired.extend(partitions.into_iter().map(|at| (at, index)));
        outages.push(Outage::begin(cluster, index, dir));
    }
    cluster.mark(match victims.len() == cluster.nodes.len() {
        true => "all nodes started without a drive",
        false => "some nodes started without a drive",
    });
    faults::restart_stopped(cluster).await;
    cluster.lasting.note_lost_runs(&impaired);
    cluster.lasting.set_without_drive(impaired);
    // Otherwise the drives return at any step of a survey.
    if cluster.below(4) > 0 {
        progress::check(cluster, &Trouble::default()).await;
    }
    sleep(Duration::from_millis(cluster.below(4_000))).await;
    for index in victims.into_iter().filter(|index| !cluster.nodes[*index].is_running()) {
        cluster.check_last_exit(index);
    }
    join_all(outages.into_iter().map(|outage| drives::end_outage(cluster, Some(outage)))).await;
    cluster.lasting.set_without_drive(Vec::new());
    faults::restart_stopped(cluster).await;
    Ok(())
}

/// A random time in which a new client completes a few writes.
pub fn a_few_writes(cluster: &Cluster) -> Duration {
    (cluster.plan.latency.end + cluster.plan.sync.end) * (4 + cluster.below(16) as u32)
}

/// Crashes the `victims`, and in half of the calls all nodes, amid writes. Some runs are
/// then on a minority, some on a majority and some on all replicas.
pub async fn crash_amid_writes(cluster: &Rc<Cluster>, victims: &[usize]) {
    let write = async |at| {
        let mut producer = Producer::plain(Client::new(cluster));
        for _ in 0..WRITES_PER_PARTITION {
            producer.probe(&at).await;
        }
    };
    let partitions = cluster.partitions.borrow().clone();
    let _ = timeout(a_few_writes(cluster), join_all(partitions.into_iter().map(&write))).await;
    let takes_all = cluster.below(2) == 0;
    let crashed = || (0..cluster.nodes.len()).filter(|index| takes_all || victims.contains(index));
    crashed().for_each(|index| cluster.nodes[index].crash(faults::any_crash(cluster)));
    for index in crashed() {
        cluster.nodes[index].ended().await;
    }
}
