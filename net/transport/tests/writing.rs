//! Writing to a TLS stream whose socket takes only a part of the records at a time.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::task::Poll;

use bytes::{Bytes, BytesMut};
use futures_lite::future::{poll_once, zip};
use runtime::task::yield_now;
use transport::Stream;

use crate::peer::{ALL_VERSIONS, TLS_1_3, pattern, with_each_stream};

/// Several times what the kernel's buffers hold.
const BYTES: usize = 1 << 20;

/// Starts to write `plaintext`, drops the write when it first waits, and returns what is left.
async fn cancel_write(stream: &Stream, plaintext: &Bytes) -> Vec<Bytes> {
    let mut segments = vec![plaintext.clone()];
    assert!(poll_once(stream.write_all(&mut segments)).await.is_none());
    segments
}

/// The bytes that `future` allocates while it is polled.
async fn allocated_bytes(future: impl Future<Output = ()>) -> u64 {
    let mut future = pin!(future);
    let mut total = 0;
    poll_fn(|cx| {
        let mut poll = Poll::Pending;
        total += allocation_counter::measure(|| poll = future.as_mut().poll(cx)).bytes_total;
        poll
    })
    .await;
    total
}

/// rustls copies the plaintext into a new record. To join the records for the socket would take
/// as many bytes again.
#[test]
fn a_write_allocates_only_the_records_that_it_sends() {
    with_each_stream(ALL_VERSIONS, async |stream, peer| {
        let plaintext = pattern(BYTES);
        let mut segments = vec![plaintext.clone()];

        let write = allocated_bytes(async { stream.write_all(&mut segments).await.unwrap() });
        let (allocated, received) = zip(write, peer.receive(BYTES)).await;

        assert!(received == plaintext);
        let per_byte = allocated as f64 / BYTES as f64;
        assert!((1.0..1.1).contains(&per_byte), "{per_byte} bytes allocated per byte");
    });
}

#[test]
fn a_write_that_is_cancelled_at_every_wait_loses_and_repeats_nothing() {
    with_each_stream(ALL_VERSIONS, async |stream, peer| {
        let plaintext = pattern(BYTES);
        let parts = plaintext.chunks(5_000).map(|part| plaintext.slice_ref(part));
        let mut segments: Vec<Bytes> = parts.flat_map(|part| [part, Bytes::new()]).collect();

        let mut cancellations = 0;
        let write = async {
            while poll_once(stream.write_all(&mut segments)).await.transpose().unwrap().is_none() {
                cancellations += 1;
                yield_now().await;
            }
        };
        let ((), received) = zip(write, peer.receive(BYTES)).await;

        assert!(cancellations > 0);
        assert!(segments.is_empty());
        assert!(received == plaintext);
    });
}

#[test]
fn a_requested_key_update_follows_the_records_of_a_waiting_write() {
    with_each_stream(TLS_1_3, async |stream, peer| {
        let plaintext = pattern(BYTES);
        let mut segments = cancel_write(stream, &plaintext).await;

        peer.connection.refresh_traffic_keys().unwrap();
        let records = peer.encrypt(b"request");
        peer.send(&records).await;
        assert_eq!(stream.read(&mut BytesMut::new()).await.unwrap(), 7);

        let (written, received) = zip(stream.write_all(&mut segments), peer.receive(BYTES)).await;
        written.unwrap();
        assert!(received == plaintext);
    });
}

#[test]
fn close_notify_follows_the_written_bytes() {
    with_each_stream(ALL_VERSIONS, async |stream, peer| {
        stream.write_all(&mut vec!["response".into()]).await.unwrap();
        stream.end_writing();

        assert_eq!(peer.receive(usize::MAX).await, b"response");
    });
}

#[test]
fn a_waiting_write_fails_when_the_stream_is_shut_down() {
    with_each_stream(ALL_VERSIONS, async |stream, _| {
        let mut segments = cancel_write(stream, &pattern(BYTES)).await;

        let shut_down = async { stream.shut_down() };
        let (written, ()) = zip(stream.write_all(&mut segments), shut_down).await;
        assert_eq!(written.unwrap_err().kind(), io::ErrorKind::BrokenPipe);
    });
}
