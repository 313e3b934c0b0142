//! Nodes with several drives: moves between them, outages during the rounds of faults, and
//! scenarios in which a drive is destroyed and replaced, or put back to a snapshot.
//!
//! One drive of the weak node is out at a time, and the next outage waits until that node has all
//! its drives and WAL copies again.

use super::client::Client;
use super::destroyed_drive::DestroyedDrive;
use super::features::Feature;
use super::liveness::{self, view};
use super::plan::Plan;
use super::progress::{self, Trouble};
use super::stored::Stored;
use super::{Cluster, TopicPartition, faults, isr, lost_runs};
use crate::shared::{text, topic_name};
use protocol::messages::AlterReplicaLogDirsRequest;
use protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use runtime::sim::{DiskOperation, FaultRule};
use runtime::time::{sleep, timeout};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

/// Where an unmounted drive waits.
const AWAY: &str = "/away";
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);
const MOVES_MAX: u64 = 30;

/// The `log.dirs` of every node. Small volumes have no room for two copies of a WAL.
pub fn dirs(plan: &Plan) -> &'static [&'static str] {
    const DIRS: &[&str] = &["/data/a", "/data/b", "/data/c", "/data/d"];
    let step = if plan.has(Feature::ExtentFaults) { 2 } else { 1 };
    match plan.has(Feature::Drives) && !plan.has(Feature::SmallVolume) {
        true => &DIRS[..2 + step * plan.choice("drives", 2) as usize],
        false => &["/data"],
    }
}

pub fn has_several(cluster: &Cluster) -> bool {
    dirs(&cluster.plan).len() > 1
}

/// The files of a replica on all drives, also those of a move and of strays.
fn files_of(cluster: &Cluster, index: usize, (topic, partition): &TopicPartition) -> Vec<PathBuf> {
    let patterns = ['/', '.'].map(|end| format!("/{topic}-{partition}{end}"));
    cluster.nodes[index].with_disk(|disk| patterns.iter().flat_map(|it| disk.files(it)).collect())
}

/// The drive that has the node's replica, or else any.
pub fn drive_of(cluster: &Cluster, index: usize, at: &TopicPartition) -> &'static str {
    let (files, dirs) = (files_of(cluster, index, at), dirs(&cluster.plan));
    let found = dirs.iter().find(|dir| files.first().is_some_and(|path| path.starts_with(dir)));
    found.or_else(|| cluster.pick(dirs)).expect("a node has a drive")
}

/// False only if the node's files show that its replica is on other drives than `dir`.
pub fn may_depend_on(cluster: &Cluster, index: usize, at: &TopicPartition, dir: &str) -> bool {
    let files = files_of(cluster, index, at);
    let spilled = cluster.nodes[index].with_disk(|disk| disk.files("/spill-"));
    files.is_empty() || files.iter().chain(&spilled).any(|path| path.starts_with(dir))
}

/// Whether the node serves with all its drives, and each WAL has two complete copies.
fn is_redundant(cluster: &Cluster, index: usize) -> bool {
    let Some(node) = cluster.incarnations.borrow()[index].clone() else { return false };
    let has_copies = |shard| {
        let markers = cluster.nodes[index].with_disk(|it| it.files(&format!("/wal-{shard}/copy-")));
        markers.len() == 2 && markers[0].file_name() == markers[1].file_name()
    };
    cluster.nodes[index].is_running()
        && node.is_ready()
        && node.drives.online().len() == dirs(&cluster.plan).len()
        && (0..node.metrics.shards.len()).all(has_copies)
}

/// Requests moves on any node until the run is quiet.
pub async fn request_moves(cluster: Rc<Cluster>) {
    let mut client = Client::new(&cluster);
    for _ in 0..MOVES_MAX {
        sleep(Duration::from_millis(cluster.below(2_000))).await;
        if cluster.quiet.get() {
            return;
        }
        request_move(&mut client, cluster.below(cluster.nodes.len() as u64) as usize).await;
    }
}

async fn request_move(client: &mut Client, node: usize) {
    let cluster = client.cluster.clone();
    let (topic, index) = cluster.any_partition();
    let topic = AlterReplicaLogDirTopic::default().with_name(topic_name(&topic));
    let dir = AlterReplicaLogDir::default()
        .with_path(text(cluster.pick(dirs(&cluster.plan)).expect("a node has a drive")))
        .with_topics(vec![topic.with_partitions(vec![index])]);
    let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]);
    if let Ok(response) = client.send_request(node, &request).await
        && response.results[0].partitions[0].error_code == 0
    {
        cluster.mark("a move between drives was requested");
    }
}

