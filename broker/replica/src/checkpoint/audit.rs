//! Compares the stored checkpoint with one that is built from all partitions. The simulator does
//! this after every checkpoint, so a change that sets no mark fails the run at once.

use std::collections::BTreeSet;

use context::checkpoint_path;
use local_store::checkpoint::Checkpoint;
use metadata::{FormatVersion, Image, PartitionId, TopicId, encode_records};

use crate::checkpoint::checkpointer::Checkpointer;
use crate::checkpoint::log_state::log_checkpoint;
use crate::format::checkpoint::log_name;
use crate::format::stored_metadata::StoredMetadata;

/// Larger shards are not audited, so that runs at scale keep their cost.
const PARTITIONS_MAX: usize = 2_000;

/// Panics if the checkpoint differs from `image`, or from a partition whose mark is clear. The
/// caller holds the maintenance lock.
pub(crate) async fn audit_checkpoint(
    checkpointer: &Checkpointer,
    format: FormatVersion,
    image: Option<&Image>,
) {
    if checkpointer.partitions.count() > PARTITIONS_MAX {
        return;
    }
    let path = checkpoint_path(&checkpointer.shard.node.config.data_dir, checkpointer.shard.id.0);
    // Simulated disks fail and flip bits.
    let Ok(Some(mut stored)) = Checkpoint::load(&path).await else { return };
    let is_kept = |name: &String| checkpointer.state.carried_logs.borrow().contains_key(name);
    for partition in checkpointer.partitions.table().values() {
        let found = stored.logs.remove(&log_name(partition.id));
        if partition.mark.is_set() || is_kept(&log_name(partition.id)) {
            continue;
        }
        let name = partition.name();
        let expected = partition.is_checkpointed().then(|| {
            let state = partition.flush_log().state_if_synced();
            let state = state.unwrap_or_else(|| panic!("{name} needs a sync"));
            log_checkpoint(partition, state, format)
        });
        assert_eq!(found, expected, "the checkpoint missed a change of {name}");
    }
    let listed = checkpointer.changes.listed().into_iter();
    let listed: BTreeSet<_> = listed
        .map(|(topic, index)| log_name(PartitionId { topic: TopicId(topic), index }))
        .collect();
    if let Some(name) = stored.logs.keys().find(|name| !listed.contains(*name) && !is_kept(name)) {
        panic!("the checkpoint keeps {name}, which shard {} does not own", checkpointer.shard.id);
    }
    if let Some(image) = image.filter(|_| !stored.history.is_empty()) {
        let restored = |parts| {
            let defaults = image.file_defaults().clone();
            let mut restored = Image::empty(&image.cluster_id, image.node, image.shards, defaults);
            let applied = StoredMetadata { parts, index: image.index }.apply_to(&mut restored);
            applied.map(|()| restored.to_records())
        };
        let whole = vec![(image.index, encode_records(&image.to_records()))];
        assert_eq!(restored(stored.history), restored(whole), "the checkpoint's metadata differs");
    }
}
