//! The bytes of format version 5. A change here breaks buckets and data directories.

use crate::*;

const NAME: SegmentName = SegmentName { base_offset: 1, end_offset: 2, leader_epoch: 3, id: 4 };
const SEGMENT: RemoteSegment =
    RemoteSegment { name: NAME, bytes: 5, index_bytes: 6, max_timestamp: -1, largest_ms: 7 };
const TOPIC: TopicId = [b'T'; 16];

/// The body of an object, after checking its header.
fn body(object: &impl serde::Serialize) -> Vec<u8> {
    let bytes = encode_object(object);
    assert_eq!(bytes[..8], *b"MRTS\x01\0\0\0");
    assert_eq!(bytes[8..12], record::crc32c(&bytes[12..]).to_le_bytes());
    bytes[12..].to_vec()
}

#[test]
fn replicated_state_has_the_bytes_of_version_5() {
    let add = RemoteChange::Add { version: 1, log_start: 1, segment: SEGMENT };
    assert_eq!(body(&add), [0, 1, 2, 2, 4, 6, 4, 5, 6, 1, 14]);
    assert_eq!(body(&RemoteChange::Clear { version: 9 }), [1, 9]);
    assert_eq!(body(&RemoteChange::LocalStart(9)), [2, 18]);
    let mut log = RemoteLog::default();
    log.apply(add);
    assert_eq!(body(&log), [1, 2, 5, 1, 2, 4, 6, 4, 5, 6, 1, 14]);
    assert_eq!(body(&log.update_after(Some(NAME))), [1, 2, 1, 2, 4, 6, 4, 0]);
}

#[test]
fn objects_have_the_bytes_of_version_5() {
    let block = Block { end_offset: 2, max_timestamp: 3, part: 4, position: 5, bytes: 6, crc: 7 };
    let aborted =
        Aborted { producer_id: 1, first_offset: 2, last_offset: 3, last_stable_offset: 4 };
    let (blocks, aborted, epochs) = (vec![block], vec![aborted], vec![(1, 2)]);
    let index = SegmentIndex { name: NAME, blocks, aborted, epochs };
    assert_eq!(body(&index), [2, 4, 6, 4, 1, 4, 6, 4, 5, 6, 7, 1, 2, 4, 6, 8, 1, 2, 4]);

    let settings = || vec![("k".to_owned(), "v".to_owned())];
    let (name, configs) = ("t".to_owned(), settings());
    let topics = TopicCatalog {
        cluster_id: "c".to_owned(),
        topics: vec![CatalogTopic {
            id: TOPIC,
            name,
            partitions: 1,
            replication_factor: 3,
            configs,
        }],
        topic_defaults: Vec::new(),
        group_configs: vec![("g".to_owned(), settings())],
        written_ms: 1,
    };
    let golden =
        b"\x01c\x01TTTTTTTTTTTTTTTT\x01t\x02\x06\x01\x01k\x01v\0\x01\x01g\x01\x01k\x01v\x02";
    assert_eq!(body(&topics), golden);

    let offsets = PartitionOffsets { topic: TOPIC, index: 1, start_offset: 2, end_offset: 3 };
    let offsets = OffsetCatalog { partitions: vec![offsets], written_ms: 1 };
    assert_eq!(body(&offsets), b"\x01TTTTTTTTTTTTTTTT\x02\x04\x06\x02");

    let offset = CatalogOffset { topic: TOPIC, index: 1, offset: 2, metadata: "m".to_owned() };
    let groups = vec![CatalogGroup { id: "g".to_owned(), offsets: vec![offset] }];
    let golden = b"\x01\x01g\x01TTTTTTTTTTTTTTTT\x02\x04\x01m\x02";
    assert_eq!(body(&GroupCatalog { groups, written_ms: 1 }), golden);
}

#[test]
fn lost_offsets_and_undecided_transactions_have_the_bytes_of_version_7() {
    let mut index = SegmentIndex::new(NAME);
    index.push_lost(2);
    index.aborted.push(Aborted::undecided(5, 0, 1));
    assert_eq!(body(&index), [2, 4, 6, 4, 1, 4, 1, 0, 0, 0, 0, 1, 10, 0, 2, 1, 0]);
}

