//! Producing and consuming with assigned partitions.

use millrace_client::{
    Compression, Error, Event, OffsetReset, Options, Outcome, ProducerRecord, Start,
};

use super::steps::{TIMEOUT, assign_all, create, event, open, read, send, until, write};

pub fn every_codec_returns_what_was_written(options: &Options) {
    let (mut reader, topic) = create(options, "codecs", 1, 1);
    assign_all(&mut reader, topic, Start::Earliest);
    use Compression::{Gzip, Lz4, Snappy, Zstd};
    for (round, compression) in (0..).zip([Compression::None, Gzip, Snappy, Lz4, Zstd]) {
        let mut options = options.clone();
        options.compression = compression;
        let (mut writer, topic) = open(&options, "codecs");
        let large = vec![round as u8; 700_000];
        let headers: [(&[u8], Option<&[u8]>); 2] = [(b"a", Some(b"1")), (b"", None)];
        let record = ProducerRecord::to(topic);
        let full = record.key(b"").value(b"v").headers(&headers).timestamp_ms(1_700_000_000_000);
        for record in [record, full, record.value(&large)] {
            writer.producer().send(record).unwrap();
        }
        for offset in 3 * round..3 * round + 3 {
            let outcome = until(&mut writer, |it| it.producer().next_delivery()).outcome;
            assert!(matches!(outcome, Outcome::Written { offset: Some(it), .. } if it == offset));
            until(&mut reader, |reader| {
                let mut consumer = reader.consumer();
                let record = consumer.next_record().unwrap()?;
                assert_eq!(record.offset, offset);
                match offset % 3 {
                    0 => assert_eq!((record.key, record.value), (None, None)),
                    1 => {
                        assert_eq!((record.key, record.value), (Some(&b""[..]), Some(&b"v"[..])));
                        assert_eq!(record.headers().collect::<Vec<_>>(), headers);
                        assert_eq!(record.timestamp_ms, 1_700_000_000_000);
                    }
                    _ => assert!(record.value == Some(&large)),
                }
                Some(())
            });
        }
    }
}

pub fn many_records_reach_their_partitions_once(options: &Options) {
    let (mut client, topic) = create(options, "many", 8, 1);
    assign_all(&mut client, topic, Start::Earliest);
    write(&mut client, topic, 0..50_000);
    assert!(read(&mut client, 50_000).into_iter().eq(0..50_000));
}

pub fn a_consumer_seeks_and_resets(options: &Options) {
    let (mut client, topic) = create(options, "seeks", 1, 1);
    let (partition, time) = (topic.partition(0), 1_700_000_000_000);
    for number in 0..10u64 {
        let (value, timestamp_ms) = (number.to_be_bytes(), time + number as i64);
        let record = ProducerRecord::to(topic).value(&value).timestamp_ms(timestamp_ms);
        client.producer().send(record).unwrap();
    }
    client.flush(TIMEOUT).unwrap();
    for (start, first) in [(Start::Offset(7), 7), (Start::TimestampMs(time + 4), 4)] {
        client.consumer().assign(partition, start).unwrap();
        assert_eq!(read(&mut client, 1), [first]);
    }
    for start in [Start::Latest, Start::TimestampMs(time + 10), Start::Offset(99)] {
        client.consumer().seek(partition, start).unwrap();
        until(&mut client, |client| {
            assert!(client.consumer().next_record().unwrap().is_none());
            client.consumer().position(partition).filter(|offset| *offset == 10)
        });
    }
    assert!(matches!(event(&mut client), Event::PositionReset { .. }));

    let mut options = options.clone();
    options.offset_reset = OffsetReset::Fail;
    let (mut client, topic) = open(&options, "seeks");
    assign_all(&mut client, topic, Start::Offset(99));
    let error = until(&mut client, |client| client.consumer().next_record().err());
    assert_eq!(error.code().unwrap().name(), Some("OFFSET_OUT_OF_RANGE"));
}

pub fn a_rejected_batch_does_not_hold_up_the_next(options: &Options) {
    let mut options = options.clone();
    options.record_bytes_max = 4 << 20;
    let (mut client, topic) = create(&options, "rejects", 1, 1);
    write(&mut client, topic, 0..1);
    client.producer().send(ProducerRecord::to(topic).value(&vec![0; 2 << 20])).unwrap();
    send(&mut client, topic, 1..2);
    let mut outcome = || until(&mut client, |client| client.producer().next_delivery()).outcome;
    let Outcome::NotWritten(Error::Broker { code, .. }) = outcome() else { panic!("no rejection") };
    assert_eq!(code.name(), Some("MESSAGE_TOO_LARGE"));
    assert!(matches!(outcome(), Outcome::Written { offset: Some(1), .. }));
}

pub fn a_batch_that_is_too_large_is_split(options: &Options) {
    let mut options = options.clone();
    (options.record_bytes_max, options.batch_bytes_max) = (16 << 20, 16 << 20);
    let (mut client, topic) = create(&options, "splits", 1, 1);
    // The broker's default limit is about 1 MiB.
    let (padding, oversized) = (vec![0; 2 << 20], 7);
    for number in 0..20u64 {
        let key = if number == oversized { &padding[..] } else { &padding[..300_000] };
        let value = number.to_be_bytes();
        client.producer().send(ProducerRecord::to(topic).key(key).value(&value)).unwrap();
    }
    for number in 0..20 {
        match until(&mut client, |client| client.producer().next_delivery()).outcome {
            Outcome::NotWritten(_) if number == oversized => {}
            Outcome::Written { offset, .. } => {
                assert_eq!(offset, Some(number as i64 - i64::from(number > oversized)));
            }
            outcome => panic!("record {number}: {outcome:?}"),
        }
    }
    assign_all(&mut client, topic, Start::Earliest);
    assert_eq!(read(&mut client, 19), Vec::from_iter((0..20).filter(|it| *it != oversized)));
}
