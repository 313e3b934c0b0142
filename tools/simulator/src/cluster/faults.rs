//! Injects overlapping faults while clients run, and heals them.

use super::plan::{Client as Kind, Fault};
use super::progress::{self, Trouble};
use super::state::VoterCrash;
use super::stored::{self, Stored};
use super::{Cluster, corrupt_batches, drives, lasting, lost_runs, sick_disks};
use crate::corruption;
use runtime::sim::{
    BitFlip, Crash, DiskFaults, DiskOperation, FaultRule, NetworkFaults, NodeHandle,
};
use runtime::time::{sleep, timeout};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

/// A node that has failed or was asked to stop must exit within this time.
const EXIT_TIMEOUT: Duration = Duration::from_secs(60);
/// A node that refuses to start exits within this time.
const STARTUP_FAILURE_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout multiplier while the disk stalls: a shutdown takes two consecutive checkpoints,
/// which sync dozens of files.
const STALLING: u32 = 10;

/// The checks and cleanup that remain when a fault ends.
enum After {
    /// A WAL sync was set to fail on this node, which must then exit.
    Synced(usize),
    /// This node had almost no free space.
    Full(usize),
    /// A bit in this node's WAL is flipped.
    Flipped(usize, BitFlip, PathBuf),
    /// Bits in segments are flipped.
    Segments(Vec<BitFlip>),
    /// This node is paused.
    Paused(usize),
    /// This node's disk hangs or is slow.
    Sick(usize),
}

impl After {
    fn node(&self) -> Option<usize> {
        match self {
            After::Synced(index)
            | After::Full(index)
            | After::Flipped(index, ..)
            | After::Sick(index)
            | After::Paused(index) => Some(*index),
            After::Segments(_) => None,
        }
    }
}

/// Runs rounds of faults, each preceded by a fault-free period.
pub async fn inject_faults(cluster: &Rc<Cluster>) {
    cluster.crashes_after_tail_replaced.set(cluster.plan.crashes_after_tail_replaced());
    for round in 0..cluster.plan.rounds {
        lost_runs::run(cluster, round).await;
        sleep(Duration::from_millis(cluster.below(3_000))).await;
        let mut trouble = Trouble::default();
        let outage = drives::begin_outage(cluster, &mut trouble);
        let after = match cluster.plan.is_standalone() {
            true => Vec::from_iter(hold_one_fault(cluster).await),
            false => hold_overlapping_faults(cluster, &mut trouble).await,
        };
        progress::check(cluster, &trouble).await;
        for after in after {
            end(cluster, after).await;
        }
        drives::end_outage(cluster, outage).await;
        clear_faults(cluster);
        restart_stopped(cluster).await;
    }
}

fn any_fault(cluster: &Cluster) -> Fault {
    *cluster.pick(&cluster.plan.kinds).expect("every plan has a kind of fault")
}

/// Begins one or two faults, and lets them last for a while.
async fn hold_overlapping_faults(cluster: &Rc<Cluster>, trouble: &mut Trouble) -> Vec<After> {
    let mut after = Vec::new();
    for _ in 0..1 + cluster.below(2) {
        let kind = any_fault(cluster);
        let index = cluster.below(cluster.nodes.len() as u64) as usize;
        // Spare a node that already has a fault, because the way it exits is checked.
        if after.iter().all(|after: &After| after.node() != Some(index)) {
            widen(trouble, cluster, kind, index);
            after.extend(begin(cluster, kind, index).await);
        }
        sleep(Duration::from_millis(cluster.below(500))).await;
    }
    sleep(Duration::from_millis(cluster.below(6_000))).await;
    after
}

/// Begins a fault on a single node, and lets it last for a while or until the node is down. Without
/// a second fault, every exit has one possible reason.
async fn hold_one_fault(cluster: &Rc<Cluster>) -> Option<After> {
    let (kind, node) = (any_fault(cluster), &cluster.nodes[0]);
    let after = begin(cluster, kind, 0).await;
    // The node then starts on corrupt segments, or never delivers its pending responses.
    if matches!(kind, Fault::SegmentFlip | Fault::Clients) && cluster.below(2) == 0 {
        sleep(Duration::from_millis(cluster.below(1_000))).await;
        node.kill();
        restart_stopped(cluster).await;
    }
    let hold_ms_max =
        if matches!(kind, Fault::FullDisk | Fault::SyncError) { 15_000 } else { 6_000 };
    let _ = timeout(Duration::from_millis(cluster.below(hold_ms_max)), node.ended()).await;
    after
}

