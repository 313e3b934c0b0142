//! Disks that stall now and then, are slow throughout, or hang.

use super::Cluster;
use runtime::sim::DiskFaults;
use std::time::Duration;

/// Impairs the disk of a node. Returns whether the node may be unable to stop or start meanwhile.
pub fn impair(cluster: &Cluster, index: usize) -> bool {
    let (node, ms) = (&cluster.nodes[index], Duration::from_millis);
    match if cluster.plan.is_standalone() { 0 } else { cluster.below(4) } {
        0 => {
            cluster.mark("a disk was slow");
            node.with_disk(|disk| disk.faults_mut().stall = 0.03);
            return false;
        }
        1 => {
            cluster.mark("every sync of a disk was slow");
            let sync = [ms(30)..ms(50), ms(500)..ms(1_500)][cluster.below(2) as usize].clone();
            node.with_disk(|disk| disk.faults_mut().sync = sync);
        }
        _ => {
            cluster.mark("a disk hung");
            // On a node with one drive, that is the whole disk.
            let drives = super::drives::dirs(&cluster.plan);
            let drive = drives[cluster.below(drives.len() as u64) as usize];
            let paths = ["*", drive, "*.wal", "*.log", "staged-"][cluster.below(5) as usize];
            node.with_disk(|disk| disk.faults_mut().hung = Some(paths));
        }
    }
    true
}

/// Ends what [`impair`] has begun.
pub fn restore(cluster: &Cluster, faults: &mut DiskFaults) {
    let DiskFaults { stall, stall_time, sync, hung, .. } = cluster.plan.disk();
    (faults.stall, faults.stall_time, faults.sync, faults.hung) = (stall, stall_time, sync, hung);
}
