//! Protected batches past the end of a log, on a disk with a bad sector.

use std::path::PathBuf;

use local_store::log::{LogConfig, LogState};
use record::Codec;
use runtime::fs;
use runtime::sim::NodeHandle;

use crate::model::{NOW, batch, open, store};
use crate::simulated_disk::on_a_disk;
use crate::surplus::kept_offsets;

/// Several blocks, so that a bad sector at a header affects only that batch and the one before.
const BATCH_BYTES: usize = 20_000;
const EPOCH: i32 = 7;

/// What a log keeps of the batches at offsets 1 to 6 past its end, if it can be written.
async fn kept(node: &NodeHandle, unreadable: i64, protected: &[(i64, i64)]) -> Option<Vec<i64>> {
    let parent = PathBuf::from(format!("/{unreadable}-{protected:?}"));
    let (dir, path) = (parent.join("t-0"), parent.join("t-0/00000000000000000000.log"));
    fs::create_dir_all(&parent).await.unwrap();
    let log = open(&store(), &dir, LogConfig::default(), LogState::new(0, NOW));
    log.append(&[batch(0, &[NOW], BATCH_BYTES, Codec::None)], &[]).await.unwrap();
    let state = log.sync().await.unwrap();

    let mut segment = fs::read(&path).await.unwrap().to_vec();
    let mut bad_byte = 0;
    for offset in 1..7 {
        let mut batch = batch(offset, &[NOW], BATCH_BYTES, Codec::None).to_vec();
        record::stamp(&mut batch, offset, EPOCH);
        if offset == unreadable {
            bad_byte = segment.len();
        }
        segment.extend(batch);
    }
    fs::write_atomic(&path, &segment).await.unwrap();
    node.with_disk(|disk| disk.make_unreadable(&path, bad_byte as u64));

    let log = open(&store(), &dir, LogConfig::default(), state);
    log.surplus_may_begin_at(i64::MAX, &[]);
    protected.iter().for_each(|&(base, end)| log.protect((base, end, EPOCH).into()));
    log.append(&[], &[]).await.ok()?;
    Some(kept_offsets(&parent).await)
}

#[test]
fn a_bad_sector_is_an_error_only_if_it_may_hold_a_protected_batch() {
    on_a_disk(|node| async move {
        assert_eq!(kept(&node, 2, &[(3, 7)]).await, Some(vec![3, 4, 5, 6]));
        assert_eq!(kept(&node, 4, &[(1, 3), (5, 6)]).await, Some(vec![1, 2, 5]));
        assert_eq!(kept(&node, 3, &[(3, 7)]).await, None);
        assert_eq!(kept(&node, 4, &[(3, 7)]).await, None);
        assert_eq!(kept(&node, 6, &[(1, 3), (6, 7)]).await, None);
    });
}
