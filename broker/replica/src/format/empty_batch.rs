//! Batches without records, which cover offsets that a log lacks.

use bytes::Bytes;
use record::BatchBuilder;

/// The most offsets that one batch without records can cover.
pub const GAP_MAX: i64 = i32::MAX as i64;

/// A batch of `count` offsets and no records, as compaction leaves them.
pub fn without_records(from: i64, count: i64, leader_epoch: i32) -> Bytes {
    let mut batch = BatchBuilder::new().base_offset(from).leader_epoch(leader_epoch);
    batch.set_last_offset_delta((count - 1) as i32);
    let bytes = batch.finish().expect("nothing is compressed");
    Bytes::copy_from_slice(bytes)
}

#[cfg(test)]
mod tests {
    use record::BatchView;

    use super::*;

    #[test]
    fn a_gap_is_a_batch_that_holds_offsets_and_no_records() {
        let bytes = without_records(40, 3, 7);
        let view = BatchView::parse(&bytes).unwrap();
        view.verify_crc().unwrap();
        assert_eq!((view.header.base_offset, view.header.last_offset()), (40, 42));
        assert_eq!(view.header.partition_leader_epoch, 7);
        assert_eq!(view.records().unwrap().count(), 0);
    }
}
