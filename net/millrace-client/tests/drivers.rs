//! The drivers, on real sockets to one mock broker.

#![allow(clippy::disallowed_methods, reason = "the drivers run outside the runtime")]

use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::fd::AsFd;
use std::os::unix::net::UnixListener;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use millrace_client::{
    AsyncClient, Client, Error, Options, ProducerRecord, Start, Topic, Transport,
};
use protocol::{ApiKey, ErrorCode};

use crate::mock::Brokers;

const TIMEOUT: Duration = Duration::from_secs(60);
/// Larger than a socket's buffers, so that writes and reads are partial.
const LARGE_BYTES: usize = 12 << 20;

/// Serves each connection on a thread, as broker 0 at this address.
fn serve<S: Read + Write + Send + 'static>(
    address: (&str, u16),
    mut accept: impl FnMut() -> S + Send + 'static,
) -> Arc<Mutex<Brokers>> {
    let mut brokers = Brokers::new();
    brokers.logs[1].leader = 0;
    brokers.addresses = vec![(address.0.to_owned(), address.1.into())];
    let brokers = Arc::new(Mutex::new(brokers));
    let shared = brokers.clone();
    std::thread::spawn(move || {
        loop {
            let (mut socket, brokers) = (accept(), brokers.clone());
            std::thread::spawn(move || -> std::io::Result<()> {
                loop {
                    let mut length = [0; 4];
                    socket.read_exact(&mut length)?;
                    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
                    socket.read_exact(&mut frame)?;
                    let response = brokers.lock().unwrap().respond_at_once(frame.into());
                    socket.write_all(&response)?;
                }
            });
        }
    });
    shared
}

fn tcp_broker(host: &str) -> Options {
    scripted_broker(host).0
}

fn scripted_broker(host: &str) -> (Options, Arc<Mutex<Brokers>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let brokers = serve((host, port), move || listener.accept().unwrap().0);
    (large(Options::new(format!("{host}:{port}"))), brokers)
}

fn large(mut options: Options) -> Options {
    options.record_bytes_max = LARGE_BYTES;
    (options.request_timeout, options.delivery_timeout) = (TIMEOUT, TIMEOUT);
    options
}

fn send_large(client: &mut Client, topic: Topic) -> Vec<u8> {
    let value = b"0123456789ab".repeat(LARGE_BYTES / 12);
    client.producer().send(ProducerRecord::to(topic).partition(0).value(&value)).unwrap();
    value
}

fn has_read(client: &mut Client, value: &[u8]) -> bool {
    let mut consumer = client.consumer();
    consumer.next_record().unwrap().inspect(|it| assert!(it.value == Some(value))).is_some()
}

fn assert_round_trip(options: Options, transport: Transport) {
    let poll_bytes_max = options.poll_bytes_max;
    let mut client = Client::new(options).unwrap();
    let topic = client.open_topic("t", TIMEOUT).unwrap();
    let value = send_large(&mut client, topic);
    let (began, mut polls) = (Instant::now(), 0);
    while !client.producer().is_idle() {
        assert!(began.elapsed() < TIMEOUT);
        let before = client.statistics().bytes_sent;
        client.wait(TIMEOUT).unwrap();
        let bytes = (client.statistics().bytes_sent - before) as usize;
        assert!(bytes < 2 * poll_bytes_max, "one poll has written {bytes} bytes");
    }
    client.consumer().assign(topic.partition(0), Start::Earliest).unwrap();
    while !has_read(&mut client, &value) {
        assert!(began.elapsed() < TIMEOUT);
        client.wait(TIMEOUT).unwrap();
        polls += 1;
    }
    assert!(polls >= LARGE_BYTES / poll_bytes_max, "only {polls} polls have read it all");
    assert_eq!(client.transports().last().unwrap().1, transport);
    let statistics = client.statistics();
    assert!(statistics.bytes_sent.min(statistics.bytes_received) > LARGE_BYTES as u64);
    assert_eq!(statistics.records_read, 1);
}

#[test]
fn a_large_record_makes_the_round_trip_by_address_by_name_and_by_socket() {
    assert_round_trip(tcp_broker("127.0.0.1"), Transport::Tcp);
    assert_round_trip(tcp_broker("localhost"), Transport::Tcp);
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("broker.sock").display().to_string();
    let listener = UnixListener::bind(&path).unwrap();
    serve((&path, 0), move || listener.accept().unwrap().0);
    assert_round_trip(large(Options::new(format!("unix:{path}"))), Transport::UnixSocket);
}

#[test]
fn a_tokio_task_makes_the_round_trip() {
    let options = tcp_broker("localhost");
    let task = async move {
        let mut client = AsyncClient::new(options).unwrap();
        let topic = client.open_topic("t", TIMEOUT).await.unwrap();
        client.producer().warm_up(topic).unwrap();
        client.wait_until_ready(TIMEOUT).await.unwrap();
        assert!(client.producer().is_ready());
        let value = send_large(&mut client, topic);
        client.flush().await.unwrap();
        client.consumer().assign(topic.partition(0), Start::Earliest).unwrap();
        while !has_read(&mut client, &value) {
            client.wait().await.unwrap();
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let spawned = runtime.spawn(task);
    runtime.block_on(async { tokio::time::timeout(TIMEOUT, spawned).await }).unwrap().unwrap();
}

#[test]
fn opening_a_topic_reports_why_no_broker_was_reached() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options::new(dir.path().join("absent.sock").display().to_string());
    let error = Client::new(options).unwrap().open_topic("t", Duration::from_millis(50));
    assert!(
        matches!(error, Err(Error::Io { kind: std::io::ErrorKind::NotFound, .. })),
        "{error:?}"
    );
}

/// Fails the test if a wait that should end at once, and so has no timeout, does not end.
fn within_timeout(test: impl FnOnce() + Send + 'static) {
    let (sender, receiver) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        test();
        sender.send(())
    });
    receiver.recv_timeout(TIMEOUT).unwrap();
}