/// A drive that is unmounted or returns errors.
pub struct Outage {
    index: usize,
    dir: &'static str,
    is_unmounted: bool,
}

impl Outage {
    /// Takes the drive `dir` of node `index` out.
    pub fn begin(cluster: &Cluster, index: usize, dir: &'static str) -> Outage {
        let is_unmounted = cluster.below(2) == 0;
        cluster.nodes[index].with_disk(|disk| {
            if is_unmounted {
                return disk.move_dir(dir, AWAY).expect("the drive is mounted");
            }
            use DiskOperation::{Name, Read, Sync, Write};
            let (path, error) = (dir.to_owned(), ErrorKind::Other);
            let rule = |operation| FaultRule { path: path.clone(), operation, error, times: 1 };
            disk.faults_mut().permanent.extend([Write, Sync, Name, Read].map(rule));
        });
        cluster.mark(if is_unmounted { "a drive was unmounted" } else { "a drive gave errors" });
        // Reads of an unreplicated partition fail until the node has noticed.
        cluster.set_corrupted(true);
        Outage { index, dir, is_unmounted }
    }
}

/// In half of the rounds, takes a drive of the weak node out.
pub fn begin_outage(cluster: &Cluster, trouble: &mut Trouble) -> Option<Outage> {
    let index = cluster.plan.weak_node();
    if !has_several(cluster) || cluster.below(2) == 0 || !is_redundant(cluster, index) {
        return None;
    }
    trouble.nodes.insert(index);
    Some(Outage::begin(cluster, index, cluster.pick(dirs(&cluster.plan))?))
}

/// Brings the drive back, in some runs while its node is down.
pub async fn end_outage(cluster: &Cluster, outage: Option<Outage>) {
    let Some(Outage { index, dir, is_unmounted }) = outage else { return };
    let node = &cluster.nodes[index];
    if cluster.below(2) == 0 || !cluster.is_ready(index) {
        node.crash(faults::any_crash(cluster));
        node.ended().await;
        cluster.mark("a drive came back while its node was down");
        // With another fault in that round, the drive may have had the only copy of a WAL.
        cluster.take_exit_error(index);
    } else if !node.is_running() {
        cluster.take_exit_error(index);
    }
    node.with_disk(|disk| match is_unmounted {
        true => disk.move_dir(AWAY, dir).expect("the node has not recreated the drive"),
        false => disk.faults_mut().permanent.retain(|rule| rule.path != dir),
    });
    cluster.set_corrupted(false);
    // A node watches a drive for two seconds before it uses it again.
    sleep(Duration::from_secs(1)).await;
}

/// Destroys a drive of a node that runs or is down. The node must serve without it, and refill a
/// replacement.
pub async fn replace_a_drive(cluster: &Rc<Cluster>) -> Result<(), String> {
    if !has_several(cluster) {
        return Ok(());
    }
    let (index, node) = (cluster.plan.weak_node(), &cluster.nodes[cluster.plan.weak_node()]);
    wait_until_redundant(cluster, index).await?;
    isr::wait_until_full(cluster).await?;
    crash_during_a_move(cluster, index).await?;
    progress::check(cluster, &Trouble::default()).await;
    let Some(dir) = dispensable_drive(cluster, index).await.map(Path::new) else { return Ok(()) };
    let is_down = cluster.below(2) == 0;
    if is_down {
        crash(cluster, index).await;
    }
    *cluster.destroyed_drive.borrow_mut() = Some(DestroyedDrive::destroy(cluster, index, dir));
    if is_down {
        faults::restart_stopped(cluster).await;
    }
    liveness::wait_for_leaders(cluster).await?;
    progress::check(cluster, &Trouble::default()).await;
    if !node.is_running() {
        return Err(format!("node {index} stopped with {}", dir.display()));
    }
    node.with_disk(|disk| disk.make_dir(dir)).expect("the drive is gone");
    if cluster.below(2) == 0 {
        sleep(Duration::from_millis(1_500 + cluster.below(2_000))).await;
        faults::end_for_a_while(cluster, index).await;
    }
    wait_until_redundant(cluster, index).await?;
    isr::wait_until_full(cluster).await?;
    cluster.mark("a replacement drive was refilled");
    Ok(())
}

