//! Connections that move between two servers, as between two shards.

use std::time::Duration;

use runtime::{block_on, time::Instant};
use server::{ConnectionLimits, Options};

use crate::harness::{Api, Fixture, request, until};

/// The first server moves a connection after the request with correlation id 1.
fn pair() -> (Fixture, Fixture) {
    let (from, to) = (Fixture::open(), Fixture::open());
    from.service.moves_at.borrow_mut().insert(1);
    (from, to)
}

#[test]
fn pipelined_requests_and_a_partial_frame_continue_in_order_after_a_move() {
    block_on(async {
        let (from, to) = pair();
        from.service.close_gate(0);
        let mut client = from.client().await;
        let frames: Vec<u8> = (0..5).flat_map(|id| request(Api::Overlap, id, &[7; 100])).collect();
        let (sent, rest) = frames.split_at(frames.len() - 50);
        client.send_raw(sent).await;
        until("the second request has finished", || from.service.finished() == [1]).await;
        assert_eq!(from.counters.moved.get(), 0, "the first request is running");
        from.service.open(0);
        from.pass_to(&to).await;
        client.expect(&[0, 1, 2, 3]).await;
        client.send_raw(rest).await;
        assert_eq!(client.receive().await, Some((4, vec![7; 100].into())));
        assert_eq!((from.service.started(), to.service.started()), (vec![0, 1], vec![2, 3, 4]));
        let gauges =
            |it: &Fixture| (it.counters.connections.get(), it.counters.request_bytes.get());
        assert_eq!((gauges(&from), gauges(&to)), ((0, 0), (1, 0)));
        assert_eq!((from.counters.moved.get(), to.counters.accepted.get()), (1, 0));
    });
}

#[test]
fn a_muted_connection_stays_muted_after_a_move() {
    block_on(async {
        let (from, to) = pair();
        let (mut client, began) = (from.client().await, Instant::now());
        client.send(Api::Mute, 1, &100u32.to_be_bytes()).await;
        client.send(Api::Echo, 2, b"").await;
        from.pass_to(&to).await;
        client.expect(&[1, 2]).await;
        assert!(began.elapsed() >= Duration::from_millis(100));
    });
}

#[test]
fn a_connection_counts_against_the_limits_until_it_closes_on_its_new_shard() {
    block_on(async {
        let limits = ConnectionLimits::new(1, 1, []);
        let [from, to] = [(); 2].map(|()| Fixture::open_with(Options::default(), limits.clone()));
        from.service.moves_at.borrow_mut().insert(1);
        let mut client = from.client().await;
        client.send(Api::Echo, 1, b"").await;
        from.pass_to(&to).await;
        client.expect(&[1]).await;
        assert_eq!(from.client().await.receive().await, None);
        drop(client);
        until("the connection has ended", || limits.open() == 0).await;
    });
}

#[test]
fn a_long_poll_that_delays_a_move_still_notices_a_disconnect() {
    block_on(async {
        let (from, _) = pair();
        let client = from.client().await;
        client.send(Api::UntilGone, 1, b"").await;
        until("the request runs", || from.service.started() == [1]).await;
        drop(client);
        until("the connection has ended", || from.counters.connections.get() == 0).await;
        assert_eq!(from.counters.moved.get(), 0);
    });
}

#[test]
fn a_client_that_writes_before_it_reads_is_served_where_it_is() {
    block_on(async {
        let from = Fixture::with(Options { unsent_bytes_max: 64 << 20, ..Options::default() });
        from.service.moves_at.borrow_mut().insert(1);
        let mut client = from.client().await;
        client.send(Api::Large, 1, &(32u32 << 20).to_be_bytes()).await;
        client.send(Api::Echo, 2, b"").await;
        until("the move is given up", || from.service.started() == [1, 2]).await;
        client.expect(&[1, 2]).await;
        assert_eq!(from.counters.moved.get(), 0);
    });
}
