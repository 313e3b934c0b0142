//! Indexes and other derived files that are missing or wrong, and outcomes that are lost.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use local_store::log::{
    AbortedTransaction, CompactionBounds, Log, LogError, LogState, append_copied, restore_epochs,
};
use record::{BatchBuilder, BatchHeader};

use crate::compacted::{MAP_BYTES, NOW, open};
use crate::scratch::{Image, put_image, take_image};
use crate::scrub::unrepairable;
use crate::transactions::Writer;

/// A stopped log in which the transactions of three producers overlap and span segments.
struct Stopped {
    writer: Writer,
    state: LogState,
    image: Image,
    /// The offset of each transactional batch and of its marker, and whether that aborts it.
    outcomes: Vec<(i64, i64, bool)>,
}

impl Stopped {
    async fn new() -> Stopped {
        let (mut writer, mut outcomes) = (Writer::new(), Vec::new());
        let mut open: [Vec<i64>; 3] = Default::default();
        for step in 0..45 {
            let producer = step % 3;
            open[producer].push(writer.log.end_offset());
            writer.record(producer as i64, "k").await;
            if open[producer].len() == [1, 3, 5][producer] {
                let (marker, is_abort) = (writer.log.end_offset(), step % 4 != 0);
                writer.end(producer as i64, !is_abort).await;
                outcomes.extend(open[producer].drain(..).map(|at| (at, marker, is_abort)));
            }
        }
        outcomes.sort_unstable();
        let state = writer.log.close().await.unwrap();
        let image = take_image(&writer.log.dir()).await;
        assert!(state.active.txn_index_bytes > 0, "the active segment has an abort");
        Stopped { writer, state, image, outcomes }
    }

    async fn restart_after(&mut self, change: impl FnOnce(&mut Image)) {
        let (dir, mut image) = (self.writer.log.dir(), self.image.clone());
        change(&mut image);
        put_image(&dir, &image).await;
        self.writer.log = open(&dir, self.state);
    }

    fn segments(&self) -> Vec<Range<i64>> {
        let bases = self.image.keys().filter_map(|name| name.strip_suffix(".log")?.parse().ok());
        let bounds: Vec<i64> = bases.chain([self.state.end_offset]).collect();
        bounds.windows(2).map(|pair| pair[0]..pair[1]).collect()
    }

    /// Whether a consumer of the batch at `offset` skips it.
    async fn is_aborted(&self, offset: i64) -> Result<bool, LogError> {
        let header = BatchHeader::parse(&self.writer.written.batches[offset as usize]).unwrap();
        let found = self.writer.log.aborted_transactions(offset, offset + 1).await?;
        let mut own = found.iter().filter(|it| it.producer_id == header.producer_id);
        Ok(own.any(|it| it.first_offset <= offset))
    }

    /// Looks up every batch; those for which `is_unknown(offset, marker)` holds must fail.
    async fn check(&self, case: &str, backwards: bool, is_unknown: impl Fn(i64, i64) -> bool) {
        let mut outcomes = self.outcomes.clone();
        outcomes.sort_by_key(|(offset, ..)| if backwards { -offset } else { *offset });
        for (offset, marker, is_abort) in outcomes {
            let found = self.is_aborted(offset).await.map_err(|it| it.corrupt_segment().is_some());
            let expected = if is_unknown(offset, marker) { Err(true) } else { Ok(is_abort) };
            assert_eq!(found, expected, "{case}: offset {offset}, backwards: {backwards}");
        }
    }

    /// Flips a bit of the batch at `offset`, `from_end` bytes before its end.
    fn flip(&self, offset: i64, from_end: usize) -> impl FnOnce(&mut Image) + use<> {
        let base = self.segments().iter().find(|it| it.contains(&offset)).unwrap().start;
        let batches = &self.writer.written.batches[base as usize..=offset as usize];
        let position = batches.iter().map(|batch| batch.len()).sum::<usize>() - from_end;
        move |image| image.get_mut(&format!("{base:020}.log")).unwrap()[position] ^= 1
    }
}

fn without(image: &mut Image, suffixes: &[&str]) {
    image.retain(|name, _| !suffixes.iter().any(|suffix| name.ends_with(suffix)));
}

fn without_producer(offset: i64) -> Bytes {
    let mut batch = BatchBuilder::new().base_offset(offset);
    batch.push(NOW, None, Some(b"v"), &[]).unwrap();
    Bytes::copy_from_slice(batch.finish().unwrap())
}

async fn scrub(log: &Log) {
    let mut offset = 0;
    while let Some(mut scrub) = log.scrub(offset).await.unwrap() {
        offset = scrub.end_offset();
        while !scrub.step().await.unwrap().is_done {}
    }
}

