//! The client on shared memory, and clients that misuse it.

use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::fd::AsFd;
use std::os::unix::net::{UnixListener, UnixStream};

use bytes::Bytes;
use millrace_client::{
    AsyncClient, Client, Error, Event, Options, ProducerRecord, Sasl, Start, Topic, Transport,
};
use protocol::messages::ApiVersionsRequest;
use protocol::{ApiKey, RequestHeader};
use shared_memory::{Channel, Interest, Negotiation, Offer, Traffic};

use super::steps::{TIMEOUT, assign_all, create, event, open, read, send, until, write};
use super::{records, transactions};
use crate::node::address::free_port;
use crate::node::segments::metric;
use crate::node::{Node, eventually};
use crate::unix_sockets::site::Site;

/// Several times the size of a ring.
const LARGE_BYTES: usize = 900_000;

struct Host {
    site: Site,
    http: String,
    lines: String,
}

impl Host {
    fn start(lines: &str) -> (Host, Node) {
        let http = format!("127.0.0.1:{}", free_port());
        let lines = format!("millrace.metrics.listen={http}\n{lines}");
        let host = Host { site: Site::new(), http, lines };
        let node = host.site.start(&host.lines);
        (host, node)
    }

    fn options(&self) -> Options {
        Options::new(&self.site.address)
    }

    /// The accepted and the declined offers.
    fn offers(&self) -> [f64; 2] {
        ["accepted", "declined"].map(|it| metric(&self.http, &format!("shared_memory_{it}_total")))
    }

    /// A connection as release 0.3 opens it, and its memory unless the node has declined.
    fn offer(&self) -> (UnixStream, Option<Channel>) {
        let socket = UnixStream::connect(&self.site.socket).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        let mut offer = Offer::send(socket.as_fd(), Traffic::Both).unwrap();
        let channel = eventually("a response", || match offer.receive(socket.as_fd()).unwrap() {
            Negotiation::Pending => None,
            Negotiation::Accepted(channel) => Some(Some(channel)),
            Negotiation::Declined => Some(None),
            Negotiation::Unusable(error) => panic!("{error}"),
        });
        (socket, channel)
    }

    fn await_no_connections(&self) {
        eventually("no connections", || (metric(&self.http, "connections") == 0.0).then_some(()));
    }
}

fn versions_request() -> Bytes {
    let api_key = ApiKey::ApiVersions as i16;
    let header = RequestHeader { api_key, api_version: 0, correlation_id: 1, client_id: None };
    protocol::encode_request(&header, &ApiVersionsRequest::default()).unwrap()
}

fn large_value(number: u8) -> Vec<u8> {
    (0..LARGE_BYTES).map(|at| (at % 251) as u8 ^ number).collect()
}

fn send_large(client: &mut Client, topic: Topic) {
    for number in 0..8 {
        client.producer().send(ProducerRecord::to(topic).value(&large_value(number))).unwrap();
    }
}

fn has_read_large(client: &mut Client, number: u8) -> Option<()> {
    let mut consumer = client.consumer();
    let record = consumer.next_record().unwrap()?;
    assert!(record.value == Some(&large_value(number)), "record {number} differs");
    Some(())
}

#[test]
fn records_and_transactions_pass_on_every_backend_whether_shards_sleep_or_spin() {
    for lines in ["", "millrace.io.backend=epoll", "millrace.shards.spin.us=200"] {
        let (host, _node) = Host::start(lines);
        records::many_records_reach_their_partitions_once(&host.options());
        transactions::only_committed_records_are_read(&host.options());
        let [accepted, declined] = host.offers();
        assert!(accepted > 0.0 && declined == 0.0, "{accepted} {declined} with `{lines}`");
        host.await_no_connections();
    }
}

#[test]
fn a_connection_takes_its_memory_along_to_another_shard() {
    let (host, _node) = Host::start("");
    let ((mut client, topic), mut number) = (create(&host.options(), "t", 2, 1), 0u64);
    for partition in [0, 1] {
        eventually("the connection is on the partition's shard", || {
            let before = metric(&host.http, "cross_shard_requests_total");
            for _ in 0..20 {
                let value = number.to_be_bytes();
                let record = ProducerRecord::to(topic).partition(partition).value(&value);
                client.producer().send(record).unwrap();
                client.flush(TIMEOUT).unwrap();
                number += 1;
            }
            (metric(&host.http, "cross_shard_requests_total") == before).then_some(())
        });
    }
    assert!(metric(&host.http, "connection_moves_total") > 0.0);
    assert_eq!(client.next_event(), None);
    assign_all(&mut client, topic, Start::Earliest);
    assert!(read(&mut client, number as usize).into_iter().eq(0..number));
}

