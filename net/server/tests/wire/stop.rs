//! A shutdown finishes the received requests and accepts no more.

use std::time::Duration;

use runtime::{
    block_on,
    net::TcpStream,
    task::{Class, spawn},
};

use crate::harness::{Api, Client, Fixture, until};

const LONG: Duration = Duration::from_secs(3600);

#[test]
fn a_stop_responds_to_completely_received_requests_and_closes() {
    block_on(async {
        let Fixture { service, server, counters, address } = Fixture::open();
        let connect = async || Client::connect(address).await;
        let (mut busy, mut idle, mut half) = (connect().await, connect().await, connect().await);
        service.close_gate(1);
        busy.send(Api::Echo, 1, b"").await;
        busy.send(Api::Echo, 2, b"").await;
        half.send_raw(&[0, 0, 0, 100, 0]).await;
        until("all bytes have arrived", || counters.bytes_in.get() == 2 * 14 + 5).await;
        let stop = spawn(Class::Latency, server.stop(LONG));
        assert_eq!(idle.receive().await, None);
        assert_eq!(half.receive().await, None);
        service.open(1);
        busy.expect(&[1, 2]).await;
        assert_eq!(busy.receive().await, None);
        stop.await;
        assert_eq!(counters.connections.get(), 0);
        assert!(TcpStream::connect(address).await.is_err(), "the listener is closed");
    });
}

#[test]
fn a_stop_ends_long_polls() {
    block_on(async {
        let Fixture { service, server, address, .. } = Fixture::open();
        let mut client = Client::connect(address).await;
        client.send(Api::UntilGone, 1, b"").await;
        until("it waits", || service.started() == [1]).await;
        server.stop(LONG).await;
        client.expect(&[1]).await;
    });
}

#[test]
fn a_stop_drops_requests_that_outlast_the_grace_period() {
    block_on(async {
        let Fixture { service, server, address, .. } = Fixture::open();
        let mut client = Client::connect(address).await;
        service.close_gate(1);
        client.send(Api::Echo, 1, b"").await;
        until("it waits", || service.started() == [1]).await;
        server.stop(Duration::from_millis(10)).await;
        assert_eq!(client.receive().await, None);
        assert!(service.finished().is_empty());
    });
}
