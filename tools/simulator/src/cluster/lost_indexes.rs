//! Feature `lost-indexes`: files that are derived from the segments are removed or truncated while
//! their node is down. The checks allow for that only behind a corrupt header, where an upload may
//! leave intact batches in a stray (`tiered/sole_replica.rs`).

use super::Cluster;
use super::features::Feature;
use super::liveness::partition_of;

/// The files that one fault may hit.
const TARGETS: [&[&str]; 4] = [
    &["*.txnindex"],
    &["*.index", "*.timeindex", "*.txnindex"],
    &["*.index", "*.timeindex", "*.txnindex", "*.snapshot"],
    &["*.txnindex", "*.snapshot", "*/leader-epoch-checkpoint"],
];

/// Hits half of the starts of a node: all files of some kinds, or a random third of them.
pub fn before_start(cluster: &Cluster, index: usize) {
    if !cluster.has(Feature::LostIndexes) || cluster.below(2) == 0 {
        return;
    }
    let (node, one_in) = (&cluster.nodes[index], 1 + 2 * cluster.below(2));
    let patterns = TARGETS[cluster.below(TARGETS.len() as u64) as usize];
    let files = patterns.iter().flat_map(|pattern| node.with_disk(|disk| disk.files(pattern)));
    for path in files.filter(|path| partition_of(path).is_some() && cluster.below(one_in) == 0) {
        let content = node.with_disk(|disk| disk.read(&path)).unwrap_or_default();
        let kept = (cluster.below(4) == 0).then(|| cluster.below(content.len() as u64 + 1));
        let changed = node.with_disk(|disk| match kept {
            Some(bytes) => disk.put(&path, &content[..bytes as usize]),
            None => disk.delete(&path),
        });
        // The file's drive may be unmounted or full.
        if changed.is_ok() {
            cluster.mark("a derived file was removed or truncated");
        }
    }
}