#[test]
fn an_unusable_broker_ends_the_opening_of_a_topic_once_no_other_address_is_left() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let unusable = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        let mut open = Vec::new();
        for mut socket in listener.incoming().flatten() {
            let _ = socket.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n");
            open.push(socket);
        }
    });
    within_timeout(move || {
        let open = |bootstrap: String| {
            Client::new(Options::new(bootstrap)).unwrap().open_topic("t", Duration::MAX)
        };
        let dir = tempfile::tempdir().unwrap();
        let absent = dir.path().join("absent.sock");
        for bootstrap in [unusable.to_string(), format!("{unusable},{}", absent.display())] {
            let result = open(bootstrap);
            assert!(matches!(result, Err(Error::Protocol { .. })), "{result:?}");
        }
        open(format!("{unusable},{}", tcp_broker("127.0.0.1").bootstrap)).unwrap();
    });
}

#[test]
fn a_denial_ends_a_wait_at_once_and_the_next_wait_asks_again() {
    within_timeout(|| {
        let (mut options, brokers) = scripted_broker("127.0.0.1");
        options.group_id = Some("g".into());
        let mut client = Client::new(options).unwrap();
        let name = |error: Error| error.code().unwrap().name();
        brokers.lock().unwrap().topic_error = Some(ErrorCode::TopicAuthorizationFailed);
        let error = client.open_topic("t", Duration::MAX).unwrap_err();
        assert_eq!(name(error), Some("TOPIC_AUTHORIZATION_FAILED"));
        brokers.lock().unwrap().topic_error = None;
        let topic = client.open_topic("t", Duration::MAX).unwrap();

        let assert_denied_once = |client: &mut Client, api, code: ErrorCode| {
            brokers.lock().unwrap().rejection = Some((api, code));
            assert_eq!(
                name(client.wait_until_ready(Duration::MAX).unwrap_err()),
                Some(code.name())
            );
            client.wait_until_ready(Duration::MAX).unwrap();
        };
        client.producer().warm_up(topic).unwrap();
        assert_denied_once(
            &mut client,
            ApiKey::InitProducerId,
            ErrorCode::ClusterAuthorizationFailed,
        );
        client.consumer().subscribe(&[topic]).unwrap();
        assert_denied_once(
            &mut client,
            ApiKey::FindCoordinator,
            ErrorCode::GroupAuthorizationFailed,
        );
    });
}

#[test]
fn a_wait_for_an_unreachable_coordinator_names_the_failure_of_its_connection() {
    let closing = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = closing.local_addr().unwrap().port();
    std::thread::spawn(move || closing.incoming().for_each(drop));
    let (mut options, brokers) = scripted_broker("127.0.0.1");
    options.group_id = Some("g".into());
    let mut client = Client::new(options).unwrap();
    let topic = client.open_topic("t", TIMEOUT).unwrap();
    {
        let mut brokers = brokers.lock().unwrap();
        brokers.addresses.push(("127.0.0.1".to_owned(), port.into()));
        brokers.coordinators.broker = 1;
    }
    client.consumer().subscribe(&[topic]).unwrap();
    let began = Instant::now();
    while !matches!(client.wait_until_ready(Duration::from_secs(2)), Err(Error::Io { .. })) {
        assert!(began.elapsed() < TIMEOUT, "no wait has named the failure");
    }
}

#[test]
fn opening_a_topic_again_asks_the_broker() {
    let (options, brokers) = scripted_broker("127.0.0.1");
    let mut client = Client::new(options).unwrap();
    let topic = client.open_topic("t", TIMEOUT).unwrap();
    brokers.lock().unwrap().logs.push(Default::default());
    client.open_topic("t", TIMEOUT).unwrap();
    assert_eq!(client.cluster().partition_count(topic), Ok(3));
    assert_eq!(client.open_topic("t", Duration::ZERO), Ok(topic));
    brokers.lock().unwrap().topic_error = Some(ErrorCode::TopicAuthorizationFailed);
    assert!(client.open_topic("t", TIMEOUT).is_err());
}

#[test]
fn another_thread_makes_the_descriptor_readable_and_ends_the_wait() {
    within_timeout(|| {
        // It never responds, and no timer ends within the test.
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut options = Options::new(listener.local_addr().unwrap().to_string());
        [options.suspect_after, options.request_timeout, options.retry_backoff] = [9 * TIMEOUT; 3];
        let mut client = Client::new(options).unwrap();
        while client.statistics().bytes_sent == 0 || client.prepare_wait() < TIMEOUT {
            client.poll().unwrap();
        }
        let waker = client.waker();
        std::thread::spawn(move || waker.wake());
        tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap().block_on(
            async {
                #[allow(deprecated, reason = "the client outlives it")]
                let watched = tokio::io::unix::AsyncFd::new(client.as_fd()).unwrap();
                watched.readable().await.unwrap().retain_ready();
            },
        );
        client.wait(Duration::MAX).unwrap();
    });
}
