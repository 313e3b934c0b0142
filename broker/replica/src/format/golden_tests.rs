//! The bytes of entry items and checkpoint blobs that earlier releases have stored.

use local_store::log::LogState;
use metadata::{FormatError, PartitionId, TopicId};

use crate::format::checkpoint::OwnerState;
use crate::format::entry::{ItemKind, item_header};
use crate::format::offline_checkpoint::OfflineCheckpoint;
use crate::format::partition_extra::PartitionExtra;

#[test]
fn item_headers_keep_their_bytes() {
    let partition = PartitionId { topic: TopicId([b'T'; 16]), index: 3 };
    let batch = item_header(ItemKind::Batch, true, partition, 258);
    assert_eq!(&batch, b"\0\x01\0\0\x03\0\0\0TTTTTTTTTTTTTTTT\x02\x01\0\0");
    let log_start = item_header(ItemKind::LogStart, false, partition, 8);
    assert_eq!(&log_start, b"\x01\0\0\0\x03\0\0\0TTTTTTTTTTTTTTTT\x08\0\0\0");
}

#[test]
fn the_state_of_a_raft_group_keeps_its_bytes() {
    let bytes = [1, 7, 1, 2, 8, 9, 5];
    let state = OwnerState::decode(&bytes).unwrap();
    assert_eq!(
        (&state.raft, &state.snapshot, state.snapshot_index),
        (&vec![7], &Some(vec![8, 9]), 5)
    );
    assert_eq!(state.encode(), bytes);
    let extended = OwnerState::decode(&[&bytes[..], &[4, 0]].concat());
    assert_eq!(extended.unwrap_err(), FormatError::UnknownField(4));
}

#[test]
fn the_blob_of_an_offline_replica_keeps_its_bytes() {
    let segments = LogState::new(4, 1_000);
    let encoded = postcard::to_vec(&segments.encode()[..]).unwrap();
    let bytes = [&[0, 1, 0xff, 9][..], &encoded, &[10, 2, 0, 0]].concat();
    assert_eq!(OfflineCheckpoint::new(9, segments, 5, vec![0, 0]).encode(), bytes);
    assert_eq!(PartitionExtra::check(&bytes, |_| Ok(None)), Ok(()));
}

#[test]
fn unreadable_producer_state_is_an_error() {
    assert_eq!(PartitionExtra::check(&[0, 0], |_| Ok(None)), Ok(()));
    for blob in [&[][..], &[0, 2, 1, 2], &[0, 1, 0xff, 9, 1, 0, 10, 2, 0, 0]] {
        assert!(
            matches!(PartitionExtra::check(blob, |_| Ok(None)), Err(FormatError::Malformed(_))),
            "{blob:?}"
        );
    }
}
