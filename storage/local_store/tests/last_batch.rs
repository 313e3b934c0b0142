//! The last batch of a directory that no log has open, whatever lies between its valid batches.

use std::io::ErrorKind;
use std::path::Path;

use local_store::log::{LastBatch, LogError, first_batch_in, last_batch_in, last_valid_batch_in};
use record::{BatchBuilder, BatchHeader};
use runtime::fs;
use runtime::sim::{DiskOperation, FaultRule};

use crate::model::NOW;
use crate::simulated_disk::on_a_disk;

const DIR: &str = "/t-0";
const SEGMENT: &str = "/t-0/00000000000000000000.log";

fn batch(offset: i64, value: &[u8]) -> Vec<u8> {
    let mut builder = BatchBuilder::new().base_offset(offset);
    builder.push(NOW, None, Some(value), &[]).unwrap();
    builder.finish().unwrap().to_vec()
}

fn corrupt(mut batch: Vec<u8>) -> Vec<u8> {
    *batch.last_mut().unwrap() ^= 1;
    batch
}

async fn write(batches: &[Vec<u8>]) {
    fs::create_dir_all(Path::new(DIR)).await.unwrap();
    fs::write_atomic(Path::new(SEGMENT), &batches.concat()).await.unwrap();
}

/// `None` if the directory is unreadable.
async fn last_offset() -> Option<i64> {
    match last_batch_in(Path::new(DIR)).await.unwrap() {
        LastBatch::Found(last) => Some(last.last_offset()),
        LastBatch::Unreadable => None,
        LastBatch::Empty => panic!("the directory has data"),
    }
}

#[test]
fn a_failed_read_never_makes_a_directory_end_early() {
    on_a_disk(|node| async move {
        let batches = Vec::from_iter((0..120).map(|offset| batch(offset, &[7; 1_000])));
        for position in (0..120_000).step_by(10_000) {
            write(&batches).await;
            assert_eq!(last_offset().await, Some(119));
            node.with_disk(|disk| disk.make_unreadable(Path::new(SEGMENT), position));
            assert_eq!(last_offset().await, None, "a bad sector at {position}");
        }
        write(&batches).await;
        let (path, operation, error) = (SEGMENT.to_owned(), DiskOperation::Read, ErrorKind::Other);
        node.with_disk(|disk| disk.fail(FaultRule { path, operation, error, times: 1 }));
        assert_eq!((last_offset().await, last_offset().await), (None, Some(119)));
    });
}

#[test]
fn batches_within_a_value_never_make_a_directory_end_early() {
    on_a_disk(|_| async move {
        let value = [batch(1_000, b"x"), batch(0, b"x"), vec![7; 50]].concat();
        write(&[batch(2, b"a"), batch(3, b"b"), corrupt(batch(4, &value))]).await;
        let last = last_offset().await;
        assert!(last >= Some(3), "{last:?}");
    });
}

#[test]
fn a_zeroed_base_offset_does_not_make_a_directory_end_early() {
    on_a_disk(|_| async move {
        write(&[batch(2, b"a"), batch(3, b"b"), batch(0, b"c")]).await;
        assert_eq!(last_offset().await, Some(3));
    });
}

#[test]
fn the_search_passes_binary_rows_and_gives_up_on_many_false_headers() {
    on_a_disk(|_| async move {
        let around = |value: Vec<u8>| {
            [batch(0, b"a"), corrupt(batch(1, &value)), batch(2, &vec![7; 100_000])]
        };
        // An id, a price, a quantity and a side read as an offset, a length, an epoch and the magic.
        let row = |id: i64| {
            [&id.to_be_bytes()[..], &90_000i32.to_be_bytes(), &5i32.to_be_bytes(), &[2]].concat()
        };
        write(&around((1_000..3_000).flat_map(row).collect())).await;
        assert_eq!(last_offset().await, Some(2));
        write(&around(batch(5, &vec![7; 90_000])[..100].repeat(100))).await;
        assert_eq!(last_offset().await, None);
    });
}

#[test]
fn the_valid_batches_of_a_torn_directory_are_found_behind_corrupt_first_headers() {
    on_a_disk(|node| async move {
        let (dir, torn) = (Path::new(DIR), Path::new("/t-0/00000000000000000003.log"));
        write(&[vec![0; 100], batch(1, b"a"), batch(2, b"b")]).await;
        fs::write_atomic(torn, &corrupt(batch(3, b"c"))).await.unwrap();
        assert_eq!(last_offset().await, None);
        let last = last_valid_batch_in(dir).await.unwrap().unwrap();
        assert_eq!(last.base_offset, 2);
        assert_eq!(first_batch_in(dir, last).await.unwrap().start_offset, 0);
        node.with_disk(|disk| disk.make_unreadable(torn, 0));
        assert!(matches!(last_valid_batch_in(dir).await, Err(LogError::Corrupt { .. })));
    });
}

#[test]
fn a_batch_whose_offset_is_outside_of_its_segment_does_not_begin_a_directory() {
    on_a_disk(|_| async move {
        for offset in [-1, 1 << 32, i64::MAX] {
            let mut first = batch(0, b"a");
            first[..8].copy_from_slice(&offset.to_be_bytes());
            let last = batch(1, b"b");
            write(&[first, last.clone()]).await;
            let last = BatchHeader::parse(&last).unwrap();
            let found = first_batch_in(Path::new(DIR), last).await.unwrap();
            assert_eq!((found.start_offset, found.header), (0, last), "{offset}");
        }
    });
}