/// Adds the reach of a fault.
fn widen(trouble: &mut Trouble, cluster: &Cluster, kind: Fault, index: usize) {
    match kind {
        Fault::Kill | Fault::PowerCut if cluster.plan.voters_are_slow() => {
            trouble.is_everywhere = true;
        }
        Fault::Bridge | Fault::Clients | Fault::Unreliable => trouble.is_everywhere = true,
        // A node counts as healthy while it runs, and only single replicas are impaired.
        Fault::Kill
        | Fault::PowerCut
        | Fault::AllLosePower
        | Fault::CrashAtOperation
        | Fault::CrashAtBoot
        | Fault::Stop
        | Fault::Clock
        | Fault::Corruption
        | Fault::FailingPartition => {}
        Fault::Cut
        | Fault::Alone
        | Fault::OneWay
        | Fault::SlowDisk
        | Fault::SyncError
        | Fault::FullDisk
        | Fault::WalFlip
        | Fault::SegmentFlip
        | Fault::Pause
        | Fault::KillAfterAcknowledgement => {
            trouble.nodes.insert(index);
        }
    }
}

/// Ends all faults and starts every node that is down.
pub async fn heal(cluster: &Cluster) {
    cluster.crashes_after_tail_replaced.set(false);
    lasting::heal(cluster);
    clear_faults(cluster);
    for node in &cluster.nodes {
        node.set_clock(0, 0);
        node.set_clock_rate(1_000);
    }
    restart_stopped(cluster).await;
}

/// Stops or crashes a node, and restarts it once other nodes have taken over its leaderships.
pub async fn end_for_a_while(cluster: &Cluster, index: usize) {
    let node = &cluster.nodes[index];
    match cluster.below(3) {
        0 => stop(cluster, node).await,
        1 => node.kill(),
        _ => node.power_cut(),
    }
    sleep(Duration::from_millis(1_000 + cluster.below(2_000))).await;
    restart_stopped(cluster).await;
}

/// Restores the network and the disks.
pub fn clear_faults(cluster: &Cluster) {
    if cluster.voter_crash.take() == VoterCrash::Crashed {
        cluster.mark("a node lost power when it voted");
    }
    cluster.world.heal_all();
    cluster.cut_links.take();
    cluster.world.set_network(cluster.plan.network());
    for node in &cluster.nodes {
        node.with_disk(|disk| {
            sick_disks::restore(cluster, disk.faults_mut());
            disk.faults_mut().capacity = cluster.plan.disk().capacity;
            disk.faults_mut().volumes = cluster.plan.disk().volumes;
            disk.clear_rules();
        });
    }
}

pub async fn restart_stopped(cluster: &Cluster) {
    sleep(Duration::from_millis(1 + cluster.below(500))).await;
    for index in 0..cluster.nodes.len() {
        if !cluster.nodes[index].is_running() {
            cluster.crashes.set(cluster.crashes.get() + 1);
            cluster.start(index);
        }
    }
}

