//! The work of a flush and a checkpoint in one poll. With a slice of zero, every check yields.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::time::Duration;

use metadata::PartitionId;
use raft_group::RaftIndex;
use runtime::shards::Options;

use crate::fixture::{TOPIC, on_a_shard_with};

const BATCHES: u64 = 1_100;

/// The largest change of each count in one poll of `work`.
async fn largest_steps(work: impl Future, counts: impl Fn() -> [u64; 4]) -> [u64; 4] {
    let (mut work, mut largest) = (pin!(work), [0; 4]);
    poll_fn(|cx| {
        let (before, polled, after) = (counts(), work.as_mut().poll(cx), counts());
        largest = std::array::from_fn(|at| before[at].abs_diff(after[at]).max(largest[at]));
        polled.map(|_| largest)
    })
    .await
}

#[test]
fn a_flush_indexes_releases_truncates_and_evicts_in_bounded_steps() {
    // glommio's slice is a timer, which does not fire at every check.
    if runtime::shards::IS_GLOMMIO {
        return;
    }
    let options = Options { slice: Duration::ZERO, ..Options::default() };
    on_a_shard_with(options, tempfile::tempdir().unwrap().path(), |bench| async move {
        let shard = &bench.shard;
        let lock = shard.flusher.maintenance.lock().await;
        for _ in 0..BATCHES {
            bench.write(0, 1_000).await;
        }
        let partition = shard.partitions.get(PartitionId { topic: TOPIC, index: 0 }).unwrap();
        let group = partition.state.borrow().group();
        let last = shard.backlog.applied(group).unwrap().0;
        let counts = || {
            let indexes = || (1..=last).map(RaftIndex);
            [
                partition.log.end_offset() as u64,
                indexes().filter_map(|index| shard.raft.entry(group, index)).count() as u64,
                indexes().filter_map(|index| shard.raft.entry_term(group, index)).count() as u64,
                partition.state.borrow().tail().batches_from(0).len() as u64,
            ]
        };
        let work = async {
            shard.checkpointer.checkpoint(&lock).await.unwrap();
            shard.flusher.evict_all().await;
        };
        let [indexed, freed @ ..] = largest_steps(work, counts).await;
        assert!(indexed <= 1_024 && freed.iter().all(|it| *it <= 256), "{indexed}, {freed:?}");
        assert_eq!(counts(), [BATCHES, 0, 1, 0], "only the term of the log start is left");
    });
}
