//! Reading from a TLS stream, however the records are divided among reads.

use std::io;

use bytes::BufMut;
use futures_lite::future::zip;
use runtime::net::Shutdown;
use transport::Stream;

use crate::peer::{ALL_VERSIONS, TLS_1_3, pattern, with_each_stream};

/// The next `len` bytes, in reads of at most `step` bytes.
async fn read(stream: &Stream, len: usize, step: usize) -> Vec<u8> {
    let mut plaintext = Vec::with_capacity(len);
    while plaintext.len() < len {
        let room = step.min(len - plaintext.len());
        assert_ne!(stream.read_into(&mut (&mut plaintext).limit(room)).await.unwrap(), 0);
    }
    plaintext
}

async fn read_once(stream: &Stream) -> io::Result<usize> {
    stream.read_into(&mut Vec::with_capacity(64).limit(64)).await
}

#[test]
fn a_record_may_be_split_at_any_byte() {
    with_each_stream(ALL_VERSIONS, async |stream, peer| {
        for split in 0.. {
            // The stream reads the head of the record together with the marker before it.
            let marker = peer.encrypt(b"marker");
            let record = peer.encrypt(b"a record in two parts");
            let Some((head, tail)) = record.split_at_checked(split) else { break };

            peer.send(&[&marker, head].concat()).await;
            assert_eq!(read(stream, 6, 6).await, b"marker");
            peer.send(tail).await;
            assert_eq!(read(stream, 21, 21).await, b"a record in two parts");
        }
    });
}

#[test]
fn records_of_any_size_fill_buffers_of_any_size() {
    with_each_stream(ALL_VERSIONS, async |stream, peer| {
        let plaintext = pattern(150_000);
        for record_bytes in [100, 4_096, 16_384] {
            for step in [61, 4_095, 16_385, plaintext.len()] {
                let records = plaintext.chunks(record_bytes).map(|part| peer.encrypt(part));
                let records = records.collect::<Vec<_>>().concat();

                let reading = read(stream, plaintext.len(), step);
                let (received, ()) = zip(reading, peer.send(&records)).await;
                assert!(received == plaintext, "records of {record_bytes}, reads of {step}");
            }
        }
    });
}

#[test]
fn a_key_update_may_arrive_between_the_records_of_one_read() {
    with_each_stream(TLS_1_3, async |stream, peer| {
        let old = peer.encrypt(b"old key, ");
        peer.connection.refresh_traffic_keys().unwrap();
        let new = peer.encrypt(b"new key");

        peer.send(&[old, new].concat()).await;
        assert_eq!(read(stream, 16, 16).await, b"old key, new key");
    });
}

#[test]
fn a_close_in_the_middle_of_a_record_ends_the_stream_before_that_record() {
    with_each_stream(ALL_VERSIONS, async |stream, peer| {
        let whole = peer.encrypt(b"whole");
        let cut = peer.encrypt(b"cut");
        peer.send(&[&whole, &cut[..cut.len() - 1]].concat()).await;
        peer.socket.shutdown(Shutdown::Write).unwrap();

        assert_eq!(read(stream, 5, 5).await, b"whole");
        assert_eq!(read_once(stream).await.unwrap(), 0);
    });
}

#[test]
fn close_notify_ends_reading_but_not_writing() {
    with_each_stream(ALL_VERSIONS, async |stream, peer| {
        let request = peer.encrypt(b"request");
        peer.connection.send_close_notify();
        let close_notify = peer.take_records();
        peer.send(&[request, close_notify, b"ignored".to_vec()].concat()).await;

        assert_eq!(read(stream, 7, 7).await, b"request");
        assert_eq!(read_once(stream).await.unwrap(), 0);
        stream.write_all(&mut vec!["response".into()]).await.unwrap();
        assert_eq!(peer.receive(8).await, b"response");
    });
}

#[test]
fn a_corrupt_record_fails_the_read_and_later_writes() {
    with_each_stream(ALL_VERSIONS, async |stream, peer| {
        let mut record = peer.encrypt(b"request");
        *record.last_mut().unwrap() ^= 1;
        peer.send(&record).await;

        assert_eq!(read_once(stream).await.unwrap_err().kind(), io::ErrorKind::InvalidData);
        let written = stream.write_all(&mut vec!["response".into()]).await;
        assert_eq!(written.unwrap_err().kind(), io::ErrorKind::InvalidData);
    });
}
