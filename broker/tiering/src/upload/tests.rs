//! Tests of uploads whose segments are compacted meanwhile.

use local_store::log::CompactionBounds;
use record::{BatchHeader, EndTxnMarker};
use replica::fixture::{Bench, MIB, log_of, on_a_shard, transactional_batch};

use super::*;
use crate::bucket::Bucket;

/// Copies an aborted batch and two markers into a partition, each in a segment of its own.
async fn copy_aborted(bench: &Bench, partition: &Rc<Partition>) {
    let log = log_of(partition);
    let marker = EndTxnMarker { commit: false, coordinator_epoch: 0 }.batch(7, 0, 0).unwrap();
    for mut batch in [transactional_batch().to_vec(), marker.clone(), marker] {
        record::stamp(&mut batch, log.end_offset(), 0);
        let batch = (BatchHeader::parse(&batch).unwrap(), batch.into());
        log.roll().await.unwrap();
        let locked = bench.shard.log_locks.lock(partition).await.unwrap();
        locked.append(vec![batch], &[]).await.unwrap();
    }
    log.mark_checkpointed(&log.sync().await.unwrap());
}

#[test]
fn an_aborted_batch_is_listed_although_compaction_removes_it_during_the_upload() {
    on_a_shard(|bench| async move {
        let partition = &bench.shard.partitions.owned()[0];
        copy_aborted(&bench, partition).await;
        let uploader = &crate::shard::scheduler(&bench.shard, None).uploader;
        let bucket = Bucket::new(uploader.store.clone(), "c".into());
        let writer = ObjectWriter::new(bucket, uploader.window.clone(), || true);
        let leader_epoch = partition.state().leader_epoch();
        let name = SegmentName { base_offset: 0, end_offset: 1, leader_epoch, id: 0 };
        let mut upload = uploader.begin(partition, writer, String::new(), name);
        upload.fill_block(&mut Block::at(0, 0), &mut Vec::new()).await.unwrap();
        assert_eq!(upload.check_not_removed(0).await, Ok(()));

        let bounds = CompactionBounds { stable_offset: 1, purge_offset: 0 };
        log_of(partition).compact(0, bounds, MIB).await.unwrap();
        assert_eq!(upload.check_not_removed(0).await, Err(ReadError::Storage));
        assert_eq!(upload.indexed_aborts().await, Ok(Vec::new()));
        let aborted =
            Aborted { producer_id: 7, first_offset: 0, last_offset: 1, last_stable_offset: 2 };
        assert_eq!(upload.aborted().await, Ok(vec![aborted]));
    });
}
