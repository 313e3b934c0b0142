//! Keeps the batches that a follower has in its Raft log at offsets which its copy skips.
//!
//! Lives on: the shard that owns the partition. A follower may have acknowledged entries and missed
//! their commit. If no other replica can supply those offsets, it has their last copy, which the
//! snapshot would drop with its log. It cannot apply them, because a later leader may have replaced
//! them. They become an unconfirmed stray.

use std::cell::Cell;
use std::rc::Rc;

use bytes::Bytes;
use context::ShardContext;
use local_store::log::{LogError, LogStore, keep_unconfirmed_batches};
use metadata::PartitionId;
use record::BatchHeader;
use replica::{ItemKind, Partition, Raft, ReplicaShard, entry};
use upkeep::UNCOMMITTED_PREFIX;

/// Saves what a skip would leave only in the Raft log.
pub(crate) struct SkippedEntries {
    shard: ShardContext,
    raft: Rc<Raft>,
    log_store: Rc<LogStore>,
    /// The last batch that was kept: a skip that fails afterwards is retried.
    last_kept: Cell<Option<(PartitionId, BatchHeader)>>,
}

impl SkippedEntries {
    pub(crate) fn new(replicas: &ReplicaShard) -> SkippedEntries {
        let ReplicaShard { shard, raft, log_store, .. } = replicas;
        context::part!(SkippedEntries: shard, raft, log_store; last_kept: Cell::default())
    }

    /// Durably keeps the partition's batches between its high watermark and `end`.
    pub(crate) async fn keep(&self, partition: &Partition, end: i64) -> Result<(), LogError> {
        let (id, group) = (partition.id, partition.state().group());
        let skipped = partition.state().high_watermark()..end;
        let is_skipped = |batch: &Bytes| {
            BatchHeader::parse(batch).is_ok_and(|it| skipped.contains(&it.base_offset))
        };
        let payloads = replica::uncommitted_payloads(&self.raft, group, false);
        let items = payloads.iter().flat_map(|payload| entry::items(payload).map_while(Result::ok));
        let own = items.filter(|item| item.kind == ItemKind::Batch && item.partition == id);
        let batches: Vec<Bytes> = own.map(|item| item.body).filter(is_skipped).collect();
        let last = batches.last().and_then(|batch| Some((id, BatchHeader::parse(batch).ok()?)));
        if last.is_none() || last == self.last_kept.get() {
            return Ok(());
        }
        // The partition's own drive may be the reason for the skip.
        let drive = self.shard.node.drives.place_spill(id.topic, &partition.drive());
        let dir = drive.path.join(format!("{UNCOMMITTED_PREFIX}{}", partition.name()));
        keep_unconfirmed_batches(&self.log_store, &dir, id.topic.0, &batches).await?;
        self.last_kept.set(last);
        Ok(())
    }
}
