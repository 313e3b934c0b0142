//! Small frames that share pages: their layout, and recovery after a crash at every sector.

use std::path::Path;
use std::rc::Rc;

use local_store::wal::{ReplayPoint, Wal, WalError, WalPosition};

use crate::scratch::{Scratch, put_image, take_image};
use crate::wal_crash::{options, read_all, seal, torn};

const FIRST_FILE: &str = "00000000000000000001.wal";
/// The third spans two pages, and the fifth is too large to be packed.
const LENS: [usize; 7] = [300, 0, 3_600, 300, 5_000, 300, 300];

/// A packed stream with one write of `LENS` queued.
async fn queued(dir: &Path) -> (Rc<Wal>, Vec<WalPosition>) {
    let wal = Wal::create(dir, options()).await.unwrap();
    wal.pack_frames().await.unwrap();
    let positions = (1..).zip(LENS).map(|(number, len)| seal(&wal, number, len)).collect();
    wal.settle().await.unwrap();
    (wal, positions)
}

/// Recovers the stream, and checks that a further write is recovered after the same frames.
async fn recover_and_continue(dir: &Path, from: ReplayPoint) -> Vec<(u64, usize)> {
    let (frames, reader) = read_all(dir, from).await.unwrap();
    let wal = Wal::start(reader, options()).await.unwrap();
    let added = [(90, 10), (91, 10)];
    assert_eq!(added.map(|(number, len)| seal(&wal, number, len).offset % 4096), [0, 256]);
    wal.write_queued().await.unwrap();
    wal.settle().await.unwrap();
    assert_eq!(read_all(dir, from).await.unwrap().0, [&frames[..], &added].concat());
    frames
}

fn all_frames() -> Vec<(u64, usize)> {
    (1..).zip(LENS).collect()
}

#[test]
fn the_small_frames_of_a_write_share_pages_and_two_writes_never_do() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let (wal, positions) = queued(&scratch.path().join("wal")).await;
        let offsets: Vec<u64> = positions.iter().map(|it| it.offset).collect();
        assert_eq!(offsets, [0, 512, 640, 4_480, 8_192, 16_384, 16_896]);
        let end = wal.write_queued().await.unwrap();
        assert_eq!((end.offset, wal.stats().written_bytes), (20_480, 20_480));
        assert_eq!(seal(&wal, 8, 10), end);
    });
}

#[test]
fn a_stream_packs_nothing_until_it_is_asked_to() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let wal = Wal::create(&scratch.path().join("wal"), options()).await.unwrap();
        assert_eq!([1, 2].map(|number| seal(&wal, number, 10).offset), [0, 4_096]);
    });
}

#[test]
fn a_write_that_lost_any_sector_yields_a_prefix_or_all_that_was_staged() {
    runtime::block_on(async {
        for is_staged in [false, true] {
            let scratch = Scratch::new();
            let dir = scratch.path().join(format!("wal-{is_staged}"));
            let (wal, _) = queued(&dir).await;
            assert!(!is_staged || wal.stage());
            let before = take_image(&dir).await;
            wal.write_queued().await.unwrap();
            let after = take_image(&dir).await;
            let images = (0..).map(|lost| torn(&before, &after, |at| at != lost));
            let images: Vec<_> = images.take_while(|image| *image != after).collect();
            assert!(images.len() > 20);
            for (lost, image) in images.iter().enumerate() {
                let crashed = dir.with_extension(lost.to_string());
                put_image(&crashed, image).await;
                let frames = recover_and_continue(&crashed, ReplayPoint::START).await;
                assert!(all_frames().starts_with(&frames), "sector {lost}: {frames:?}");
                assert_eq!(frames.len() == LENS.len(), is_staged, "sector {lost}");
            }
        }
    });
}

#[test]
fn a_replay_that_begins_within_a_page_keeps_the_frames_before_it() {
    runtime::block_on(async {
        for first in 0..LENS.len() {
            let scratch = Scratch::new();
            let dir = scratch.path().join(format!("wal-{first}"));
            let (wal, positions) = queued(&dir).await;
            wal.write_queued().await.unwrap();
            let from = wal.replay_point(positions[first]);
            drop(wal);
            assert_eq!(recover_and_continue(&dir, from).await, all_frames()[first..]);
            assert!(read_all(&dir, ReplayPoint::START).await.unwrap().0.starts_with(&all_frames()));
        }
    });
}

#[test]
fn a_corrupt_packed_frame_is_reported_even_if_the_next_write_lost_its_first_sector() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let (dir, corrupt) = (scratch.path().join("wal"), scratch.path().join("corrupt"));
        let (wal, positions) = queued(&dir).await;
        let end = wal.write_queued().await.unwrap().offset as usize;
        seal(&wal, 8, 300);
        seal(&wal, 9, 300);
        wal.write_queued().await.unwrap();
        for (position, len) in positions.into_iter().zip(LENS) {
            for within in [0, 40, 127 + len] {
                let mut image = take_image(&dir).await;
                let file = image.get_mut(FIRST_FILE).unwrap();
                file[position.offset as usize + within] ^= 0x10;
                file[end..end + 512].fill(0);
                put_image(&corrupt, &image).await;
                let error = read_all(&corrupt, ReplayPoint::START).await.err();
                let Some(WalError::Corrupt { offset, .. }) = error else {
                    panic!("{position} byte {within}: {error:?}");
                };
                assert_eq!(offset, position.offset);
            }
        }
    });
}

#[test]
fn a_replay_that_begins_within_a_page_ignores_a_torn_write_in_the_next() {
    runtime::block_on(async {
        let scratch = Scratch::new();
        let (dir, crashed) = (scratch.path().join("wal"), scratch.path().join("crashed"));
        let wal = Wal::create(&dir, options()).await.unwrap();
        wal.pack_frames().await.unwrap();
        seal(&wal, 1, 3_900);
        let remnant = seal(&wal, 2, 10);
        wal.write_queued().await.unwrap();
        wal.settle().await.unwrap();
        let mut image = take_image(&dir).await;
        image.get_mut(FIRST_FILE).unwrap()[..512].fill(0);
        put_image(&crashed, &image).await;
        assert_eq!(recover_and_continue(&crashed, ReplayPoint::START).await, []);

        let (_, reader) = read_all(&crashed, ReplayPoint::START).await.unwrap();
        let wal = Wal::start(reader, options()).await.unwrap();
        wal.settle().await.unwrap();
        let from = wal.replay_point(WalPosition { offset: 256, ..remnant });
        assert_eq!(read_all(&crashed, from).await.unwrap().0, [(91, 10)]);
    });
}
