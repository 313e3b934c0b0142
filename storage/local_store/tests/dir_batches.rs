//! The valid batches of a directory that no log has open, whatever lies between them.

use std::io::ErrorKind;
use std::path::Path;

use local_store::log::{DirCursor, LogError, Stored, end_offset_in};
use record::BatchBuilder;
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

/// The base offset of each valid batch, and `None` for invalid bytes.
async fn parts() -> Result<Vec<Option<i64>>, LogError> {
    let mut cursor = DirCursor::default();
    let mut found = Vec::new();
    while let Some(parts) = cursor.next(Path::new(DIR)).await? {
        found.extend(parts.iter().map(|part| match part {
            Stored::Batch(header) => Some(header.base_offset),
            Stored::Invalid { .. } => None,
        }));
    }
    Ok(found)
}

#[test]
fn a_failed_read_never_makes_a_directory_end_early() {
    on_a_disk(|node| async move {
        let batches = Vec::from_iter((0..120).map(|offset| batch(offset, &[7; 1_000])));
        let all = Vec::from_iter((0..120).map(Some));
        for position in (0..120_000).step_by(10_000) {
            write(&batches).await;
            assert_eq!(parts().await.unwrap(), all);

            node.with_disk(|disk| disk.make_unreadable(Path::new(SEGMENT), position));
            assert!(parts().await.is_err(), "a bad sector at {position}");
            assert_eq!(end_offset_in(Path::new(DIR)).await.unwrap(), Some(120));
        }

        write(&batches).await;
        let (path, operation, error) = (SEGMENT.to_owned(), DiskOperation::Read, ErrorKind::Other);
        node.with_disk(|disk| disk.fail(FaultRule { path, operation, error, times: 2 }));
        assert!(parts().await.is_err());
        assert_eq!(parts().await.unwrap(), all);
    });
}

#[test]
fn batches_within_a_value_hide_no_valid_batch() {
    on_a_disk(|_| async move {
        let value = [batch(1_000, b"x"), batch(0, b"x"), vec![7; 50]].concat();
        write(&[batch(2, b"a"), batch(3, b"b"), corrupt(batch(4, &value)), batch(5, b"c")]).await;
        assert_eq!(parts().await.unwrap(), [Some(2), Some(3), None, Some(5)]);
    });
}

#[test]
fn a_zeroed_base_offset_makes_only_its_batch_invalid() {
    on_a_disk(|_| async move {
        write(&[batch(2, b"a"), batch(3, b"b"), batch(0, b"c")]).await;
        assert_eq!(parts().await.unwrap(), [Some(2), Some(3), None]);
    });
}

#[test]
fn the_search_passes_binary_rows_and_gives_up_on_many_false_headers() {
    on_a_disk(|_| async move {
        let around = |value: Vec<u8>| {
            let mut hiding = batch(1, &value);
            hiding[8] = 0x7f;
            [batch(0, b"a"), hiding, batch(2, &vec![7; 100_000])]
        };
        // An id, a price, a quantity and a side read as an offset, a length, an epoch and the magic.
        let row = |id: i64| {
            [&id.to_be_bytes()[..], &90_000i32.to_be_bytes(), &5i32.to_be_bytes(), &[2]].concat()
        };
        write(&around((1_000..3_000).flat_map(row).collect())).await;
        assert_eq!(parts().await.unwrap(), [Some(0), None, Some(2)]);

        // Each false header leads to bytes that are no header, so the search goes back.
        let false_header = &batch(5, &vec![7; 90_000])[..100];
        write(&around(false_header.repeat(100))).await;
        assert!(matches!(parts().await, Err(LogError::Corrupt { .. })));
    });
}

#[test]
fn the_valid_batches_of_a_torn_directory_are_found_behind_corrupt_first_headers() {
    on_a_disk(|node| async move {
        let torn = Path::new("/t-0/00000000000000000003.log");
        write(&[vec![0x55; 100], batch(1, b"a"), batch(2, b"b")]).await;
        fs::write_atomic(torn, &corrupt(batch(3, b"c"))).await.unwrap();
        assert_eq!(parts().await.unwrap(), [None, Some(1), Some(2), None]);
        assert_eq!(end_offset_in(Path::new(DIR)).await.unwrap(), Some(3));

        node.with_disk(|disk| disk.make_unreadable(torn, 0));
        assert!(matches!(parts().await, Err(LogError::Corrupt { .. })));
    });
}

#[test]
fn a_batch_whose_offset_is_outside_of_its_segment_is_invalid() {
    on_a_disk(|_| async move {
        for offset in [-1, 1 << 32, i64::MAX] {
            let mut first = batch(0, b"a");
            first[..8].copy_from_slice(&offset.to_be_bytes());
            write(&[first, batch(1, b"b")]).await;
            assert_eq!(parts().await.unwrap(), [None, Some(1)], "{offset}");
        }
    });
}