#[test]
fn removed_indexes_change_no_outcome_and_are_rebuilt_as_they_were() {
    runtime::block_on(async {
        let mut stopped = Stopped::new().await;
        for suffixes in [&["index"][..], &[".txnindex"], &["index", ".snapshot"]] {
            for reader in ["forwards", "backwards", "scrubber"] {
                let case = format!("{suffixes:?}, {reader}");
                stopped.restart_after(|image| without(image, suffixes)).await;
                match reader {
                    "scrubber" => scrub(&stopped.writer.log).await,
                    _ => stopped.check(&case, reader == "backwards", |_, _| false).await,
                }
                let rebuilt = take_image(&stopped.writer.log.dir()).await;
                for (name, bytes) in stopped.image.iter().filter(|it| it.0.ends_with("index")) {
                    assert_eq!(rebuilt.get(name), Some(bytes), "{case}: {name}");
                }
                assert_eq!(stopped.writer.log.known_holes().first_uncleanable(), None, "{case}");
            }
        }
    });
}

#[test]
fn a_truncated_or_changed_transaction_index_changes_no_outcome() {
    runtime::block_on(async {
        let mut stopped = Stopped::new().await;
        let mut indexes = stopped.image.clone();
        indexes.retain(|name, _| name.ends_with(".txnindex"));
        let active = indexes.pop_last().unwrap();
        for (name, bytes) in [indexes.into_iter().max_by_key(|it| it.1.len()).unwrap(), active] {
            for length in [0, 20, bytes.len() - 34] {
                stopped.restart_after(|image| image.get_mut(&name).unwrap().truncate(length)).await;
                // An append after the loss must not hide it.
                let filler = without_producer(stopped.state.end_offset);
                stopped.writer.log.append(&[filler], &[]).await.unwrap();
                stopped.check(&format!("{name} cut to {length}"), false, |_, _| false).await;
            }
            // The version, and a low, a middle and the sign bit of each field of the last entry.
            let bits = (0..4).flat_map(|field| {
                [(7, 1), (7, 16), (0, 128)].map(|(at, bit)| (2 + 8 * field + at, bit))
            });
            for (at, bit) in bits.chain([(1, 1)]) {
                for backwards in [false, true] {
                    let at = bytes.len() - 34 + at;
                    stopped.restart_after(|image| image.get_mut(&name).unwrap()[at] ^= bit).await;
                    stopped.check(&format!("{name}[{at}] ^ {bit}"), backwards, |_, _| false).await;
                }
            }
        }
    });
}

#[test]
fn indexes_that_are_removed_from_an_open_log_change_no_outcome() {
    runtime::block_on(async {
        let mut stopped = Stopped::new().await;
        for is_idle in [false, true] {
            stopped.restart_after(|_| {}).await;
            stopped.check("intact", false, |_, _| false).await;
            let log = &stopped.writer.log;
            match is_idle {
                true => log.hibernate().await.unwrap(),
                false => drop(log.close().await.unwrap()),
            }
            for name in stopped.image.keys().filter(|name| name.ends_with("index")) {
                runtime::fs::remove_file(log.dir().join(name)).await.unwrap();
            }
            stopped.check(&format!("idle: {is_idle}"), false, |_, _| false).await;
        }
    });
}

#[test]
fn an_abort_after_the_active_transaction_index_was_removed_does_not_hide_the_loss() {
    runtime::block_on(async {
        let mut writer = Writer::new();
        writer.record(1, "k").await;
        writer.end(1, false).await;
        // As for an idle log, its descriptors are closed.
        writer.log.close().await.unwrap();
        let index = writer.log.dir().join(format!("{:020}.txnindex", 0));
        runtime::fs::remove_file(index).await.unwrap();
        writer.record(2, "k").await;
        writer.end(2, false).await;
        writer.log.sync().await.unwrap();
        assert_eq!(writer.log.aborted_transactions(0, 4).await.unwrap(), writer.written.aborted);
    });
}

#[test]
fn a_lost_segment_costs_its_batches_and_those_of_the_transactions_that_are_open_at_it() {
    runtime::block_on(async {
        let mut stopped = Stopped::new().await;
        for lost in stopped.segments() {
            for (suffixes, backwards) in [(&[][..], false), (&[], true), (&[".txnindex"], false)] {
                let prefix = format!("{:020}", lost.start);
                let lose = |image: &mut Image| {
                    image.retain(|name, _| !name.starts_with(&prefix));
                    without(image, suffixes);
                };
                stopped.restart_after(lose).await;
                let is_unknown = |offset, marker| offset < lost.end && marker >= lost.start;
                stopped.check(&format!("{lost:?}, {suffixes:?}"), backwards, is_unknown).await;
            }
        }
    });
}

