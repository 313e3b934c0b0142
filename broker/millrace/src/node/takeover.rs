//! The files that a clean shutdown writes so that Apache Kafka can start on the partitions.
//!
//! Runs on shard 0, at startup and at the end of a shutdown. Millrace never reads these files.
//! After a crash the clean shutdown marker is absent, and Kafka recovers the segments itself. So it
//! does after a shutdown that had too many logs to close (`millrace.stop.close.partitions.max`).

use std::path::Path;
use std::rc::Rc;

use local_store::checkpoint::CheckpointError;
use local_store::checkpoint::kafka_files::{self, PartitionOffset};

use crate::node::shard::Shard;

/// A partition at shutdown: topic, index, log start offset and end offset.
pub type FinalOffsets = (String, i32, i64, i64);

/// If Kafka has to recover anyway, a smaller log needs no recovery point.
const RECOVERED_BYTES_MAX: u64 = 1 << 20;

/// The offsets of this shard's partitions that have ever held records. Unless the logs of all
/// shards are closed, small logs that start at 0 are left out.
pub(super) async fn final_offsets(shard: &Rc<Shard>, is_closed: bool) -> Vec<FinalOffsets> {
    let image = shard.image();
    let left = |partition: Rc<replica::Partition>| {
        let state = partition.state();
        let (start, end) = (state.log_start_offset(), state.high_watermark());
        if !is_closed && start == 0 && partition.log_summary().bytes <= RECOVERED_BYTES_MAX {
            return None;
        }
        let topic = image.topic_by_id(partition.id.topic)?;
        (!state.is_untouched()).then(|| (topic.name.to_string(), partition.id.index, start, end))
    };
    shard.replicas.partitions.owned().into_iter().filter_map(left).collect()
}

/// Writes the offset checkpoint files and, if the logs are closed, the clean shutdown marker.
///
/// # Errors
/// [`CheckpointError`]. Kafka would then have to recover the segments; Millrace is unaffected.
pub async fn write(
    dir: &Path,
    mut left: Vec<FinalOffsets>,
    is_closed: bool,
) -> Result<(), CheckpointError> {
    left.sort();
    let offsets = |pick: fn(&FinalOffsets) -> i64| -> Vec<PartitionOffset> {
        let one = |l: &FinalOffsets| PartitionOffset {
            topic: l.0.clone(),
            partition: l.1,
            offset: pick(l),
        };
        left.iter().map(one).collect()
    };
    let ends = offsets(|l| l.3);
    kafka_files::write_offsets(dir, kafka_files::RECOVERY_POINTS, &ends).await?;
    kafka_files::write_offsets(dir, kafka_files::HIGH_WATERMARKS, &ends).await?;
    let starts = offsets(|l| l.2);
    kafka_files::write_offsets(dir, kafka_files::LOG_START_OFFSETS, &starts).await?;
    if !is_closed {
        return Ok(());
    }
    kafka_files::write_clean_shutdown(dir, -1).await
}

/// Removes the clean shutdown marker. Call this before anything is written.
///
/// # Errors
/// [`CheckpointError`].
pub async fn begin(dir: &Path) -> Result<(), CheckpointError> {
    kafka_files::remove_clean_shutdown(dir).await
}