async fn begin(cluster: &Rc<Cluster>, kind: Fault, index: usize) -> Option<After> {
    let node = &cluster.nodes[index];
    match kind {
        Fault::Kill => {
            cluster.mark("a node was killed");
            node.kill();
            trouble_voters(cluster);
        }
        Fault::PowerCut => {
            cluster.mark("a node lost power");
            node.crash(cluster.plan.worst_crash());
            trouble_voters(cluster);
        }
        Fault::AllLosePower => {
            cluster.mark("all nodes lost power");
            cluster.nodes.iter().for_each(|node| node.crash(cluster.plan.worst_crash()));
        }
        Fault::CrashAtOperation => {
            cluster.mark("a node was to crash at a disk operation");
            node.crash_at_disk_operation(1 + cluster.below(200), any_crash(cluster));
        }
        Fault::CrashAtBoot => crash_at_boot(cluster, index).await,
        Fault::Stop => stop(cluster, node).await,
        Fault::Cut | Fault::Alone | Fault::OneWay | Fault::Bridge | Fault::Clients => {
            cut(cluster, index, kind);
        }
        Fault::Unreliable => {
            cluster.mark("the network lost and delayed segments");
            let ms = Duration::from_millis;
            let latency = [ms(1)..ms(5), ms(5)..ms(60)][cluster.below(2) as usize].clone();
            let faults =
                NetworkFaults { latency, reset: 0.01, loss: 0.03, ..cluster.plan.network() };
            cluster.world.set_network(faults);
        }
        Fault::SlowDisk => return sick_disks::impair(cluster, index).then_some(After::Sick(index)),
        // With a second copy of its WAL the node continues.
        Fault::SyncError if drives::has_several(cluster) => {
            return fail_sync(index, node).and(Some(After::Full(index)));
        }
        Fault::SyncError => return fail_sync(index, node),
        Fault::WalFlip if drives::has_several(cluster) => node.kill(),
        Fault::FullDisk => {
            cluster.mark("a disk was full");
            let ample = cluster.plan.reserve_bytes() / 2;
            let left = [ample, 64 << 10][cluster.below(2) as usize];
            let drive = || *cluster.pick(drives::dirs(&cluster.plan)).expect("a node has a drive");
            super::full_disks::fill(cluster, index, drive, left);
            // A node that a second fault restarts may exit without space for a WAL file per shard.
            let wal = cluster.plan.shards_max() * cluster.plan.wal_file_bytes;
            let may_exit = left < ample || left <= wal && !cluster.plan.is_standalone();
            return may_exit.then_some(After::Full(index));
        }
        Fault::WalFlip => return flip_in_wal(cluster, index).await,
        Fault::SegmentFlip => {
            let partitions = cluster.partitions.borrow().clone();
            let inject = || flip_in_segments(cluster, index);
            return corrupt_batches::record(cluster, index, &partitions, inject);
        }
        Fault::Clock => {
            const BACK_MS: i64 = 50 * 60_000;
            const FORTH_MS: u64 = 12 * 3_600_000;
            cluster.mark("a wall clock jumped");
            let offset = cluster.below(FORTH_MS) as i64 - BACK_MS;
            node.set_clock(offset, cluster.below(1_000) as i64 - 500);
            if cluster.below(2) == 0 {
                cluster.mark("the timers of a node ran too fast or too slow");
                node.set_clock_rate(700 + cluster.below(700));
            }
        }
        Fault::Pause => {
            cluster.mark("a node was paused");
            node.pause();
            return Some(After::Paused(index));
        }
        Fault::KillAfterAcknowledgement => return kill_after_acknowledgement(cluster, index).await,
        Fault::Corruption => lasting::corrupt_any(cluster),
        Fault::FailingPartition => lasting::fail_partition(cluster).await,
    }
    None
}

/// Kills every process right after the next acknowledgement. Or kills and restarts only the leader
/// while node `index`, which may be the only other one with the batch, is paused.
async fn kill_after_acknowledgement(cluster: &Cluster, index: usize) -> Option<After> {
    timeout(Duration::from_secs(2), cluster.acknowledgement.notified()).await.ok()?;
    let leader = cluster.acknowledged_by.get();
    if leader == index || !cluster.nodes[leader].is_running() || cluster.below(2) == 0 {
        cluster.mark("all processes were killed after an acknowledgement");
        cluster.nodes.iter().for_each(NodeHandle::kill);
        return None;
    }
    cluster.mark("a leader was killed after an acknowledgement while a follower was paused");
    cluster.nodes[index].pause();
    cluster.nodes[leader].kill();
    cluster.nodes[leader].ended().await;
    cluster.crashes.set(cluster.crashes.get() + 1);
    cluster.start(leader);
    Some(After::Paused(index))
}

/// After a node has crashed, crashes the next node that votes in the election, which must remember
/// its vote. Or delays votes until their candidates have started another election.
fn trouble_voters(cluster: &Cluster) {
    const STALL: Duration = Duration::from_millis(1_500);
    if cluster.plan.voters_crash() {
        cluster.voter_crash.set(VoterCrash::Next);
    }
    if cluster.plan.voters_are_slow() {
        cluster.mark("votes came late");
        for node in &cluster.nodes {
            node.with_disk(|disk| {
                disk.faults_mut().stall = 0.3;
                disk.faults_mut().stall_time = STALL;
            });
        }
    }
}