#[test]
fn the_ends_of_uploads_follow_a_catalog_of_offsets_in_version_7() {
    let offsets = PartitionOffsets { topic: TOPIC, index: 1, start_offset: 2, end_offset: 3 };
    let old = OffsetCatalog { partitions: vec![offsets], written_ms: 1 };
    let new = (old.clone(), vec![3_i64]);
    assert_eq!(body(&new), b"\x01TTTTTTTTTTTTTTTT\x02\x04\x06\x02\x01\x06");
    assert_eq!(decode_object::<OffsetCatalog>(&encode_object(&new)), Ok(old.clone()));
    assert_eq!(OffsetCatalog::decode(&encode_object(&new)), Ok(new));
    assert_eq!(OffsetCatalog::decode(&encode_object(&old)), Ok((old, Vec::new())));
}

#[test]
fn the_marker_of_a_takeover_has_the_name_of_version_7() {
    assert_eq!(Layout::marker(&Layout::unlisted("p")), "p/unlisted.kept");
    assert!(Layout::keeps_unlisted("unlisted.kept"));
}

#[test]
fn keys_have_the_form_of_version_5() {
    let directory = Layout::new_directory("a/../b", 255);
    assert_eq!(directory, "cluster-a____b-00000000000000ff");
    let partition = Layout("c").partition(TOPIC, 7);
    assert_eq!(partition, "c/segments/54545454545454545454545454545454/7");
    let name = "00000000000000000001-00000000000000000002-3-0000000000000004";
    assert_eq!(NAME.part_key("p", 12), format!("p/{name}/00012.log"));
    assert_eq!((SegmentName::parse(name), SegmentName::parse("1-2-3-4")), (Some(NAME), None));
    assert_eq!(Layout::parse_topic(&"54".repeat(16)), Some(TOPIC));
}

#[test]
fn rewinds_owners_and_markers_have_the_form_of_version_7() {
    assert_eq!(body(&RemoteChange::Rewind { version: 9, offset: 2 }), [3, 9, 4]);
    assert_eq!(body(&RemoteChange::Begin(9)), [4, 18]);
    assert_eq!(Layout("c").owners(), "c/owners");
    assert_eq!(Layout::placeholder(&Layout::marker("p/s")), "p/s.kept/exists");
    assert_eq!([Layout::kept_by("s.kept"), Layout::kept_by("s")], [Some("s"), None]);
}

#[test]
fn the_saved_entry_of_a_topic_has_the_form_of_version_7() {
    assert_eq!(Layout("c").saved_topic(TOPIC), format!("c/segments/{}/topic", "54".repeat(16)));
    let (name, configs) = ("t".to_owned(), Vec::new());
    let topic = CatalogTopic { id: TOPIC, name, partitions: 1, replication_factor: 3, configs };
    assert_eq!(body(&topic), b"TTTTTTTTTTTTTTTT\x01t\x02\x06\0");
}

#[test]
fn a_backup_has_the_names_and_bytes_of_version_9() {
    let generation = GenerationName { number: 10, leader_epoch: 2, id: 255 };
    assert_eq!(generation.dir("p"), "p/backup-10-2-00000000000000ff");
    let earlier = GenerationName { number: 9, ..generation };
    let names = [generation.to_string(), earlier.to_string(), NAME.to_string()];
    assert_eq!(GenerationName::split_by_marker(&names), (vec![earlier, generation], vec![]));
    let names = [&names[..], &["backup-9-2-00000000000000ff.kept".to_owned()]].concat();
    assert_eq!(GenerationName::split_by_marker(&names), (vec![generation], vec![earlier]));
    assert_eq!(SegmentName::parse(&generation.to_string()), None, "earlier releases ignore it");

    let note = BackupNote {
        is_usable: true,
        compacted_end: 2,
        complete_ms: Some(3),
        bytes: 4,
        last_batch: Some((5, 6)),
    };
    assert_eq!(body(&note), [1, 4, 1, 6, 4, 1, 10, 6]);
    let mut index = SegmentIndex::new(NAME);
    index.push_lost(2);
    let object = encode_object(&(&index, note));
    assert_eq!(BackupNote::decode(&object, NAME), Ok(note));
    assert_eq!(SegmentIndex::decode(&object, NAME), Ok(index));
}

#[test]
fn the_catalog_of_a_node_has_the_form_of_version_14() {
    assert_eq!(Layout("c").node_catalog(), "c/catalog/node");
    let (file, omitted) = (vec![("k".to_owned(), "v".to_owned())], vec!["o".to_owned()]);
    let catalog = crate::NodeCatalog { file, omitted, written_ms: 1 };
    assert_eq!(body(&catalog), b"\x01\x01k\x01v\x01\x01o\x02");
}

