//! Input that closes its own connection and no other.

use runtime::block_on;
use server::{CloseReason, FrameError, Options};

use crate::harness::{Api, Fixture, request, until};

async fn is_closed_with(fixture: &Fixture, bytes: &[u8], error: FrameError) {
    let mut client = fixture.client().await;
    client.send(Api::Echo, 1, b"").await;
    client.expect(&[1]).await;
    let before = fixture.counters.closed(&error.into());
    client.send_raw(bytes).await;
    assert_eq!(client.receive().await, None);
    until("it is counted", || fixture.counters.closed(&error.into()) == before + 1).await;
}

#[test]
fn a_negative_frame_length_closes_the_connection() {
    block_on(async {
        let fixture = Fixture::open();
        is_closed_with(&fixture, &(-1i32).to_be_bytes(), FrameError::Negative { length: -1 }).await;
    });
}

#[test]
fn a_frame_above_socket_request_max_bytes_closes_the_connection_and_one_of_it_passes() {
    block_on(async {
        let fixture = Fixture::with(Options { frame_bytes_max: 1000, ..Options::default() });
        let mut client = fixture.client().await;
        client.send(Api::Echo, 1, &[0; 990]).await;
        client.expect(&[1]).await;
        let error = FrameError::TooLarge { length: 1001, frame_bytes_max: 1000 };
        is_closed_with(&fixture, &request(Api::Echo, 2, &[0; 991]), error).await;
        assert_eq!(fixture.service.started(), [1, 1]);
    });
}

#[test]
fn an_http_request_closes_the_connection() {
    block_on(async {
        let fixture = Fixture::open();
        is_closed_with(&fixture, b"GET /metrics HTTP/1.1\r\n\r\n", FrameError::Http).await;
    });
}

#[test]
fn a_tls_handshake_closes_the_connection() {
    block_on(async {
        let fixture = Fixture::open();
        is_closed_with(&fixture, &[0x16, 0x03, 0x01, 0x00, 0xf4, 0x01, 0, 0], FrameError::Tls)
            .await;
    });
}

#[test]
fn an_invalid_header_closes_the_connection_after_earlier_responses() {
    block_on(async {
        let fixture = Fixture::open();
        let mut client = fixture.client().await;
        fixture.service.close_gate(1);
        client.send(Api::Overlap, 1, b"").await;
        client.send_raw(&[0, 0, 0, 3, 0, 1, 0]).await;
        until("the first is started", || fixture.service.started() == [1]).await;
        fixture.service.open(1);
        client.expect(&[1]).await;
        assert_eq!(client.receive().await, None);
    });
}

#[test]
fn a_close_reply_takes_effect_after_earlier_responses() {
    block_on(async {
        let fixture = Fixture::open();
        let mut client = fixture.client().await;
        fixture.service.close_gate(1);
        client.send(Api::Overlap, 1, b"").await;
        client.send(Api::Close, 2, b"").await;
        client.send(Api::Echo, 3, b"").await;
        until("the first is started", || fixture.service.started() == [1]).await;
        fixture.service.open(1);
        client.expect(&[1]).await;
        assert_eq!(client.receive().await, None);
        assert_eq!(fixture.service.started(), [1, 2]);
        let reason = CloseReason::Service("any".into());
        until("it is counted", || fixture.counters.closed(&reason) == 1).await;
    });
}

#[test]
fn a_disconnect_ends_a_long_poll_and_other_requests_run_to_completion() {
    block_on(async {
        let fixture = Fixture::open();
        let (waiter, writer) = (fixture.client().await, fixture.client().await);
        fixture.service.close_gate(2);
        waiter.send(Api::UntilGone, 1, b"").await;
        writer.send(Api::Overlap, 2, b"").await;
        until("both are started", || fixture.service.started().len() == 2).await;
        drop((waiter, writer));
        until("the long poll ends", || fixture.service.finished() == [1]).await;
        fixture.service.open(2);
        until("the request ends", || fixture.service.finished() == [1, 2]).await;
        until("both are gone", || fixture.counters.connections.get() == 0).await;
        assert_eq!(fixture.counters.calls_in_flight.get(), 0);
        assert_eq!(fixture.counters.unsent_bytes.get(), 0);
        assert_eq!(fixture.counters.request_bytes.get(), 0);
    });
}
