//! A port, and a client that sees its frames.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::Semaphore;

use super::windows::STREAM_WINDOW_BYTES_MIN as WINDOW;
use crate::server::Site;
use crate::{Arrival, Body, Budget, Limits, Request, Response, Service, StatusCode};

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const CAPACITY: usize = 2 << 20;

/// Responds with the length of a body, or the status of its error. `/wait` first needs a permit,
/// and `/stream` is read in parts.
struct Lengths(Arc<Semaphore>);

impl Service for Lengths {
    async fn respond(&self, head: Request, body: Body) -> Response {
        let memory = Budget::new(0, Duration::ZERO, drop).reservation(Vec::new());
        let read = async {
            match head.uri().path() {
                "/wait" => body.wait_unread(self.0.acquire().map(|_| Ok(()))).await?,
                "/stream" => {
                    let mut reader = body.reader(&memory, usize::MAX);
                    while reader.read(None).await? != Arrival::End {}
                    return Ok(reader.bytes().len());
                }
                _ => {}
            }
            body.collect(&memory, usize::MAX, usize::MAX).await.map(|it| it.len())
        };
        let number = read.await.unwrap_or_else(|error| error.status().as_u16().into());
        Response::new(number.to_string().into())
    }

    fn reject(&self, _: &Request, _: StatusCode, message: &str) -> Response {
        Response::new(message.to_owned().into())
    }
}

struct Client {
    socket: TcpStream,
    address: SocketAddr,
    permits: Arc<Semaphore>,
    used_bytes: Arc<AtomicUsize>,
    /// Each window of the streams that the server has announced.
    windows: Vec<usize>,
}

impl Client {
    /// Of a new port that has room for one connection, and on which any age is the maximum.
    fn connect() -> Client {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, permits) = (listener.local_addr().unwrap(), Arc::new(Semaphore::new(0)));
        let used_bytes = Arc::new(AtomicUsize::new(0));
        let gauge = used_bytes.clone();
        let budget = Budget::new(CAPACITY, Duration::ZERO, move |it| gauge.store(it, Relaxed));
        let limits = Limits { connections_max: 1, body_bytes_max: 4 << 20, ..Limits::default() };
        let site = Site::new(limits, &budget, None);
        let site = Site { has_http2: true, grpc_age_max: Duration::ZERO, ..site };
        site.serve(listener, vec![Lengths(permits.clone())]).unwrap();
        let mut socket = TcpStream::connect(address).unwrap();
        socket.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").unwrap();
        let mut client = Client { socket, address, permits, used_bytes, windows: Vec::new() };
        client.send([SETTINGS, 0, 0], b"");
        client.sync();
        client
    }

    fn send(&mut self, [kind, flags, stream]: [u8; 3], payload: &[u8]) {
        let length = (payload.len() as u32).to_be_bytes();
        let frame = [&length[1..], &[kind, flags, 0, 0, 0, stream], payload].concat();
        self.socket.write_all(&frame).unwrap();
    }

    /// Its authority is a list, as from gRPC's C core.
    fn post(&mut self, stream: u8, path: &str, media_type: &str, bytes: usize) {
        let mut block = b"\x83\x86".to_vec();
        for field in [[":path", path], [":authority", "a:1,b:1"], ["content-type", media_type]] {
            block.push(0);
            block.extend(field.iter().flat_map(|it| [&[it.len() as u8], it.as_bytes()].concat()));
        }
        self.send([HEADERS, 4, stream], &block);
        vec![0; bytes].chunks(16 << 10).for_each(|piece| self.send([DATA, 0, stream], piece));
        self.send([DATA, 1, stream], b"");
    }

    /// The payload of the next frame of this kind.
    fn next(&mut self, kind: u8) -> Vec<u8> {
        loop {
            let mut head = [0; 9];
            self.socket.read_exact(&mut head).unwrap();
            let mut payload = vec![0; u16::from_be_bytes([head[1], head[2]]).into()];
            self.socket.read_exact(&mut payload).unwrap();
            if head[3..5] == [SETTINGS, 0] {
                let window = payload.chunks(6).find(|it| it[1] == 4).unwrap();
                self.windows.push(u32::from_be_bytes(window[2..].try_into().unwrap()) as usize);
                self.send([SETTINGS, 1, 0], b"");
            }
            if head[3] == kind {
                return payload;
            }
            assert_ne!(head[3], GOAWAY);
        }
    }

    fn sync(&mut self) {
        self.send([PING, 0, 0], &[0; 8]);
        self.next(PING);
    }

    fn result(&mut self) -> usize {
        String::from_utf8(self.next(DATA)).unwrap().parse().unwrap()
    }

    fn upload(&mut self, stream: u8, bytes: usize) {
        self.post(stream, "/", "a/b", bytes);
        assert_eq!(self.result(), bytes);
        self.sync();
    }
}

#[test]
fn the_window_grows_with_the_bodies_up_to_their_limit_and_takes_no_memory() {
    let mut client = Client::connect();
    client.upload(1, 1000);
    assert_eq!(client.windows, [WINDOW]);
    [(3, WINDOW), (5, 1 << 20), (7, 4 << 20)].into_iter().for_each(|it| client.upload(it.0, it.1));
    assert_eq!(client.windows, [WINDOW, 1 << 20, 4 << 20]);
    assert_eq!(client.used_bytes.load(Relaxed), 0);
}

#[test]
fn waiting_bodies_are_counted_and_block_no_other_and_one_without_memory_is_rejected() {
    let mut client = Client::connect();
    client.upload(1, WINDOW);
    client.post(3, "/wait", "a/b", 4 * WINDOW);
    client.post(5, "/wait", "a/b", 8 * WINDOW);
    assert_eq!(client.result(), 503, "a dropped body does not wait for its turn");
    client.upload(7, WINDOW);
    assert_eq!(client.windows, [WINDOW, 1 << 20, WINDOW]);
    assert!((3 * WINDOW..4 * WINDOW).contains(&client.used_bytes.load(Relaxed)));
    client.permits.add_permits(1);
    assert_eq!((client.result(), client.used_bytes.load(Relaxed)), (4 * WINDOW, 0));
}

#[test]
fn a_stream_keeps_the_window_that_its_reader_can_pause_without_memory() {
    let mut client = Client::connect();
    client.post(1, "/stream", "a/b", WINDOW);
    assert_eq!(client.result(), WINDOW);
    client.upload(3, 1);
    assert_eq!(client.windows, [WINDOW]);
}

#[test]
fn an_evicted_connection_is_told_its_last_stream() {
    let mut client = Client::connect();
    client.upload(3, 1);
    let _newer = TcpStream::connect(client.address).unwrap();
    assert_eq!(client.next(GOAWAY), [0, 0, 0, 3, 0, 0, 0, 0]);
}

#[test]
fn an_old_connection_of_grpc_is_sent_away_and_finishes_its_calls() {
    let mut client = Client::connect();
    client.post(1, "/wait", "application/grpc", 5);
    assert_eq!(client.next(GOAWAY), [0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0]);
    client.permits.add_permits(1);
    assert_eq!(client.result(), 5);
}
