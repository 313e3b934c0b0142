//! Sockets on a real kernel: readiness in both directions, and ports that only one node gets.

use std::sync::{Arc, Barrier, Mutex};

use bytes::{Bytes, BytesMut};
use futures_lite::future::{poll_once, zip};
use runtime::block_on;
use runtime::net::{PortClaim, TcpListener, TcpStream};
use runtime::shards::{self, Context, Options};

#[test]
fn a_stream_reads_and_writes_at_once_with_full_buffers_in_both_directions() {
    const BYTES: usize = 16 << 20;
    async fn exchange(stream: &TcpStream, sent: u8) -> BytesMut {
        let mut received = BytesMut::with_capacity(BYTES);
        let read = async {
            while received.len() < BYTES {
                assert_ne!(stream.read(&mut received).await.unwrap(), 0);
            }
        };
        zip(stream.write_all(&mut vec![Bytes::from(vec![sent; BYTES])]), read).await.0.unwrap();
        received
    }
    block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0".parse().unwrap(), 1).unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (server, _) = listener.accept().await.unwrap();
        let (at_client, at_server) = zip(exchange(&client, 1), exchange(&server, 2)).await;
        assert!(at_client == vec![2; BYTES] && at_server == vec![1; BYTES]);
    });
}

#[test]
fn gathering_holds_back_no_byte_of_a_peer_that_sends_less_than_expected() {
    block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0".parse().unwrap(), 1).unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (server, _) = listener.accept().await.unwrap();
        let mut received = BytesMut::with_capacity(1 << 20);
        let send = async || client.write_all(&mut vec![Bytes::from_static(b"x")]).await.unwrap();
        for is_cancelled in [false, true, false] {
            // This read waits first, so a watermark that was left raised would block it.
            assert_eq!(zip(server.read(&mut received), send()).await.0.unwrap(), 1);
            match is_cancelled {
                true => _ = zip(poll_once(server.gather(1 << 20)), send()).await,
                false => _ = zip(server.gather(1 << 20), send()).await,
            }
            assert_eq!(server.read(&mut received).await.unwrap(), 1);
        }
    });
}

/// Shards stand in for nodes: the kernel treats threads and processes alike here.
#[test]
fn exactly_one_of_several_concurrent_claims_of_a_port_succeeds() {
    const ROUNDS: u16 = 30;
    const NODES: usize = 3;
    let [_, _, high, low] = std::process::id().to_be_bytes();
    let barrier = Arc::new(Barrier::new(NODES));
    let won = Arc::new(Mutex::new(Vec::new()));
    let report = Arc::clone(&won);
    shards::run(Options { count: NODES, ..Options::default() }, move |_: Context<()>| {
        let (barrier, report) = (Arc::clone(&barrier), Arc::clone(&report));
        async move {
            let mut listeners = Vec::new();
            for round in 0..ROUNDS {
                let address = ([127, high, low, 2], 19_200 + round).into();
                barrier.wait();
                if let Ok(_claim) = PortClaim::take(&[address]).await {
                    // Gives the others time to pass the check too, if nothing held them back.
                    std::thread::yield_now();
                    listeners.push(TcpListener::bind(address, 1).unwrap());
                    report.lock().unwrap().push(round);
                }
            }
            barrier.wait();
        }
    })
    .unwrap();
    assert_eq!(*won.lock().unwrap(), Vec::from_iter(0..ROUNDS));
}

#[cfg(not(feature = "glommio"))]
#[test]
fn a_write_to_a_full_socket_whose_peer_has_stopped_sending_does_not_spin() {
    const ROUND_TRIPS: usize = 2_000;
    block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0".parse().unwrap(), 1).unwrap();
        let pair = async || {
            let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            (client, listener.accept().await.unwrap().0)
        };
        let ((stalled, server), (left, right)) = (pair().await, pair().await);
        stalled.shutdown(runtime::net::Shutdown::Write).unwrap();
        let polls = std::rc::Rc::new(std::cell::Cell::new(0));
        let counted = polls.clone();
        let _writer = runtime::task::spawn(runtime::task::Class::Latency, async move {
            let mut bufs = vec![Bytes::from(vec![0; 32 << 20])];
            let mut write = std::pin::pin!(server.write_all(&mut bufs));
            std::future::poll_fn(|cx| {
                counted.update(|polls| polls + 1);
                write.as_mut().poll(cx)
            })
            .await
        });
        for _ in 0..ROUND_TRIPS {
            left.write_all(&mut vec![Bytes::from_static(b"x")]).await.unwrap();
            assert_eq!(right.read(&mut BytesMut::new()).await.unwrap(), 1);
        }
        assert!((1..ROUND_TRIPS / 2).contains(&polls.get()), "{} polls", polls.get());
    });
}