/// Puts a drive back to a snapshot that was taken while its node ran. The node must continue from the
/// other copies of its WALs, and the scrubber must find what the drive's replicas have lost.
pub async fn put_a_drive_back(cluster: &Rc<Cluster>) -> Result<(), String> {
    let (index, node) = (cluster.plan.weak_node(), &cluster.nodes[cluster.plan.weak_node()]);
    let is_drawn = cluster.has(Feature::DriveSnapshot) && cluster.has(Feature::Scrubber);
    if !is_drawn || !has_several(cluster) {
        return Ok(());
    }
    wait_until_redundant(cluster, index).await?;
    let Some(dir) = dispensable_drive(cluster, index).await else { return Ok(()) };
    let snapshot = node.with_disk(|disk| disk.back_up(dir));
    progress::check(cluster, &Trouble::default()).await;
    sleep(Duration::from_millis(cluster.below(3_000))).await;
    crash(cluster, index).await;

    for at in cluster.partitions.borrow().iter() {
        let end = Stored::read(node, at).values.last_key_value().map_or(0, |(last, _)| last + 1);
        cluster.lasting.note_snapshot(at, index, end);
    }
    node.with_disk(|disk| disk.restore(dir, &snapshot)).expect("the drive is mounted");
    cluster.mark("a drive was put back to a snapshot");

    faults::restart_stopped(cluster).await;
    liveness::wait_for_leaders(cluster).await?;
    wait_until_redundant(cluster, index).await?;
    liveness::read_everything(cluster).await
}

/// A drive of the node that has no partition's only replica.
async fn dispensable_drive(cluster: &Rc<Cluster>, index: usize) -> Option<&'static str> {
    let mut sole = Vec::new();
    for (topic, mut partitions) in view(Client::new(cluster).metadata().await) {
        partitions.retain(|partition| partition.replicas == [index as i32 + 1]);
        sole.extend(partitions.iter().map(|partition| (topic.clone(), partition.index)));
    }
    let mut dirs = dirs(&cluster.plan).to_vec();
    dirs.retain(|dir| !sole.iter().any(|at| may_depend_on(cluster, index, at, dir)));
    if !sole.is_empty() && !dirs.is_empty() {
        cluster.mark("a drive lost data beside that of a single replica");
    }
    cluster.pick(&dirs).copied()
}

/// Crashes a node before its drive loses data. With `lost-runs`, another node may lag behind, so that
/// only one copy of the last acknowledged records remains.
async fn crash(cluster: &Rc<Cluster>, index: usize) {
    if !cluster.has(Feature::LostRuns) {
        cluster.nodes[index].crash(faults::any_crash(cluster));
        cluster.nodes[index].ended().await;
        return;
    }
    if cluster.below(2) == 0 {
        cluster.mark("a drive lost data while another node lagged");
        faults::isolate(cluster, (index + 1) % cluster.nodes.len());
    }
    lost_runs::crash_amid_writes(cluster, &[index]).await;
    cluster.world.heal_all();
}

async fn crash_during_a_move(cluster: &Rc<Cluster>, index: usize) -> Result<(), String> {
    let (mut client, node) = (Client::new(cluster), &cluster.nodes[index]);
    for _ in 0..3 {
        request_move(&mut client, index).await;
    }
    node.crash_at_disk_operation(1 + cluster.below(200), faults::any_crash(cluster));
    if timeout(Duration::from_secs(1), node.ended()).await.is_err() {
        node.crash(faults::any_crash(cluster));
    }
    cluster.mark("a node crashed soon after moves were requested");
    faults::heal(cluster).await;
    liveness::wait_for_leaders(cluster).await?;
    wait_until_redundant(cluster, index).await?;
    if cluster.has(Feature::LostRuns) { Ok(()) } else { isr::wait_until_full(cluster).await }
}

pub async fn wait_until_redundant(cluster: &Cluster, index: usize) -> Result<(), String> {
    let redundant = async {
        while !is_redundant(cluster, index) {
            sleep(Duration::from_millis(250)).await;
        }
    };
    let late = |_| format!("node {index} lacks a drive or a WAL copy after {RECOVERY_TIMEOUT:?}");
    timeout(RECOVERY_TIMEOUT, redundant).await.map_err(late)
}
