//! Limits on connections and memory, each tested with a client that reaches it.

use std::time::Duration;

use runtime::block_on;
use runtime::task::{self, Class};
use server::{ConnectionLimits, Options};

use crate::harness::{Api, Client, Fixture, request, until};

#[test]
fn max_connections_per_ip_is_enforced_and_a_close_frees_capacity() {
    block_on(async {
        let limits = ConnectionLimits::new(100, 2, []);
        let fixture = Fixture::open_with(Options::default(), limits);
        let mut clients = vec![fixture.client().await, fixture.client().await];
        for client in &mut clients {
            client.send(Api::Echo, 1, b"").await;
            client.expect(&[1]).await;
        }
        assert_eq!(fixture.client().await.receive().await, None, "the third is closed");
        assert_eq!(fixture.counters.refused_by_address_limit.get(), 1);
        clients.pop();
        until("the connection is released", || fixture.counters.connections.get() == 1).await;
        let mut client = fixture.client().await;
        client.send(Api::Echo, 2, b"").await;
        client.expect(&[2]).await;
    });
}

#[test]
fn max_connections_is_enforced() {
    block_on(async {
        let limits = ConnectionLimits::new(1, 10, []);
        let fixture = Fixture::open_with(Options::default(), limits);
        let mut client = fixture.client().await;
        client.send(Api::Echo, 1, b"").await;
        client.expect(&[1]).await;
        assert_eq!(fixture.client().await.receive().await, None);
        assert_eq!(fixture.counters.refused_by_node_limit.get(), 1);
        client.send(Api::Echo, 2, b"").await;
        client.expect(&[2]).await;
    });
}

#[test]
fn connections_above_the_rate_wait_and_are_served() {
    block_on(async {
        let fixture = Fixture::with(Options { accepts_per_second: 5, ..Options::default() });
        for id in 0..8 {
            let mut client = fixture.client().await;
            client.send(Api::Echo, id, b"").await;
            client.expect(&[id]).await;
        }
        assert!(fixture.counters.accepts_delayed.get() > 0);
        assert_eq!(fixture.counters.accepted.get(), 8);
    });
}

#[test]
fn a_client_that_reads_no_responses_is_not_served_until_it_does() {
    const RESPONSE_BYTES: u64 = 1 << 20;
    block_on(async {
        let options = Options { unsent_bytes_max: 4 << 20, ..Options::default() };
        let bound = options.unsent_bytes_max as u64 + RESPONSE_BYTES + 8;
        let fixture = Fixture::with(options);
        let mut client = fixture.client().await;
        let ids: Vec<i32> = (0..64).collect();
        for id in &ids {
            client.send(Api::Large, *id, &(RESPONSE_BYTES as u32).to_be_bytes()).await;
        }
        until("it is full", || fixture.counters.unsent_bytes.get() >= 4 << 20).await;
        assert!(fixture.service.started().len() < 64);
        assert!(fixture.counters.unsent_bytes.get() <= bound);
        client.expect(&ids).await;
        until("all is sent", || fixture.counters.unsent_bytes.get() == 0).await;
    });
}

#[test]
fn unread_responses_release_the_cache_that_they_are_slices_of() {
    block_on(async {
        let soon = Duration::from_millis(40);
        let fixture = Fixture::with(Options { partial_frame_timeout: soon, ..Options::default() });
        let mut client = fixture.client().await;
        client.send(Api::Large, 1, &(64u32 << 20).to_be_bytes()).await;
        until("the cache alone holds it", || fixture.service.cache.borrow().is_unique()).await;
        assert!(fixture.counters.unsent_bytes.get() > 0);
        let (_, body) = client.receive().await.expect("a response");
        assert!(body == *fixture.service.cache.borrow(), "it arrives whole");
    });
}

#[test]
fn slow_readers_of_a_shard_share_a_bound_and_others_are_served() {
    block_on(async {
        let options = Options { unsent_bytes_shard_max: 4 << 20, ..Options::default() };
        let fixture = Fixture::with(options);
        let slow = [fixture.client().await, fixture.client().await];
        for client in &slow {
            client.send(Api::Large, 1, &(16u32 << 20).to_be_bytes()).await;
            client.send(Api::Large, 2, &(16u32 << 20).to_be_bytes()).await;
        }
        until("both wait", || fixture.service.started() == [1, 1]).await;
        let mut healthy = fixture.client().await;
        for id in 10..20 {
            healthy.send(Api::Echo, id, b"").await;
            healthy.expect(&[id]).await;
        }
        assert!(!fixture.service.started().contains(&2));
        for mut client in slow {
            client.expect(&[1, 2]).await;
        }
    });
}

#[test]
fn requests_above_the_byte_budget_wait_and_all_complete() {
    block_on(async {
        let options = Options { request_bytes_max: 16 << 10, ..Options::default() };
        let fixture = Fixture::with(options);
        let body = vec![1; 40 << 10];
        let halves: Vec<(Client, Vec<u8>)> = {
            let mut halves = Vec::new();
            for id in 0..4 {
                let client = fixture.client().await;
                let bytes = request(Api::Overlap, id, &body);
                client.send_raw(&bytes[..20 << 10]).await;
                halves.push((client, bytes[20 << 10..].to_vec()));
            }
            halves
        };
        until("the budget is used up", || fixture.counters.request_bytes.get() >= 16 << 10).await;
        for (client, rest) in &halves {
            client.send_raw(rest).await;
        }
        for (id, (mut client, _)) in halves.into_iter().enumerate() {
            client.expect(&[id as i32]).await;
        }
        until("nothing is held", || fixture.counters.request_bytes.get() == 0).await;
    });
}

