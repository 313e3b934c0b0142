//! Points whose offsets were used again.
//!
//! A log has one character for each offset. A digit is a batch of that leader epoch, a letter from `a`
//! on is another batch of the epoch from 0 on, and `_` is a batch that compaction has removed.

use record::{BatchBuilder, BatchHeader};

use super::*;

fn batch(offset: i64, kind: char) -> Option<Vec<u8>> {
    let epoch = kind.to_digit(36)? % 10;
    let mut builder = BatchBuilder::new();
    builder.push(0, None, Some(&[kind as u8]), &[]).unwrap();
    let mut bytes = builder.finish().unwrap().to_vec();
    record::stamp(&mut bytes, offset, epoch as i32);
    Some(bytes)
}

impl Store {
    /// One point at the end of each log.
    fn with_logs(logs: &[&str]) -> Store {
        let mut store =
            Store::with_points(&Vec::from_iter(logs.iter().map(|it| (0, it.len() as i64))));
        for (nth, log) in logs.iter().enumerate() {
            let last = batch(0, log.chars().last().unwrap()).unwrap();
            let BatchHeader { partition_leader_epoch: epoch, crc, .. } =
                BatchHeader::parse(&last).unwrap();
            *store.history(nth) = Some(History { epoch, epoch_max: epoch, checksum: Some(crc) });
        }
        store
    }

    fn history(&mut self, point: usize) -> &mut Option<History> {
        &mut self.manifests[point].partitions.get_mut(&TOPIC).unwrap().get_mut(&0).unwrap().history
    }

    /// Uploads `log` from `base_offset` on, in its last leader epoch. Returns the name to mark.
    fn upload_log(&mut self, number: Option<u64>, base_offset: i64, log: &str) -> String {
        let batches = (base_offset..).zip(log.chars()).filter_map(|(at, kind)| batch(at, kind));
        let batches = Vec::from_iter(batches.map(|it| (BatchHeader::parse(&it).unwrap(), it)));
        let name = SegmentName {
            base_offset,
            end_offset: base_offset + log.len() as i64,
            leader_epoch: batches.last().unwrap().0.partition_leader_epoch,
            id: self.objects.len() as u64,
        };

        let mut index = SegmentIndex::new(name);
        let mut block = Block::at(0, 0);
        let mut part = Vec::new();
        for (header, bytes) in &batches {
            block.extend(header, bytes);
            index.note_epoch(header, base_offset);
            part.extend(bytes);
        }
        index.blocks.push(block);

        let entry = number.map_or(name.to_string(), |it| generation(it).to_string());
        let dir = number.map_or(entry.clone(), |_| name.dir(&entry));
        let index = encode_object(&(index, BackupNote::default()));
        for (object, bytes) in [("00000.log", Bytes::from(part)), ("index", index)] {
            self.objects.push((format!("{dir}/{object}"), 1));
            self.contents.insert(format!("{dir}/{object}"), bytes);
        }
        entry
    }

    fn record_inventory(&mut self, name: InventoryName) {
        let key = format!("{name}/uploads");
        self.contents.insert(key.clone(), encode_object(&Inventory::of(&self.objects)));
        self.objects.push((key, 1));
    }

    /// Ends an era after this point.
    fn fork(&mut self, last: u64) {
        self.record_inventory(InventoryName::Fork(last));
        self.forks.push(last);
    }

    fn remove(&mut self, entry: &str) {
        self.objects.retain(|(key, _)| !key.starts_with(entry));
    }

    fn mark(&mut self, entry: &str) {
        self.objects.push((Layout::placeholder(&Layout::marker(entry)), 0));
    }
}

#[test]
fn later_records_do_not_complete_a_point_although_no_manifest_shows_the_fork() {
    for number in [None, Some(1)] {
        let mut store = Store::with_logs(&["00", "0000", "005555"]);
        store.upload_log(number, 0, "00");
        assert_eq!(store.verdicts(), "complete pending pending");
        store.upload_log(number, 2, "5555");
        assert_eq!(store.verdicts(), "complete lost complete");
    }
}

#[test]
fn the_stale_tail_of_a_survivor_does_not_complete_a_point() {
    let mut store = Store::with_logs(&["0011", "000055"]);
    store.upload_log(Some(1), 0, "000055");
    assert_eq!(store.verdicts(), "lost complete");
}

#[test]
fn a_point_stays_complete_when_its_uploads_get_a_marker() {
    for (old, new) in [(None, None), (Some(1), Some(2))] {
        let mut store = Store::with_logs(&["00", "0000", "005"]);
        store.upload_log(old, 0, "00");
        let abandoned = store.upload_log(old, 2, "00");
        store.record_inventory(InventoryName::Marking(0));
        store.mark(&abandoned);
        assert_eq!(store.verdicts(), "complete complete pending");
        store.upload_log(new, 0, "005");
        assert_eq!(store.verdicts(), "complete complete complete");
    }
}

