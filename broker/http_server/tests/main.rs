//! The HTTP server against clients that are slow, large, many or gone.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the server under test lives outside the runtime"
)]

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use http_server::{Handler, Limits, Request, Response};

struct Echo;

impl Handler for Echo {
    async fn respond(&self, request: Request) -> Response {
        Response::new(format!("{} {}", request.uri().path(), request.body().len()).into())
    }
}

fn start(limits: Limits) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    http_server::serve(listener, limits, Echo).unwrap();
    address
}

fn send(address: SocketAddr, request: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(25))).unwrap();
    // The server may reject an oversized request before all of it is written.
    let _ = stream.write_all(request.as_bytes());
    stream
}

/// Everything that arrives until the server closes the connection.
fn until_closed(mut stream: TcpStream) -> String {
    let mut text = Vec::new();
    if let Err(error) = stream.read_to_end(&mut text) {
        assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset, "the connection stayed open");
    }
    String::from_utf8(text).unwrap()
}

fn assert_serves(address: SocketAddr) {
    let response = until_closed(send(address, "GET /ready HTTP/1.0\r\n\r\n"));
    assert!(response.contains(" 200 ") && response.ends_with("/ready 0"), "{response}");
}

#[test]
fn a_probe_that_shuts_down_its_sending_side_gets_its_response() {
    let stream = send(start(Limits::default()), "GET /ready HTTP/1.1\r\nHost: h\r\n\r\n");
    stream.shutdown(Shutdown::Write).unwrap();
    assert!(until_closed(stream).ends_with("/ready 0"));
}

#[test]
fn probes_that_reset_their_connection_do_no_harm() {
    let address = start(Limits::default());
    for request in ["", "GET /rea", "GET /ready HTTP/1.0\r\n\r\n"].repeat(30) {
        let stream = send(address, request);
        rustix::net::sockopt::set_socket_linger(&stream, Some(Duration::ZERO)).unwrap();
    }
    assert_serves(address);
}

#[test]
fn idle_connections_make_room_for_a_new_one() {
    let address = start(Limits { connections_max: 2, ..Limits::default() });
    let (oldest, _newer) = (send(address, "GET /"), send(address, "GET /"));
    assert_serves(address);
    assert_eq!(until_closed(oldest), "");
}

#[test]
fn a_new_connection_waits_for_requests_in_progress_and_then_replaces_an_idle_one() {
    let transfer_eviction_delay = Duration::from_secs(3600);
    let address =
        start(Limits { connections_max: 2, transfer_eviction_delay, ..Limits::default() });
    let (mut oldest, mut newer) = (send(address, "GET /"), send(address, "GET /"));
    let waiting = send(address, "GET /waiting HTTP/1.0\r\n\r\n");
    newer.write_all(b"newer HTTP/1.1\r\nHost: h\r\n\r\n").unwrap();
    assert!(until_closed(newer).ends_with("/newer 0"));
    assert!(until_closed(waiting).ends_with("/waiting 0"));
    oldest.write_all(b"oldest HTTP/1.0\r\n\r\n").unwrap();
    assert!(until_closed(oldest).ends_with("/oldest 0"));
}

#[test]
fn silent_connections_do_not_get_the_delay_of_a_request_that_is_being_handled() {
    let handling_eviction_delay = Duration::from_secs(3600);
    let address =
        start(Limits { connections_max: 2, handling_eviction_delay, ..Limits::default() });
    let without_body = "POST / HTTP/1.1\r\nContent-Length: 9\r\n\r\n";
    let _silent = ["", without_body, without_body, ""].map(|request| send(address, request));
    assert_serves(address);
}

#[test]
fn a_request_that_never_completes_is_closed() {
    let address =
        start(Limits { connection_timeout: Duration::from_millis(20), ..Limits::default() });
    for request in ["", "GET / HTTP/1.1\r\nHo", "POST / HTTP/1.1\r\nContent-Length: 9\r\n\r\nabc"] {
        assert_eq!(until_closed(send(address, request)), "");
    }
}

