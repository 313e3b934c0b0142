//! The step of startup that follows a change of the shard count. Runs on shard 0.

use std::rc::Rc;
use std::time::Duration;

use context::Sharded;
use futures_util::future::join_all;
use metadata::{RaftGroupId, hosting_shard};
use runtime::shards::ShardId;

use super::boot::BootError;
use super::drives::DriveSet;
use super::shard::Shard;
use super::stream_count;

/// The streams of shards that no longer exist.
pub fn left_over_streams(streams: &[u16], count: usize) -> impl Iterator<Item = u16> + '_ {
    streams.iter().copied().filter(move |s| usize::from(*s) >= count)
}

/// After a change of the shard count, makes relocated groups durable on their new shards and
/// removes the old copies. Otherwise only drops the state that recovery kept.
pub async fn finish_resharding(
    shard: &Rc<Shard>,
    streams: &[u16],
    drives: Option<&mut DriveSet>,
    stale_copies: Vec<(u16, RaftGroupId)>,
) -> Result<(), BootError> {
    let gone: Vec<u16> = left_over_streams(streams, shard.count).collect();
    // An interrupted start may have relocated the groups but not yet their logs.
    let carries =
        |there: Rc<Shard>| async move { there.replicas.checkpointer.carries_for_others() };
    let carried = join_all(shard.shards().map(|to| shard.on(to, carries))).await;
    if !gone.is_empty() || !stale_copies.is_empty() || carried.contains(&true) {
        // A group becomes durable in its new stream, is then marked as removed in the old one, and
        // only then may the old stream's checkpoint omit it. So every crash point leaves one
        // complete copy, and no frame whose predecessors are missing.
        wait_all_shards_durable(shard).await?;
        // On the hosting shard, a group's new frames supersede an old copy in the same stream.
        let elsewhere = |(stream, group): &(u16, RaftGroupId)| {
            !gone.contains(stream) && hosting_shard(*group, shard.count).0 != *stream
        };
        for (stream, group) in stale_copies.into_iter().filter(elsewhere) {
            let forget =
                move |there: Rc<Shard>| async move { there.replicas.raft.forget_copy(group) };
            shard.on(ShardId(stream), forget).await?;
        }
        wait_all_shards_durable(shard).await?;
        checkpoint_all_shards(shard).await?;
    }
    match drives {
        Some(drives) => drives.require_streams(shard.shards().map(|it| it.0).collect()).await?,
        None => stream_count::settle(&shard.node.config.data_dir, &gone, shard.count).await?,
    }
    let dropped = shard
        .shards()
        .map(|to| shard.on(to, |there| async move { there.replicas.checkpointer.drop_carried() }));
    join_all(dropped).await;
    Ok(())
}

/// Interval between checkpoint attempts on a full disk.
const DISK_FULL_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Writes a checkpoint on every shard. On a full disk, retries until there is space.
async fn checkpoint_all_shards(shard: &Rc<Shard>) -> Result<(), BootError> {
    loop {
        let stored = shard.shards().map(|to| {
            shard.on(to, |there| async move { there.replicas.checkpointer.checkpoint_now().await })
        });
        match join_all(stored).await.into_iter().find_map(Result::err) {
            None => return Ok(()),
            Some(error) if error.is_disk_full() => {
                tracing::warn!(%error, "startup is blocked by a full disk; free some space");
                runtime::time::sleep(DISK_FULL_RETRY_INTERVAL).await;
            }
            Some(error) => return Err(error.into()),
        }
    }
}

/// Waits until every shard's writes so far are durable.
async fn wait_all_shards_durable(shard: &Rc<Shard>) -> Result<(), BootError> {
    let all_durable = |there: Rc<Shard>| async move { there.replicas.raft.all_durable().await };
    for result in join_all(shard.shards().map(|to| shard.on(to, all_durable))).await {
        result?;
    }
    Ok(())
}