#[test]
fn after_a_takeover_the_checksum_decides_between_records_of_one_epoch() {
    let mut store = Store::with_logs(&["01", "011", "0111", "0bb"]);
    let abandoned = store.upload_log(Some(1), 0, "011");
    store.fork(2);
    store.mark("unlisted");
    assert_eq!(store.verdicts(), "complete complete lost pending");

    store.objects.pop();
    store.mark(&abandoned);
    store.upload_log(Some(2), 0, "0bbb");
    assert_eq!(store.verdicts(), "complete complete lost complete");
    store.remove(&abandoned);
    assert_eq!(store.verdicts(), "lost lost lost complete");
}

#[test]
fn a_point_takes_its_own_records_from_the_uploads_of_a_later_era() {
    let mut store = Store::with_logs(&["01", "011", "01b"]);
    store.fork(1);
    store.upload_log(Some(1), 0, "01b");
    assert_eq!(store.verdicts(), "complete lost complete");
}

#[test]
fn a_point_that_cannot_be_compared_takes_the_uploads_of_its_era_and_no_others() {
    let without_checksum = Some(History { epoch: 1, epoch_max: 1, checksum: None });
    let compacted = Some(History { epoch: 1, epoch_max: 1, checksum: Some(7) });
    for history in [None, without_checksum, compacted] {
        for (old, new) in [(None, None), (Some(1), Some(2))] {
            let mut store = Store::with_logs(&["011", "0bbb"]);
            *store.history(0) = history;
            let abandoned = store.upload_log(old, 0, "011");
            store.fork(0);
            store.mark(&abandoned);
            store.upload_log(new, 0, "0bbb");
            assert_eq!(store.verdicts(), "complete complete");
            store.remove(&abandoned);
            assert_eq!(store.verdicts(), "lost complete");
        }
    }
}

#[test]
fn the_segments_of_two_histories_are_never_joined() {
    let mut store = Store::with_logs(&["001111", "00bb"]);
    store.upload_log(None, 0, "00");
    let abandoned = [2, 4].map(|base_offset| store.upload_log(None, base_offset, "11"));
    store.fork(0);
    abandoned.iter().for_each(|it| store.mark(it));
    store.upload_log(None, 2, "bb");
    assert_eq!(store.verdicts(), "complete complete");
    store.remove(&abandoned[0]);
    assert_eq!(store.verdicts(), "lost complete");
}

#[test]
fn a_point_without_a_checksum_takes_no_upload_with_a_marker_from_before_it() {
    let mut store = Store::with_logs(&["0bb"]);
    store.history(0).as_mut().unwrap().checksum = None;
    let abandoned = store.upload_log(Some(1), 0, "011");
    store.record_inventory(InventoryName::Marking(0));
    store.mark(&abandoned);
    assert_eq!(store.verdicts(), "pending");
}

#[test]
fn a_gap_of_compaction_is_no_fork_on_either_side() {
    let mut store = Store::with_logs(&["001"]);
    store.upload_log(Some(1), 0, "00_2");
    assert_eq!(store.verdicts(), "complete");

    let mut store = Store::with_logs(&["001"]);
    *store.history(0) = Some(History { epoch: 0, epoch_max: 2, checksum: None });
    store.upload_log(Some(1), 0, "001");
    assert_eq!(store.verdicts(), "complete");
}

#[test]
fn the_parts_of_a_remote_segment_show_its_history_if_its_index_is_lost() {
    let mut store = Store::with_logs(&["0", "000", "0555"]);
    let dir = store.upload_log(None, 0, "0555");
    store.objects.retain(|(key, _)| !key.ends_with("index"));
    store.contents.remove(&format!("{dir}/index"));
    store.manifests[2].partitions.get_mut(&TOPIC).unwrap().get_mut(&0).unwrap().uploaded_end = 4;
    assert_eq!(store.verdicts(), "complete lost complete");
}

#[test]
fn the_points_of_one_history_need_few_requests() {
    let logs = Vec::from_iter((1..=50).map(|length| "0".repeat(length)));
    let mut store = Store::with_logs(&Vec::from_iter(logs.iter().map(String::as_str)));
    store.upload_log(None, 0, &logs[49]);
    assert_eq!((store.verdicts(), store.reads.take()), (["complete"; 50].join(" "), 0));
    store.forks.push(49);
    assert_eq!((store.verdicts(), store.reads.take()), (["complete"; 50].join(" "), 2));
}
