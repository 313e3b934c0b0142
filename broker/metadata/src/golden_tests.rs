//! Checks the stored bytes of every metadata record, and that its effect survives a snapshot.
//!
//! The tests share one history of records, which must contain every variant of every stored enum.
//! A new record therefore fails until its bytes are pinned, and then until snapshots keep its state.

mod history;
mod link_history;
mod security_history;
mod variants;

use std::sync::Arc;

use self::history::history;
use self::variants::UnseenVariants;
use crate::{Image, MetadataRecord, NodeId, SnapshotEncoder, decode_records, encode_records};

#[test]
fn every_record_keeps_its_bytes() {
    for (record, bytes) in history() {
        let records = vec![record];
        assert_eq!(encode_records(&records), bytes, "{records:?}");
        assert_eq!(decode_records(&bytes), Ok(records));
    }
}

#[test]
fn every_variant_of_every_stored_enum_has_golden_bytes() {
    let mut unseen = UnseenVariants::default();
    for (_, bytes) in history() {
        let after_version = &bytes[1..];
        unseen.read::<Vec<MetadataRecord>>(after_version);
    }
    assert_eq!(
        unseen.names(),
        [""; 0],
        "give these a new format version in record_version.rs, and add them to the history"
    );
}

#[test]
fn the_effect_of_every_record_survives_a_snapshot() {
    let (config, _) = config::NodeConfig::from_properties("node.id=3\nlog.dirs=/d").unwrap();
    let empty = Image::empty("c", NodeId(3), 1, Arc::new(config.values));
    let (mut image, mut encoder) = (empty.clone(), SnapshotEncoder::default());
    for (record, _) in history() {
        image.apply(&record).unwrap();
        let snapshot = encoder.encode(&image);
        assert_eq!(snapshot, encode_records(&image.to_records()), "after {record:?}");
        let mut restored = empty.clone();
        restored.apply_all(&decode_records(&snapshot).unwrap()).unwrap();
        // The derived `Debug` shows every field, including those that are added later.
        let [expected, found] = [&image, &restored].map(|image| format!("{image:#?}"));
        let difference = expected.lines().zip(found.lines()).find(|(one, other)| one != other);
        assert_eq!(difference, None, "the snapshot loses state after {record:?}");
    }
}

#[test]
fn a_field_of_a_later_version_is_not_dropped_silently() {
    let error = decode_records(b"\x01\x01\x09\x06\x05\x00").unwrap_err();
    assert!(error.ends_with("unknown field 5"), "{error}");
}