pub fn any_crash(cluster: &Cluster) -> Crash {
    if cluster.below(2) == 0 { Crash::Kill } else { cluster.plan.worst_crash() }
}

pub async fn stop(cluster: &Cluster, node: &NodeHandle) {
    cluster.mark("a node was stopped");
    node.stop();
    if !ends_within(node, EXIT_TIMEOUT).await {
        cluster.violation("a node did not stop when requested".to_owned());
    }
}

/// Whether `node` exits in time. A stalling disk extends the timeout.
async fn ends_within(node: &NodeHandle, wait_max: Duration) -> bool {
    let stalls = node.with_disk(|disk| disk.faults_mut().stall > 0.0);
    let wait_max = if stalls { wait_max * STALLING } else { wait_max };
    timeout(wait_max, node.ended()).await.is_ok()
}

/// Crashes a node during startup, up to three times in a row.
async fn crash_at_boot(cluster: &Cluster, index: usize) {
    let node = &cluster.nodes[index];
    node.crash(any_crash(cluster));
    node.ended().await;
    for _ in 0..1 + cluster.below(3) {
        cluster.crashes.set(cluster.crashes.get() + 1);
        cluster.start(index);
        node.crash_at_disk_operation(1 + cluster.below(60), any_crash(cluster));
        if timeout(Duration::from_secs(2), node.ended()).await.is_err() {
            node.crash(any_crash(cluster));
            node.ended().await;
        }
        cluster.mark("a crash while booting");
    }
}

/// Cuts a node off from all other nodes, but not from clients.
pub fn isolate(cluster: &Cluster, index: usize) {
    cluster.mark("a node was isolated");
    let rest = cluster.nodes.iter().enumerate().filter(|(at, _)| *at != index);
    rest.for_each(|(_, node)| cluster.world.cut(&cluster.nodes[index], node));
}

fn cut(cluster: &Cluster, index: usize, kind: Fault) {
    let (world, nodes) = (&cluster.world, &cluster.nodes);
    let others = (nodes.len() - 1).max(1);
    let other = (index + 1 + cluster.below(others as u64) as usize) % nodes.len();
    match kind {
        Fault::Cut => {
            cluster.mark("the link between two nodes was cut");
            world.cut(&nodes[index], &nodes[other]);
            cluster.cut_links.borrow_mut().push([index, other]);
        }
        Fault::Alone => isolate(cluster, index),
        Fault::OneWay => {
            cluster.mark("a node's outgoing traffic was cut");
            let all = cluster.below(2) == 0;
            cluster.cut_links.borrow_mut().extend((!all).then_some([index, other]));
            let heard = |at: usize| at != index && (all || at == other);
            let deaf = (0..nodes.len()).filter(|at| heard(*at));
            deaf.for_each(|at| world.cut_one_way(&nodes[index], &nodes[at]));
        }
        Fault::Bridge => {
            cluster.mark("two halves were connected through one node only");
            for a in (0..nodes.len()).filter(|a| *a != index) {
                for b in (0..a).filter(|b| *b != index && (a + b) % 2 == 1) {
                    world.cut(&nodes[a], &nodes[b]);
                }
            }
        }
        _ => {
            cluster.mark("clients were cut off from a node");
            world.cut(world.driver(), &nodes[index]);
        }
    }
}

fn fail_sync(index: usize, node: &NodeHandle) -> Option<After> {
    let rule = FaultRule {
        path: "*.wal".to_owned(),
        operation: DiskOperation::Sync,
        error: std::io::ErrorKind::Other,
        times: 1,
    };
    node.with_disk(|disk| disk.take_failed_zeros());
    node.with_disk(|disk| disk.fail(rule));
    Some(After::Synced(index))
}

/// Kills a node and flips a bit in its WAL. It must refuse to start, unless the frame is obsolete.
async fn flip_in_wal(cluster: &Cluster, index: usize) -> Option<After> {
    let node = &cluster.nodes[index];
    node.crash(Crash::Kill);
    node.ended().await;
    let Some((flip, path)) = corruption::flip_a_frame(node, &|bound| cluster.below(bound)) else {
        cluster.mark("no WAL frame to corrupt");
        return None;
    };
    cluster.crashes.set(cluster.crashes.get() + 1);
    cluster.start(index);
    Some(After::Flipped(index, flip, path))
}

