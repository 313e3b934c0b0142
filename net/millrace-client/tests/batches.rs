//! The bytes of produced batches: values that are written in place, and the size of a full batch.

use std::panic::{AssertUnwindSafe, catch_unwind};

use millrace_client::{Compression, Error, Options, ProducerRecord};
use protocol::ApiKey;

use crate::mock::{Fault, options};
use crate::producing::{assert_written_in_order, outcomes, warm};

/// The default of `millrace.extent.min.bytes` in 0.4, which is above today's.
const EXTENT_BYTES_MIN: usize = 224 << 10;

#[test]
fn values_written_in_place_give_the_same_batches_as_copied_values() {
    let batches = |compression, is_in_place| {
        let mut options = options();
        options.compression = compression;
        let mut world = warm(options);
        world.fault(ApiKey::Produce, Fault::Drop);
        let plain = ProducerRecord::to(world.topic);
        let full = plain.key(b"key").headers(&[(b"a", Some(b"1")), (b"b", None)]);
        // Later rounds reuse the buffers of earlier ones.
        for record in [plain, full, plain.partition(1)] {
            for bytes in [0, 1, 63, 64, 8191, 8192, 300_000, 5] {
                let (record, value) = (record.timestamp_ms(bytes as i64), vec![7; bytes]);
                let write = |space: &mut [u8]| {
                    assert_eq!(space, vec![0; bytes]);
                    space.copy_from_slice(&value);
                };
                match is_in_place {
                    true => world.session.producer(0).send_in_place(record, bytes, write).unwrap(),
                    false => world.session.producer(0).send(record.value(&value)).unwrap(),
                };
            }
            world.run_ms(100);
            assert_eq!(outcomes(&mut world), "W".repeat(8));
        }
        Vec::from_iter(world.brokers.logs.into_iter().map(|log| log.batches))
    };
    for compression in [Compression::None, Compression::Lz4] {
        assert!(batches(compression, true) == batches(compression, false), "{compression:?}");
    }
}

fn with_small_buffer() -> Options {
    let mut options = options();
    options.send_buffer_bytes = 2000;
    options
}

#[test]
fn the_value_of_a_rejected_record_is_not_written() {
    let mut world = warm(with_small_buffer());
    let record = ProducerRecord::to(world.topic).partition(0).key(b"key");
    let mut producer = world.session.producer(0);
    producer.send_in_place(record, 1000, |_| {}).unwrap();
    let mut error = |record, bytes| {
        producer.send_in_place(record, bytes, |_| panic!("the writer ran")).unwrap_err()
    };
    assert_eq!(error(record, 1000), Error::BufferFull);
    assert_eq!(error(record.partition(1), 1000), Error::BufferFull);
    assert!(matches!(error(record, usize::MAX), Error::RecordTooLarge { .. }));
    assert!(matches!(error(record.value(b""), 1), Error::Invalid { name: "value", .. }));
}

#[test]
fn a_writer_that_panics_sends_nothing_and_uses_none_of_the_send_buffer() {
    let mut world = warm(with_small_buffer());
    // The first panic is in a new batch, and the others are in an open batch.
    for number in 1..4 {
        let record = ProducerRecord::to(world.topic).partition(0);
        let send = || world.session.producer(0).send_in_place(record, 1000, |_| panic!("a bug"));
        assert!(catch_unwind(AssertUnwindSafe(send)).is_err());
        world.try_send(0, number).unwrap();
    }
    world.run_ms(0);
    assert_written_in_order(&mut world, 4);
}

#[test]
fn full_batches_reach_the_size_of_an_extent() {
    for (batch_bytes_max, sizes) in [
        (options().batch_bytes_max, [8, 100, 16 << 10, 32_700, 32 << 10]),
        (512 << 10, [64 << 10, 128 << 10, 171 << 10, 223 << 10, 256 << 10]),
    ] {
        for value in sizes.map(|bytes| vec![0; bytes]) {
            let mut options = options();
            options.batch_bytes_max = batch_bytes_max;
            let mut world = warm(options);
            let record = ProducerRecord::to(world.topic).partition(0).value(&value);
            for _ in 0..=batch_bytes_max / value.len() {
                world.session.producer(0).send(record).unwrap();
            }
            world.run_ms(0);
            let bytes = world.brokers.logs[0].batches[1].len();
            assert!((EXTENT_BYTES_MIN..=batch_bytes_max).contains(&bytes), "{}", value.len());
        }
    }
}
