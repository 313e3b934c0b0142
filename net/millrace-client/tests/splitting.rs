//! Batches that a broker rejects as too large.

use std::ops::Range;

use millrace_client::{Compression, Outcome, ProducerRecord, Start};
use protocol::{ApiKey, ErrorCode};

use crate::mock::{Fault, World, options};
use crate::producing::{assert_written_in_order, outcomes, warm};

/// Room for two records that hold a number.
const TWO_RECORDS_BYTES: usize = 100;

fn send_batch(world: &mut World, numbers: Range<u64>) {
    numbers.for_each(|number| world.try_send(0, number).unwrap());
    world.run_ms(0);
}

#[test]
fn batches_are_halved_until_they_fit_without_a_pause_and_stay_in_order() {
    let mut world = warm(options());
    world.brokers.logs[0].batch_bytes_max = Some(TWO_RECORDS_BYTES);
    world.silent.insert(0);
    for numbers in [1..2, 2..40, 40..41, 41..50, 50..52, 52..100] {
        send_batch(&mut world, numbers);
    }
    world.silent.clear();
    world.run_ms(0);
    assert_written_in_order(&mut world, 100);
}

#[test]
fn a_batch_that_exceeds_a_segment_is_split_too() {
    let mut world = warm(options());
    world.fault(ApiKey::Produce, Fault::Reject(ErrorCode::RecordListTooLarge));
    send_batch(&mut world, 1..5);
    assert_written_in_order(&mut world, 5);
    assert_eq!(world.count(ApiKey::Produce), 3);
}

#[test]
fn only_the_record_that_does_not_fit_alone_fails() {
    let mut world = warm(options());
    world.brokers.logs[0].batch_bytes_max = Some(1000);
    let large = ProducerRecord::to(world.topic).partition(0).value(&[0; 1000]);
    world.try_send(0, 1).unwrap();
    world.session.producer(0).send(large).unwrap();
    // The splits leave more batches with sequences than the window holds.
    send_batch(&mut world, 2..300);
    world.run_ms(100);
    let mut deliveries = world.deliveries();
    let Outcome::NotWritten(error) = deliveries.remove(1).outcome else { panic!("it fits") };
    assert_eq!(error.code().unwrap().name(), Some("MESSAGE_TOO_LARGE"));
    assert!(deliveries.iter().all(|it| matches!(it.outcome, Outcome::Written { .. })));
    assert_eq!(world.brokers.logs[0].numbers(), Vec::from_iter(0..300));
    assert!(world.count(ApiKey::InitProducerId) == 0 && deliveries.len() == 299);
}

#[test]
fn a_batch_in_doubt_is_split_and_written_at_most_once() {
    for (doubt, expected) in [(Fault::Drop, "WWWWWWWW"), (Fault::Cut(0), "????????")] {
        let mut world = warm(options());
        world.fault(ApiKey::Produce, doubt);
        send_batch(&mut world, 1..9);
        world.brokers.logs[0].batch_bytes_max = Some(TWO_RECORDS_BYTES);
        world.run_ms(500);
        assert_eq!(outcomes(&mut world), expected);
        world.send(0, 9..10);
        world.run_ms(500);
        assert_eq!(world.brokers.logs[0].numbers(), Vec::from_iter(0..10));
    }
}

#[test]
fn a_split_keeps_keys_headers_timestamps_and_the_codec() {
    let mut options = options();
    options.compression = Compression::Lz4;
    let mut world = World::new(options);
    world.fault(ApiKey::Produce, Fault::Reject(ErrorCode::MessageTooLarge));
    let headers: [(&[u8], Option<&[u8]>); 2] = [(b"a", Some(b"1")), (b"", None)];
    let sent = [(i64::MAX, Some(&b"k"[..]), 2), (0, None, 0), (7, Some(&b""[..]), 1)];
    for (timestamp_ms, key, count) in sent {
        let record = ProducerRecord::to(world.topic).partition(0).timestamp_ms(timestamp_ms);
        let record = key.map_or(record, |key| record.key(key)).headers(&headers[..count]);
        world.session.producer(0).send(record).unwrap();
    }
    world.session.consumer().assign(world.topic.partition(0), Start::Earliest).unwrap();
    world.run_ms(500);
    let mut consumer = world.session.consumer();
    for (timestamp_ms, key, count) in sent {
        let record = consumer.next_record().unwrap().unwrap();
        assert_eq!((record.timestamp_ms, record.key, record.value), (timestamp_ms, key, None));
        assert_eq!(record.headers().collect::<Vec<_>>(), headers[..count]);
    }
    // This batch reuses the buffers of the one that was split.
    (0..3).for_each(|number| world.try_send(0, number).unwrap());
    world.run_ms(0);
    let codec = |batch: &Vec<u8>| record::validate(batch).unwrap().attributes.codec().unwrap();
    assert_eq!(
        Vec::from_iter(world.brokers.logs[0].batches.iter().map(codec)),
        [record::Codec::Lz4; 3]
    );
}

#[test]
fn a_broker_that_accepts_no_size_cannot_make_splits_outgrow_the_send_buffer() {
    let mut options = options();
    options.send_buffer_bytes = 64 << 10;
    let mut world = warm(options);
    world.brokers.logs[0].batch_bytes_max = Some(0);
    let fill = |world: &mut World| (1..).take_while(|it| world.try_send(0, *it).is_ok()).count();
    let accepted = fill(&mut world);
    let memory = allocation_counter::measure(|| world.run_ms(0));
    assert!(memory.bytes_max < 512 << 10, "{memory:?}");
    assert_eq!(outcomes(&mut world), "N".repeat(accepted));
    assert_eq!(fill(&mut world), accepted);
}