#[test]
fn the_catalog_of_the_cluster_has_the_form_of_version_9() {
    assert_eq!(Layout("c").cluster_catalog(), "c/catalog/cluster");
    let catalog =
        ClusterCatalog { records: vec![7], secrets: 2, sealed: Some(vec![8, 9]), written_ms: 1 };
    assert_eq!(body(&catalog), [1, 7, 2, 1, 2, 8, 9, 2]);
    assert_eq!(ClusterCatalog::decode(&encode_object(&catalog)), Ok((catalog.clone(), None)));

    let keyless = ClusterCatalog { records: vec![6], secrets: 3, sealed: None, written_ms: 2 };
    let both = (&keyless, &catalog);
    assert_eq!(body(&both), [1, 6, 3, 0, 4, 1, 7, 2, 1, 2, 8, 9, 2]);
    let object = encode_object(&both);
    assert_eq!(ClusterCatalog::decode(&object), Ok((keyless, Some(catalog))));
}

#[test]
fn the_catalog_of_topics_announces_the_settings_from_version_9_on() {
    let (cluster_id, topics, topic_defaults, group_configs) = Default::default();
    let catalog = TopicCatalog { cluster_id, topics, topic_defaults, group_configs, written_ms: 1 };
    assert_eq!(body(&(&catalog, true)), [0, 0, 0, 0, 2, 1]);
    let (old, new) = (encode_object(&catalog), encode_object(&(&catalog, true)));
    assert_eq!(TopicCatalog::decode(&old), Ok((catalog.clone(), false)));
    assert_eq!(TopicCatalog::decode(&new), Ok((catalog.clone(), true)));
    assert_eq!(decode_object(&new), Ok(catalog), "earlier releases ignore it");
}

#[test]
fn a_manifest_has_the_name_and_bytes_of_version_12() {
    let name = ManifestName { sequence: 1, time_ms: 2, id: 3, is_requested: true };
    let key = "00000000000000000001-2-0000000000000003-requested/manifest";
    assert_eq!(name.key(Layout("c")), format!("c/manifests/{key}"));
    assert_eq!(ManifestListing::parse(&[(key.to_owned(), 0)]).names(), [name]);
    assert_eq!(Layout("c").newest_manifest(), "c/catalog/newest");
    assert_eq!(body(&name), [1, 4, 3, 1]);

    let (name, configs) = ("t".to_owned(), Vec::new());
    let topic = CatalogTopic { id: TOPIC, name, partitions: 1, replication_factor: 3, configs };
    let partition = ManifestPartition {
        start_offset: 1,
        stable_offset: 2,
        end_offset: 3,
        uploaded_end: 4,
        is_uploaded: true,
        is_confirmed: false,
        history: None,
    };
    let mut manifest = Manifest {
        catalog: TopicCatalog::default(),
        deleted: [(TOPIC, DeletedTopic { topic, deleted_ms: 4 })].into(),
        partitions: [(TOPIC, [(0, partition)].into())].into(),
        groups: [(3, vec![CatalogGroup { id: "g".to_owned(), offsets: Vec::new() }])].into(),
    };
    let golden = b"\0\0\0\0\0\x01TTTTTTTTTTTTTTTTTTTTTTTTTTTTTTTT\x01t\x02\x06\0\x08\
                   \x01TTTTTTTTTTTTTTTT\x01\0\x02\x04\x06\x08\x01\0\x01\x06\x01\x01g\0";
    assert_eq!(body(&manifest), golden);

    let without_histories = manifest.clone();
    assert_eq!(Manifest::decode(&encode_object(&manifest)).as_ref(), Ok(&without_histories));
    let history = Some(History { epoch: 1, epoch_max: 2, checksum: Some(3) });
    manifest.partitions.insert(TOPIC, [(0, ManifestPartition { history, ..partition })].into());
    let object = manifest.encode();
    assert!(object.ends_with(&[&golden[..], b"\x01\x01\x02\x04\x01\x03"].concat()));
    assert_eq!(Manifest::decode(&object), Ok(manifest));
    assert_eq!(decode_object(&object), Ok(without_histories), "as release 0.5 reads it");
}

#[test]
fn a_replacement_has_the_bytes_of_version_15() {
    let replace = RemoteChange::ReplaceFirst { version: 9, segment: SEGMENT };
    assert_eq!(body(&replace), [&[5, 9], &body(&SEGMENT)[..]].concat());
}