#[test]
fn oversized_and_malformed_requests_get_an_error_status() {
    let address = start(Limits { body_bytes_max: 4, ..Limits::default() });
    let long_head =
        format!("GET / HTTP/1.0\r\nX: {}", "x".repeat(Limits::default().head_bytes_max));
    for (request, status) in [
        ("POST / HTTP/1.0\r\nContent-Length: 4\r\n\r\nabcd", " 200 "),
        ("POST / HTTP/1.0\r\nContent-Length: 5\r\n\r\nabcde", " 413 "),
        (&long_head, " 431 "),
        ("\0\0\0\x12 not http\r\n\r\n", " 400 "),
    ] {
        let response = until_closed(send(address, request));
        assert!(response.contains(status), "{status}: {response}");
    }
}

#[test]
fn a_client_that_sends_all_of_an_oversized_body_can_read_the_limit() {
    let address = start(Limits { body_bytes_max: 4, ..Limits::default() });
    let request = format!("POST / HTTP/1.0\r\nContent-Length: 99999\r\n\r\n{}", "x".repeat(99_999));
    assert!(until_closed(send(address, &request)).ends_with("exceeds the limit of 4 bytes\n"));
}

#[test]
fn large_bodies_share_a_limit_and_one_that_stalls_gives_way() {
    let limits = Limits { body_bytes_max: 50_000, bodies_bytes_max: 50_000, ..Limits::default() };
    let address = start(limits);
    let post = |sent: usize| {
        let head = "POST / HTTP/1.0\r\nContent-Length: 50000\r\n\r\n";
        send(address, &format!("{head}{}", "x".repeat(sent)))
    };
    let (ended, responses) = std::sync::mpsc::channel();
    for stalled in [(); 3].map(|()| post(49_000)) {
        let ended = ended.clone();
        std::thread::spawn(move || drop(ended.send(until_closed(stalled))));
    }
    // One fits and one overdraws the limit. One of them loses its memory to the third.
    assert!(responses.recv().unwrap().contains(" 408 "));
    assert_serves(address);
    assert!(until_closed(post(50_000)).ends_with("/ 50000"));
    assert!(responses.recv().unwrap().contains(" 408 "));
}

#[test]
fn a_body_takes_the_memory_of_what_has_arrived_and_not_of_what_it_may_have() {
    let limits = Limits {
        body_bytes_max: 1 << 20,
        bodies_bytes_max: 1 << 20,
        body_wait_max: Duration::ZERO,
        ..Limits::default()
    };
    let address = start(limits);
    let head = "POST / HTTP/1.1\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n";
    let begun = [(); 10].map(|()| send(address, &format!("{head}8000\r\n{:32768}\r\n", "")));
    assert_serves(address);
    for mut stream in begun {
        stream.write_all(b"0\r\n\r\n").unwrap();
        assert!(until_closed(stream).ends_with("/ 32768"));
    }
}

/// Streams chunks until the connection ends, and reports that.
struct Endless(std::sync::mpsc::Sender<()>);

impl Handler for Endless {
    async fn respond(&self, _: Request) -> Response {
        let ((sender, response), ended) = (http_server::streamed(), self.0.clone());
        tokio::task::spawn_local(async move {
            while sender.send(vec![b'x'; 64 << 10].into()).await {}
            ended.send(()).unwrap();
        });
        response
    }
}

#[test]
fn a_stream_ends_when_its_client_leaves_or_stops_reading() {
    let (listener, (ended, ends)) =
        (TcpListener::bind("127.0.0.1:0").unwrap(), std::sync::mpsc::channel());
    let address = listener.local_addr().unwrap();
    let limits = Limits { connection_timeout: Duration::from_secs(2), ..Limits::default() };
    http_server::serve(listener, limits, Endless(ended)).unwrap();
    for does_leave in [true, false] {
        let mut stream = send(address, "GET / HTTP/1.1\r\nHost: h\r\n\r\n");
        stream.read_exact(&mut vec![0; 1 << 20]).unwrap();
        let _stalled = (!does_leave).then_some(stream);
        ends.recv_timeout(Duration::from_secs(25)).unwrap();
    }
}
