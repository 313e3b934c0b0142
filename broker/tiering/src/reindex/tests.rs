//! Tests of rebuilds from a store whose responses may be corrupted in transit.

use std::ops::Range;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use record::BatchBuilder;
use remote_log::{ObjectStore, Response};
use replica::fixture::on_a_shard;

use super::*;

const NAME: SegmentName = SegmentName { base_offset: 0, end_offset: 1, leader_epoch: 0, id: 0 };

/// Holds one part, and returns the next of these contents for each read of it.
#[derive(Debug, Default)]
struct Responses(Mutex<Vec<Bytes>>);

impl ObjectStore for Responses {
    fn get(&self, key: &str, _: Option<Range<u64>>) -> Response<Bytes> {
        // The other object is the bucket's identity.
        let is_part = key.ends_with(".log");
        let bytes = if is_part { self.0.lock().unwrap().remove(0) } else { Bytes::new() };
        Box::pin(std::future::ready(Ok(bytes)))
    }

    fn list(&self, _: &str) -> Response<Vec<String>> {
        Box::pin(std::future::ready(Ok(vec!["0.log".to_owned()])))
    }

    fn put(&self, key: &str, _: Vec<Bytes>) -> Response<()> {
        panic!("a rebuild writes {key}")
    }

    fn list_objects(&self, dir: &str) -> Response<Vec<(String, u64)>> {
        panic!("a rebuild lists all objects of {dir}")
    }

    fn delete_dir(&self, dir: &str) -> Response<()> {
        panic!("a rebuild deletes {dir}")
    }
}

fn part(is_corrupt: bool) -> Bytes {
    let mut batch = BatchBuilder::new();
    batch.push(1_000, None, Some(b"value"), &[]).unwrap();
    let mut bytes = batch.finish().unwrap().to_vec();
    *bytes.last_mut().unwrap() ^= u8::from(is_corrupt);
    bytes.into()
}

#[test]
fn an_index_that_decides_a_deletion_is_the_same_in_three_reads() {
    on_a_shard(|bench| async move {
        let client = Arc::new(Responses::default());
        let collector = &crate::shard::scheduler(&bench.shard, Some(client.clone())).collector;
        let bucket = Bucket::new(collector.store.clone(), "c".into());
        let losses_after = async |corruptions: [bool; 3]| {
            *client.0.lock().unwrap() = corruptions.map(part).to_vec();
            let index = collector.reindexer.index_of_parts(&bucket, "partition", NAME).await;
            index.ok().map(|index| index.lost().count())
        };

        assert_eq!(losses_after([false, false, false]).await, Some(0));
        assert_eq!(losses_after([true, true, true]).await, Some(1));
        assert_eq!(losses_after([true, false, false]).await, None);
        assert_eq!(losses_after([true, true, false]).await, None);
    });
}