fn flip_in_segments(cluster: &Cluster, index: usize) -> Option<After> {
    let (node, below) = (&cluster.nodes[index], |bound| cluster.below(bound));
    let flips = (0..1 + below(3)).filter_map(|_| corruption::flip_a_batch(node, &below));
    // A reassignment gives up records that are corrupt on all its sources, then deletes the
    // sources. A move between drives copies a flipped bit to a file in which it is never undone.
    let mut movable = cluster.partitions.borrow().clone();
    movable.retain(|_| cluster.with(Kind::Reassigner) || drives::has_several(cluster));
    let before: Vec<Stored> = movable.iter().map(|at| Stored::read(node, at)).collect();
    let mut flips: Vec<BitFlip> = flips.collect();
    let mut partitions = movable.iter().zip(&before);
    if !partitions.all(|(at, before)| stored::survives(&cluster.nodes, at, before)) {
        flips.drain(..).rev().for_each(BitFlip::undo);
    }
    if flips.is_empty() {
        cluster.mark("no segment to corrupt");
        return None;
    }

    cluster.mark("a bit flipped in a segment");
    cluster.set_corrupted(true);
    for (at, before) in movable.iter().zip(&before) {
        cluster.last_copies.hide(cluster, index, at, before);
    }
    Some(After::Segments(flips))
}

async fn end(cluster: &Cluster, after: After) {
    match after {
        After::Synced(index) => check_exit_after_failed_sync(cluster, index).await,
        After::Full(index) => {
            let node = &cluster.nodes[index];
            node.with_disk(|disk| disk.faults_mut().capacity = DiskFaults::default().capacity);
            node.with_disk(|disk| disk.faults_mut().volumes = cluster.plan.disk().volumes);
            if !node.is_running() {
                cluster.mark("a full disk stopped a node");
                cluster.take_exit_error(index);
            }
        }
        After::Flipped(index, flip, path) => {
            check_wal_rejected(cluster, index, &path).await;
            flip.undo();
        }
        After::Segments(flips) => {
            flips.into_iter().rev().for_each(BitFlip::undo);
            cluster.set_corrupted(false);
            cluster.last_copies.reveal();
        }
        After::Paused(index) => cluster.nodes[index].resume(),
        After::Sick(index) => {
            cluster.nodes[index].with_disk(|disk| sick_disks::restore(cluster, disk.faults_mut()));
        }
    }
}

/// A node must exit at the first failed sync of WAL frames; its unsynced data is then lost.
async fn check_exit_after_failed_sync(cluster: &Cluster, index: usize) {
    let node = &cluster.nodes[index];
    if node.with_disk(|disk| disk.rules()) > 0 {
        return cluster.mark("the sync fault never triggered");
    }
    match ends_within(node, EXIT_TIMEOUT).await {
        true => cluster.mark("a failed sync stopped a node"),
        // The sync was that of an erasure. Its file has no frame that is needed, and is deleted.
        false if node.with_disk(|disk| disk.take_failed_zeros()) => {
            return cluster.mark("a failed sync cost only a released WAL file");
        }
        false => cluster.violation("a node continued after a failed WAL sync".to_owned()),
    }
    cluster.take_exit_error(index);
    node.power_cut();
}

/// A node with a corrupt WAL must report the corruption, unless it never read the frame.
async fn check_wal_rejected(cluster: &Cluster, index: usize, path: &std::path::Path) {
    let node = &cluster.nodes[index];
    if !ends_within(node, STARTUP_FAILURE_TIMEOUT).await {
        return cluster.mark("a bit flipped in an unread WAL frame");
    }
    let reason = cluster.take_exit_error(index);
    let may_overlap = !cluster.plan.is_standalone();
    let named = format!("WAL {} is corrupt at ", path.display());
    match reason {
        Some(reason) if reason.contains(&named) => cluster.mark("a node rejected a corrupt WAL"),
        // Another fault stopped the node.
        None if may_overlap => {}
        Some(reason) if may_overlap && reason.contains("no storage space") => {
            cluster.mark("a full disk stopped a node");
        }
        reason => cluster.violation(format!("corruption in {} led to {reason:?}", path.display())),
    }
}
