//! Divides the process's file descriptor limit between segment files and connections.
//!
//! Computed once, before the shards start. Otherwise a node with a low limit would accept
//! connections until no descriptor is left for a WAL file or a segment. With the budget, excess
//! connections are rejected and the log names the limit to raise.

/// Segment files that one shard keeps open where the limit allows it.
const SEGMENT_FILES_MAX: usize = 1024;
/// Descriptors per segment file: large writes use a second one that bypasses the page cache.
const DESCRIPTORS_PER_FILE: usize = 2;
/// Descriptors for rings, WAL files, listeners, peer connections and checkpoint files.
const OTHERS_PER_SHARD: usize = 64;

/// The file descriptor budget of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Descriptors {
    /// Segment files that a shard may keep open.
    pub segment_files_per_shard: usize,
    /// Client connections that the whole node may accept.
    pub connections: usize,
}

impl Default for Descriptors {
    fn default() -> Descriptors {
        Descriptors { segment_files_per_shard: SEGMENT_FILES_MAX, connections: usize::MAX }
    }
}

impl Descriptors {
    /// Divides `limit` descriptors among `shards` shards.
    pub fn share(limit: usize, shards: usize) -> Descriptors {
        let shards = shards.max(1);
        let files = SEGMENT_FILES_MAX.min(limit / 2 / shards / DESCRIPTORS_PER_FILE).max(1);
        let taken = shards.saturating_mul(files * DESCRIPTORS_PER_FILE + OTHERS_PER_SHARD);
        Descriptors { segment_files_per_shard: files, connections: limit.saturating_sub(taken) }
    }

    /// A warning if the limit allows fewer than `wanted` connections.
    pub fn shortage(limit: usize, shards: usize, wanted: usize) -> Option<String> {
        let connections = Descriptors::share(limit, shards).connections;
        // With a higher limit, each shard also keeps more files open.
        let files =
            shards.saturating_mul(SEGMENT_FILES_MAX * DESCRIPTORS_PER_FILE + OTHERS_PER_SHARD);
        (connections < wanted).then(|| {
            format!(
                "the limit of {limit} open files leaves room for {connections} of \
                 max.connections={wanted} connections; set `LimitNOFILE={}` or more in the systemd \
                 unit or run `ulimit -n`, or lower max.connections",
                wanted.saturating_add(files).next_power_of_two()
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_usual_limit_leaves_room_for_everything() {
        let shared = Descriptors::share(1 << 20, 8);
        assert_eq!(shared.segment_files_per_shard, SEGMENT_FILES_MAX);
        assert_eq!(Descriptors::shortage(1 << 20, 8, 10_000), None);
        assert_eq!(Descriptors::shortage(20_000, 2, 10_000), None);
    }

    #[test]
    fn the_budget_stays_within_a_low_limit_and_the_suggested_limit_suffices() {
        for limit in [1024, 1100, 4096, 10_000] {
            for shards in [1, 2, 4] {
                let shared = Descriptors::share(limit, shards);
                let files = 2 * shared.segment_files_per_shard;
                assert_eq!(shards * (files + OTHERS_PER_SHARD) + shared.connections, limit);
                assert!(shared.connections >= 128, "{limit} {shards}");
                let warning =
                    Descriptors::shortage(limit, shards, 10_000).expect("too few for the default");
                let remedy = warning.split_once("LimitNOFILE=").expect("a remedy").1;
                let remedy: usize = remedy.split('`').next().unwrap().parse().unwrap();
                assert_eq!(Descriptors::shortage(remedy, shards, 10_000), None);
            }
        }
    }
}