#[test]
fn large_records_pass_in_pieces_from_memory_and_from_files() {
    let (host, node) = Host::start("");
    let (mut client, topic) = create(&host.options(), "t", 1, 1);
    send_large(&mut client, topic);
    client.flush(TIMEOUT).unwrap();
    let mut read_all = || {
        assign_all(&mut client, topic, Start::Earliest);
        (0..8).for_each(|number| until(&mut client, |client| has_read_large(client, number)));
    };
    read_all();
    assert!(node.stop().success());
    let _node = host.site.start(&host.lines);
    read_all();
}

#[test]
fn a_tokio_task_that_sleeps_is_woken_for_bytes_and_for_room() {
    let (host, _node) = Host::start("");
    create(&host.options(), "t", 1, 1);
    let mut options = host.options();
    // No timer of the client makes up for a lost wake-up.
    (options.suspect_after, options.request_timeout) = (9 * TIMEOUT, 9 * TIMEOUT);
    (options.fetch_wait, options.delivery_timeout) = (9 * TIMEOUT, 9 * TIMEOUT);
    let task = async move {
        let mut client = AsyncClient::new(options).unwrap();
        let topic = client.open_topic("t", 9 * TIMEOUT).await.unwrap();
        assign_all(&mut client, topic, Start::Earliest);
        send_large(&mut client, topic);
        for number in 0..8 {
            while has_read_large(&mut client, number).is_none() {
                client.wait().await.unwrap();
            }
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async { tokio::time::timeout(TIMEOUT, task).await }).unwrap();
}

#[test]
fn records_in_flight_when_the_node_is_killed_are_written_once() {
    let (host, node) = Host::start("");
    let (mut client, topic) = create(&host.options(), "t", 2, 1);
    write(&mut client, topic, 0..100);
    send(&mut client, topic, 100..20_000);
    client.poll().unwrap();
    node.kill();
    let _node = host.site.start(&host.lines);
    client.flush(TIMEOUT).unwrap();
    assign_all(&mut client, topic, Start::Earliest);
    assert!(read(&mut client, 20_000).into_iter().eq(0..20_000));
}

#[test]
fn only_a_connection_that_has_logged_in_gets_memory() {
    let (host, node) = Host::start(
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,LOCAL:SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms=PLAIN\nsasl.jaas.config=org.apache.kafka.common.security.plain.\
         PlainLoginModule required user_ada=\"right\";",
    );
    assert!(host.offer().1.is_none());
    let mut options = host.options();
    options.sasl = Some(Sasl::plain("ada", "right"));
    let (mut client, topic) = create(&options, "t", 1, 1);
    write(&mut client, topic, 0..1);
    assert_only_memory(&client);
    let mut mixed = options.clone();
    for bootstrap in [[&node.address, &host.site.address], [&host.site.address, &node.address]] {
        mixed.bootstrap = bootstrap.map(String::as_str).join(",");
        // The port has no SASL, which says nothing about the socket.
        open(&mixed, "t");
    }
    options.sasl = Some(Sasl::plain("ada", "wrong"));
    let error = Client::new(options).unwrap().open_topic("t", TIMEOUT).unwrap_err();
    assert!(matches!(error, Error::Authentication { .. }), "{error}");
    assert_eq!(host.offers()[1], 1.0);
}

fn assert_only_memory(client: &Client) {
    let transports = Vec::from_iter(client.transports().map(|(_, transport)| transport));
    assert!(transports.len() > 1, "{transports:?}");
    assert!(transports.iter().all(|it| *it == Transport::SharedMemory), "{transports:?}");
}

#[test]
fn a_node_in_a_container_of_2_gib_serves_64_clients_that_read_and_write_in_transactions() {
    let (host, _node) = Host::start(
        "millrace.memory.bytes=1503238520\ntransaction.state.log.num.partitions=1\n\
         max.connection.creation.rate=10000",
    );
    let (mut writer, input) = create(&host.options(), "input", 1, 1);
    write(&mut writer, input, 0..1);
    drop((writer, create(&host.options(), "output", 1, 1)));
    let copier = |number: usize| {
        let mut options = host.options();
        options.group_id = Some(format!("copier-{number}"));
        options.transactional_id = options.group_id.clone();
        // These clients are not polled while the later ones start.
        options.fetch_wait = TIMEOUT;
        let (mut client, output) = open(&options, "output");
        let input = client.open_topic("input", TIMEOUT).unwrap();
        for _ in 0..2 {
            assign_all(&mut client, input, Start::Offset(0));
            until(&mut client, |client| {
                let (mut producer, mut consumer) = client.split();
                let record = ProducerRecord::to(output).value(&[7; 20_000]);
                let count = producer.transact(&mut consumer, 1, |_, it| it.send(record).map(drop));
                (count.unwrap() == 1).then_some(())
            });
            assert_eq!(event(&mut client), Event::TransactionCommitted);
        }
        client.consumer().commit().unwrap();
        client.flush(TIMEOUT).unwrap();
        client
    };
    Vec::from_iter((0..64).map(copier)).iter().for_each(assert_only_memory);
    assert_eq!(host.offers()[1], 0.0);
}

#[test]
fn above_the_limit_clients_stay_on_the_socket_until_there_is_room_again() {
    let (host, _node) = Host::start("millrace.memory.bytes=268435456");
    let held: Vec<_> = (0..9).map(|_| host.offer()).filter(|it| it.1.is_some()).collect();
    assert_eq!((held.len(), host.offers()), (5, [5.0, 4.0]));
    let mut others = vec![create(&host.options(), "t", 1, 1).0];
    eventually("a client reports the socket", || {
        others.push(open(&host.options(), "t").0);
        let mut transports = others.iter().flat_map(Client::transports);
        transports.any(|it| it.1 == Transport::UnixSocket).then_some(())
    });
    assert!(host.offers()[1] > 4.0);
    records::many_records_reach_their_partitions_once(&host.options());
    drop((held, others));
    host.await_no_connections();
    eventually("an offer is accepted", || host.offer().1);
}

#[test]
fn a_client_that_writes_garbage_or_dies_with_a_full_ring_loses_only_its_connection() {
    let (host, _node) = Host::start("");
    let (mut socket, channel) = host.offer();
    channel.as_ref().unwrap().write(socket.as_fd(), &[[0xff; 64]]).unwrap();
    let end = socket.read(&mut [0]).map_err(|error| error.kind());
    assert!(matches!(end, Ok(0) | Err(std::io::ErrorKind::ConnectionReset)), "{end:?}");
    drop(socket);

    let (socket, channel) = host.offer();
    let (channel, requests) = (channel.unwrap(), versions_request().repeat(5_000));
    assert_eq!(channel.write(socket.as_fd(), &[&requests]).unwrap(), requests.len());
    eventually("responses wait for room", || {
        let waits = metric(&host.http, "unsent_bytes") > 500_000.0;
        (waits && channel.is_ready(Interest::Bytes)).then_some(())
    });
    drop(socket);
    host.await_no_connections();
    assert_eq!(metric(&host.http, "unsent_bytes"), 0.0);
    let (mut client, topic) = create(&host.options(), "t", 1, 1);
    write(&mut client, topic, 0..1);
}

#[test]
fn a_response_can_be_read_after_the_node_has_closed_the_connection() {
    let (host, _node) = Host::start("");
    let (socket, channel) = host.offer();
    let (channel, mut response) = (channel.unwrap(), Vec::with_capacity(64 << 10));
    channel.write(socket.as_fd(), &[versions_request()]).unwrap();
    socket.shutdown(Shutdown::Write).unwrap();
    host.await_no_connections();
    channel.read(socket.as_fd(), &mut response).unwrap();
    assert_eq!(response[..4], (response.len() as u32 - 4).to_be_bytes());
}

#[test]
fn the_offer_of_a_client_that_has_gone_does_not_count_as_declined() {
    let (host, _node) = Host::start("");
    let mut socket = UnixStream::connect(&host.site.socket).unwrap();
    socket.shutdown(Shutdown::Read).unwrap();
    Offer::send(socket.as_fd(), Traffic::Both).unwrap();

    eventually("the node closes the connection", || socket.write(&[]).err());
    assert_eq!(host.offers(), [0.0, 0.0]);
}

#[test]
fn a_client_behind_a_proxy_that_drops_descriptors_falls_back_to_the_socket() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("proxy");
    let (host, _node) = Host::start(&format!("advertised.listeners=LOCAL://{}", path.display()));
    let (proxy, socket) = (UnixListener::bind(&path).unwrap(), host.site.socket.clone());
    std::thread::spawn(move || {
        for near in proxy.incoming().flatten() {
            let Ok(far) = UnixStream::connect(&socket) else { return };
            for (from, to) in [(&near, &far), (&far, &near)] {
                let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
                std::thread::spawn(move || {
                    let _ = std::io::copy(&mut from, &mut to);
                    to.shutdown(Shutdown::Both)
                });
            }
        }
    });
    create(&host.options(), "t", 1, 1);
    let (mut client, topic) = open(&Options::new(format!("unix:{}", path.display())), "t");
    write(&mut client, topic, 0..100);
}