#[test]
fn a_corrupt_batch_hides_the_outcome_of_other_batches_only_if_it_may_be_a_marker() {
    runtime::block_on(async {
        let mut stopped = Stopped::new().await;
        let markers: BTreeSet<i64> = stopped.outcomes.iter().map(|it| it.1).collect();
        for corrupt in 20..32 {
            // In a marker, this bit turns an abort into a commit and the reverse.
            let is_marker = markers.contains(&corrupt);
            let flip = stopped.flip(corrupt, if is_marker { 9 } else { 2 });
            let change = |image: &mut Image| {
                flip(image);
                without(image, &[".txnindex"]);
            };
            stopped.restart_after(change).await;
            let is_unknown = |offset, marker| {
                offset == corrupt || (is_marker && (offset..=marker).contains(&corrupt))
            };
            stopped.check(&format!("batch {corrupt}"), false, is_unknown).await;
            let marked = unrepairable(&stopped.writer.log).await;
            assert_eq!(marked, [], "no other replica was asked");
        }
    });
}

#[test]
fn copied_and_repaired_batches_get_their_entries_whatever_their_source_lists() {
    runtime::block_on(async {
        let mut stopped = Stopped::new().await;
        stopped.writer.written.aborted.clear();
        stopped.writer.log =
            open(&stopped.writer.scratch.path().join("t-1"), LogState::new(0, NOW));
        for batches in stopped.writer.written.batches.chunks(10) {
            append_copied(&stopped.writer.log, batches, &[]).await.unwrap();
        }
        stopped.check("copied", false, |_, _| false).await;
        stopped.writer.repair(0).await;
        stopped.check("repaired", false, |_, _| false).await;
    });
}

#[test]
fn compaction_removes_an_aborted_record_whose_marker_is_in_a_later_segment_without_an_index() {
    runtime::block_on(async {
        let mut writer = Writer::new();
        writer.record(-1, "k").await;
        writer.record(1, "k").await;
        let stable_offset = writer.fill().await.active.base_offset;
        writer.end(1, false).await;
        writer.restart_after(|image| without(image, &[".txnindex"])).await;
        let bounds = CompactionBounds { stable_offset, ..CompactionBounds::NONE };
        writer.log.compact(NOW, bounds, MAP_BYTES).await.unwrap();
        assert_eq!(writer.offsets(2).await, [0]);
    });
}

#[test]
fn a_lost_owner_file_and_lost_leader_epochs_are_written_again() {
    runtime::block_on(async {
        let mut stopped = Stopped::new().await;
        let known = stopped.writer.log.leader_epochs().await.unwrap();
        let names = ["partition.metadata", "leader-epoch-checkpoint"];
        stopped.restart_after(|image| without(image, &names)).await;
        let log = &stopped.writer.log;
        scrub(log).await;
        for is_lost in [true, false] {
            assert_eq!(restore_epochs(log, known.clone()).await.unwrap(), is_lost);
        }
        log.sync().await.unwrap();
        assert_eq!(take_image(&log.dir()).await, stopped.image);
    });
}

#[test]
fn aborted_transactions_are_found_across_segments_and_restarts() {
    runtime::block_on(async {
        let (mut writer, mut expected) = (Writer::new(), Vec::new());
        for at in 0..20 {
            writer.record(at, "k").await;
            writer.end(at, false).await;
            expected.push(AbortedTransaction {
                producer_id: at,
                first_offset: at * 2,
                last_offset: at * 2 + 1,
                last_stable_offset: at * 2 + 2,
            });
        }
        assert_eq!(writer.log.aborted_transactions(0, 40).await.unwrap(), expected);
        assert_eq!(writer.log.aborted_transactions(9, 20).await.unwrap(), expected[4..10]);
        assert!(writer.log.sync().await.unwrap().active.base_offset > 0);
        writer.restart_after(|_| {}).await;
        assert_eq!(writer.log.aborted_transactions(30, 40).await.unwrap(), expected[15..]);
    });
}

#[test]
fn a_transaction_index_that_cannot_be_rewritten_is_not_reported_as_corruption() {
    runtime::block_on(async {
        let mut stopped = Stopped::new().await;
        stopped.restart_after(|image| without(image, &[".txnindex"])).await;
        let (log, end) = (&stopped.writer.log, stopped.state.end_offset);
        // Lists the directory, which removes temporary files.
        log.append(&[], &[]).await.unwrap();
        let indexes = stopped.image.keys().filter(|name| name.ends_with(".txnindex"));
        let obstacles: Vec<_> =
            indexes.map(|name| runtime::fs::temp_path(log.dir().join(name))).collect();
        for path in &obstacles {
            runtime::fs::create_dir_all(path).await.unwrap();
        }
        let error = log.aborted_transactions(0, end).await.unwrap_err();
        assert!(error.is_file_failure(), "{error}");

        for path in &obstacles {
            runtime::fs::rename(path, path.with_extension("moved")).await.unwrap();
        }
        stopped.check("writable again", false, |_, _| false).await;
    });
}
