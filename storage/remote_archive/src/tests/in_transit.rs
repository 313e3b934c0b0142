//! Restores from a store whose responses may be corrupted in transit.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;

/// Flips a bit in the first responses for one object.
#[derive(Debug)]
struct Flipping {
    bucket: Bucket,
    key: String,
    flips: usize,
    reads: AtomicUsize,
}

impl ObjectStore for Flipping {
    fn get(&self, key: &str, range: Option<Range<u64>>) -> Response<Bytes> {
        if key != self.key || self.reads.fetch_add(1, Ordering::Relaxed) >= self.flips {
            return self.bucket.get(key, range);
        }
        let mut bytes = self.bucket.0[key].to_vec();
        *bytes.last_mut().unwrap() ^= 1;
        Box::pin(std::future::ready(Ok(bytes.into())))
    }

    fn list(&self, dir: &str) -> Response<Vec<String>> {
        self.bucket.list(dir)
    }

    fn list_objects(&self, dir: &str) -> Response<Vec<(String, u64)>> {
        self.bucket.list_objects(dir)
    }

    fn put(&self, key: &str, bytes: Vec<Bytes>) -> Response<()> {
        self.bucket.put(key, bytes)
    }

    fn delete_dir(&self, dir: &str) -> Response<()> {
        self.bucket.delete_dir(dir)
    }
}

#[test]
fn an_upload_without_an_index_is_not_cut_short_by_a_corrupted_response() {
    let bucket = Bucket::of("..|...").without(&[1], &[]);
    let examine = |flips: usize| {
        let key = bucket.keys(".log")[3].clone();
        let store = Flipping { bucket: bucket.clone(), key, flips, reads: AtomicUsize::new(0) };
        let archive = Archive::open(Arc::new(store), "c").unwrap();
        let partitions = archive.partitions(&archive.catalog.topics[0], &BTreeMap::new());
        partitions.map(|it| it[0].end_offset).map_err(|error| error.is_data_loss())
    };

    assert_eq!([0, 1, 2].map(examine), [Ok(5), Err(false), Err(false)]);
    assert_eq!(examine(usize::MAX), Ok(3), "a corrupt part ends the upload");
}
