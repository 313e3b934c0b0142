//! Injects faults into a single node while clients run, and heals them.

use crate::corruption;
use crate::plan::{Fault, RESERVE_BYTES};
use crate::run::Run;
use millrace::node::NodeContext;
use runtime::sim::{Crash, DiskFaults, DiskOperation, FaultRule, NetworkFaults};
use runtime::time::{sleep, timeout};
use std::time::Duration;

/// A node must exit within this time after a failed sync.
const EXIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Starts the node with a random number of shards.
pub fn start(run: &Run) {
    start_with(run, 1 + run.below(4) as usize);
}

/// Starts the node with this number of shards.
pub fn start_with(run: &Run, shards: usize) {
    let text = run.plan.properties(run.address, shards) + run.settings.get();
    check_last_exit(run);
    run.context.replace(Some(crate::incarnation::start(&run.node, &text, shards)));
}

/// Reports a violation if the last incarnation exited with an error. Faults that justify an exit
/// take the error first.
pub fn check_last_exit(run: &Run) {
    if run.context.borrow().as_deref().is_some_and(has_written_extents) {
        run.mark("batches bypassed the WAL");
    }
    if let Some(reason) =
        run.context.take().and_then(|incarnation| incarnation.failure.get().cloned())
    {
        run.violation(format!("a node exited unexpectedly: {reason}"));
    }
}

/// Whether this incarnation of a node has written a batch only to its segment.
pub fn has_written_extents(node: &NodeContext) -> bool {
    node.metrics.shards.iter().any(|shard| shard.produce_extents.get() > 0)
}

/// Injects one fault after another, each preceded by a fault-free period.
pub async fn inject_faults(run: &Run) {
    for _ in 0..run.plan.faults {
        sleep(Duration::from_millis(run.below(2_000))).await;
        let kind = run.plan.kinds[run.below(run.plan.kinds.len() as u64) as usize];
        // Disarm any crash that the previous fault scheduled but never triggered.
        run.node.with_disk(|disk| disk.clear_rules());
        inject_one(run, kind).await;
        restart_stopped(run).await;
    }
}

async fn inject_one(run: &Run, kind: Fault) {
    match kind {
        Fault::Kill => run.node.kill(),
        Fault::PowerCut => run.node.power_cut(),
        Fault::CrashAtOperation => {
            run.node.crash_at_disk_operation(1 + run.below(100), any_crash(run));
            let _ = timeout(Duration::from_secs(10), run.node.ended()).await;
        }
        Fault::CrashAtBoot => crash_at_boot(run).await,
        Fault::Stop => {
            run.node.stop();
            if timeout(Duration::from_secs(120), run.node.ended()).await.is_err() {
                run.violation("a node did not stop when requested".to_owned());
            }
        }
        Fault::SyncError => fail_sync(run).await,
        Fault::SlowDisk => {
            run.mark("the disk was slow");
            run.node.with_disk(|disk| disk.faults_mut().stall = 0.02);
            sleep(Duration::from_millis(run.below(5_000))).await;
            run.node.with_disk(|disk| disk.faults_mut().stall = 0.0);
        }
        Fault::Resets => {
            run.mark("connections were reset");
            run.world.set_network(NetworkFaults {
                reset: 0.02,
                loss: 0.02,
                ..NetworkFaults::default()
            });
            sleep(Duration::from_millis(run.below(3_000))).await;
            run.world.set_network(NetworkFaults::default());
        }
        Fault::Cut => {
            run.mark("the network was cut");
            run.world.cut(run.world.driver(), &run.node);
            sleep(Duration::from_millis(run.below(30_000))).await;
            // A kill now permanently loses the responses in flight.
            if run.plan.kinds.contains(&Fault::Kill) && run.below(2) == 0 {
                run.node.kill();
            }
            run.world.heal_all();
        }
        Fault::WalFlip => corruption::flip_in_wal(run).await,
        Fault::SegmentFlip => corruption::flip_in_segments(run).await,
        Fault::FullDisk => fill_disk(run).await,
        Fault::Clock => set_clock(run),
    }
}

/// Leaves the disk with less free space than the reserve, or almost none, for a while.
async fn fill_disk(run: &Run) {
    let left = [RESERVE_BYTES / 2, 64 << 10][run.below(2) as usize];
    run.node.with_disk(|disk| disk.faults_mut().capacity = disk.used() + left);
    run.mark("the disk was full");
    let full = timeout(Duration::from_millis(run.below(15_000)), run.node.ended()).await;
    run.node.with_disk(|disk| disk.faults_mut().capacity = DiskFaults::default().capacity);
    // The node cannot continue without space for another WAL file.
    if full.is_ok() && left < RESERVE_BYTES / 2 {
        run.mark("a full disk stopped the node");
        run.context.take();
    }
}

/// Makes the wall clock jump, by less than any expiry time or allowed timestamp skew.
fn set_clock(run: &Run) {
    const BACK_MS: i64 = 50 * 60_000;
    const FORTH_MS: u64 = 12 * 3_600_000;
    run.mark("the wall clock jumped");
    let offset = run.below(FORTH_MS) as i64 - BACK_MS;
    run.node.set_clock(offset, run.below(1_000) as i64 - 500);
}

fn any_crash(run: &Run) -> Crash {
    if run.below(2) == 0 { Crash::Kill } else { Crash::PowerCut }
}

/// Crashes the node during startup, up to three times in a row.
async fn crash_at_boot(run: &Run) {
    run.node.crash(any_crash(run));
    run.node.ended().await;
    for _ in 0..1 + run.below(3) {
        run.crashes.set(run.crashes.get() + 1);
        start(run);
        run.node.crash_at_disk_operation(1 + run.below(60), any_crash(run));
        if timeout(Duration::from_secs(5), run.node.ended()).await.is_err() {
            run.node.crash(any_crash(run));
            run.node.ended().await;
        }
        run.mark("a crash while booting");
    }
}

/// The node must exit at the first failed WAL sync; its unsynced data is then lost.
async fn fail_sync(run: &Run) {
    let rule = FaultRule {
        path: "*.wal".to_owned(),
        operation: DiskOperation::Sync,
        error: std::io::ErrorKind::Other,
        times: 1,
    };
    run.node.with_disk(|disk| disk.fail(rule));
    match timeout(EXIT_TIMEOUT, run.node.ended()).await {
        Ok(()) => run.mark("a failed sync stopped the node"),
        Err(_) if run.node.with_disk(|disk| disk.rules()) > 0 => {
            run.mark("the sync fault never triggered")
        }
        Err(_) if failure(run).is_some() => {
            run.violation("a node hangs after a fatal error".to_owned());
        }
        Err(_) => run.violation("a node continued after a failed WAL sync".to_owned()),
    }
    run.node.with_disk(|disk| disk.clear_rules());
    run.context.take();
    run.node.power_cut();
}

/// The fatal error that the node has reported, if any.
fn failure(run: &Run) -> Option<String> {
    run.context.borrow().as_ref()?.failure.get().cloned()
}

/// Restarts the node if it is down. A crash takes effect only when this task yields.
async fn restart_stopped(run: &Run) {
    sleep(Duration::from_millis(1 + run.below(500))).await;
    if !run.node.is_running() {
        run.crashes.set(run.crashes.get() + 1);
        start(run);
    }
}

/// Ends all faults.
pub async fn heal(run: &Run) {
    run.world.heal_all();
    run.world.set_network(NetworkFaults::default());
    run.node.set_clock(0, 0);
    run.node.with_disk(|disk| disk.clear_rules());
    restart_stopped(run).await;
}