#[test]
fn waiting_requests_that_hold_the_whole_budget_do_not_block_small_ones() {
    block_on(async {
        let fixture = Fixture::with(Options { request_bytes_max: 16 << 10, ..Options::default() });
        let mut holder = fixture.client().await;
        fixture.service.close_gate(1);
        holder.send(Api::Echo, 1, &[1; 40 << 10]).await;
        until("the request runs", || fixture.service.started() == [1]).await;
        assert!(fixture.counters.request_bytes.get() > 40 << 10);
        let mut others = [fixture.client().await, fixture.client().await];
        for id in 2..10 {
            for client in &mut others {
                client.send(Api::Echo, id, b"").await;
                until("it is served", || fixture.service.finished().contains(&id)).await;
                client.expect(&[id]).await;
            }
        }
        fixture.service.open(1);
        holder.expect(&[1]).await;
        until("nothing is held", || fixture.counters.request_bytes.get() == 0).await;
    });
}

#[test]
fn a_request_that_waits_without_its_body_releases_its_memory_and_notices_a_disconnect() {
    block_on(async {
        let fixture = Fixture::with(Options { request_bytes_max: 16 << 10, ..Options::default() });
        let client = fixture.client().await;
        client.send(Api::UntilGone, 1, &[1; 40 << 10]).await;
        until("the request runs", || fixture.service.started() == [1]).await;
        until("it holds nothing", || fixture.counters.request_bytes.get() == 0).await;
        drop(client);
        until("it ends", || fixture.service.finished() == [1]).await;
    });
}

#[test]
fn a_large_request_after_a_waiting_barrier_is_not_read_until_it_can_start() {
    block_on(async {
        let fixture = Fixture::open();
        let client = fixture.client().await;
        fixture.service.close_gate(1);
        client.send(Api::Echo, 1, b"").await;
        until("the request runs", || fixture.service.started() == [1]).await;
        let sent = task::spawn(Class::Latency, async move {
            client.send(Api::Echo, 2, &vec![1; 32 << 20]).await;
            client
        });
        let mut other = fixture.client().await;
        for id in 10..500 {
            other.send(Api::Echo, id, b"").await;
            other.expect(&[id]).await;
            assert!(fixture.counters.request_bytes.get() < 1 << 20);
        }
        fixture.service.open(1);
        sent.await.expect(&[1, 2]).await;
    });
}

#[test]
fn a_closed_connection_holds_only_the_memory_of_its_running_requests() {
    block_on(async {
        let soon = Duration::from_millis(40);
        let fixture = Fixture::with(Options { partial_frame_timeout: soon, ..Options::default() });
        let mut client = fixture.client().await;
        fixture.service.close_gate(1);
        let running = request(Api::Overlap, 1, b"body");
        let begun = &request(Api::Overlap, 2, &[1; 100 << 10])[..50 << 10];
        client.send_raw(&[&running[..], begun].concat()).await;
        until("the request runs", || fixture.service.started() == [1]).await;
        assert_eq!(client.receive().await, None, "the partial frame never ends");
        assert_eq!(fixture.counters.request_bytes.get(), running.len() as u64);
        fixture.service.open(1);
        until("nothing is held", || fixture.counters.request_bytes.get() == 0).await;
    });
}

#[test]
fn stuck_frames_that_fill_the_budget_block_large_requests_briefly_and_small_ones_never() {
    block_on(async {
        let options = Options {
            request_bytes_max: 32 << 10,
            partial_frame_timeout: Duration::from_millis(200),
            ..Options::default()
        };
        let fixture = Fixture::with(options);
        let bytes = request(Api::Overlap, 1, &vec![1; 100 << 10]);
        let mut stuck = [fixture.client().await, fixture.client().await];
        for client in &stuck {
            client.send_raw(&bytes[..20 << 10]).await;
        }
        until("both are stuck", || fixture.counters.bytes_in.get() == 40 << 10).await;
        let mut large = fixture.client().await;
        large.send_raw(&bytes).await;
        let mut small = fixture.client().await;
        small.send(Api::Echo, 2, b"").await;
        small.expect(&[2]).await;
        large.expect(&[1]).await;
        for client in &mut stuck {
            assert_eq!(client.receive().await, None);
        }
    });
}

#[test]
fn a_frame_that_was_admitted_before_a_mute_does_not_hold_its_memory_through_it() {
    block_on(async {
        let fixture = Fixture::open();
        let mut client = fixture.client().await;
        fixture.service.close_gate(1);
        client.send(Api::OverlapAndMute, 1, &u32::MAX.to_be_bytes()).await;
        let large = request(Api::Overlap, 2, &[1; 40 << 10]);
        client.send_raw(&large[..20 << 10]).await;
        until("it is admitted", || fixture.counters.request_bytes.get() > 40 << 10).await;
        fixture.service.open(1);
        client.expect(&[1]).await;
        let next = request(Api::Overlap, 3, b"");
        client.send_raw(&[&large[20 << 10..], &next].concat()).await;
        let held = || fixture.counters.request_bytes.get();
        until("only the next request waits", || held() == next.len() as u64).await;
        client.expect(&[2]).await;
        assert_eq!(fixture.service.started(), [1, 2]);
    });
}
