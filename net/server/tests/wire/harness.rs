//! A service whose requests wait at gates, and a minimal client.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    future::poll_fn,
    net::SocketAddr,
    rc::Rc,
    sync::Arc,
    task::{Poll, Waker},
    time::Duration,
};

use bytes::{Buf, Bytes, BytesMut};
use runtime::{net::TcpStream, shards::ShardId, sync::Notify, time::sleep};
use server::{
    Authenticator, ConnectionInfo, ConnectionLimits, Counters, Listener, MovingConnection, Options,
    Pipelining, Reply, Request, RunningServer, Server, Service,
};
use transport::{ClientConfig, Stream};

/// The service's behaviour, by API key.
#[derive(Clone, Copy, Debug)]
#[repr(i16)]
pub enum Api {
    /// Echoes its body; may overlap.
    Overlap,
    /// Echoes its body; a barrier like everything below.
    Echo,
    /// Responds with as many bytes as its body specifies, as a slice of `cache`.
    Large,
    /// Sends no response.
    Silent,
    /// Closes the connection.
    Close,
    /// Echoes, then mutes for as many milliseconds as its body specifies.
    Mute,
    /// Releases its body, and responds when its client has disconnected.
    UntilGone,
    /// Echoes, and stores its waker in `left_waker`.
    KeepWaker,
    /// Like `Mute`, but may overlap.
    OverlapAndMute,
    /// Echoes; has the key of ApiVersions, which is allowed before the login.
    Versions = 18,
}

#[derive(Default)]
pub struct Gated {
    closed_gates: RefCell<BTreeMap<i32, Rc<Notify>>>,
    /// The buffer of the last `Large` response.
    pub cache: RefCell<Bytes>,
    pub left_waker: RefCell<Option<Waker>>,
    pub started: RefCell<Vec<i32>>,
    pub finished: RefCell<Vec<i32>>,
    /// The requests with these correlation ids ask for a move.
    pub moves_at: RefCell<BTreeSet<i32>>,
    moving: RefCell<Option<MovingConnection>>,
    /// The principal of the last request.
    pub principal: RefCell<Option<Rc<String>>>,
}

impl Gated {
    /// The request with this correlation id waits until `open`.
    pub fn close_gate(&self, correlation_id: i32) {
        self.closed_gates.borrow_mut().insert(correlation_id, Rc::default());
    }

    pub fn open(&self, correlation_id: i32) {
        let gate = self.closed_gates.borrow_mut().remove(&correlation_id);
        gate.expect("a closed gate").notify_one();
    }

    pub fn started(&self) -> Vec<i32> {
        self.started.borrow().clone()
    }

    pub fn finished(&self) -> Vec<i32> {
        self.finished.borrow().clone()
    }
}

impl Service for Gated {
    fn pipelining(&self, api_key: i16) -> Pipelining {
        let overlaps = [Api::Overlap as i16, Api::OverlapAndMute as i16].contains(&api_key);
        if overlaps { Pipelining::Overlap } else { Pipelining::Barrier }
    }

    fn may_move(&self) -> bool {
        true
    }

    fn transfer(&self, _: ShardId, connection: MovingConnection) {
        self.moving.replace(Some(connection));
    }

    async fn call(self: Rc<Self>, connection: Rc<ConnectionInfo>, mut request: Request) -> Reply {
        let id = request.header.correlation_id;
        self.started.borrow_mut().push(id);
        self.principal.replace(connection.authenticated_as(|login| login.name.clone()));
        if self.moves_at.borrow().contains(&id) {
            connection
                .update_affinity(|it| it.request_move(ShardId(0), ShardId(1), request.received));
        }
        let gate = self.closed_gates.borrow().get(&id).cloned();
        if let Some(gate) = gate {
            gate.notified().await;
        }
        let key = request.header.api_key;
        if key == Api::KeepWaker as i16 {
            let waker = poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
            self.left_waker.replace(Some(waker));
        }
        if key == Api::UntilGone as i16 {
            request.body.clear();
            request.permit.shrink(request.body.len());
            connection.gone().await;
        }
        self.finished.borrow_mut().push(id);
        let mut body = request.body;
        if key == Api::Silent as i16 {
            Reply::nothing()
        } else if key == Api::Close as i16 {
            Reply::close("the test asked for it")
        } else if key == Api::Large as i16 {
            let bytes = body.get_u32() as usize;
            self.cache.replace(Bytes::from(vec![7; bytes]));
            Reply::segments(vec![head(id, bytes), self.cache.borrow().clone()])
        } else if key == Api::Mute as i16 || key == Api::OverlapAndMute as i16 {
            let mute = Duration::from_millis(body.clone().get_u32().into());
            Reply::segments(vec![head(id, body.len()), body]).then_mute(mute)
        } else {
            Reply::segments(vec![head(id, body.len()), body])
        }
    }
}

/// Length field and correlation id in front of `body_bytes` bytes.
fn head(id: i32, body_bytes: usize) -> Bytes {
    let mut head = BytesMut::new();
    head.extend_from_slice(&(body_bytes as i32 + 4).to_be_bytes());
    head.extend_from_slice(&id.to_be_bytes());
    head.freeze()
}

/// A server on a port of its own.
pub struct Fixture {
    pub service: Rc<Gated>,
    pub server: RunningServer,
    pub counters: Arc<Counters>,
    pub address: SocketAddr,
}

impl Fixture {
    pub fn open() -> Fixture {
        Self::open_with(Options::default(), ConnectionLimits::with_defaults())
    }

    pub fn with(options: Options) -> Fixture {
        Self::open_with(options, ConnectionLimits::with_defaults())
    }

    pub fn open_with(options: Options, limits: Arc<ConnectionLimits>) -> Fixture {
        Self::start(options, limits, None)
    }

    pub fn secured(options: Options, authenticator: Rc<dyn Authenticator>) -> Fixture {
        Self::start(options, ConnectionLimits::with_defaults(), Some(authenticator))
    }

    fn start(
        options: Options,
        limits: Arc<ConnectionLimits>,
        authenticator: Option<Rc<dyn Authenticator>>,
    ) -> Fixture {
        let address = "127.0.0.1:0".parse().expect("an address");
        let listeners = [Listener { name: "PLAINTEXT".into(), address }];
        let mut server = Server::bind(options, limits, &listeners).expect("a free port");
        if let Some(authenticator) = authenticator {
            server.secure("PLAINTEXT", authenticator);
        }
        let address = server.listeners()[0].address;
        let service = Rc::<Gated>::default();
        let server = server.start(Rc::clone(&service));
        Fixture { service, counters: server.counters(), server, address }
    }

    /// Waits until a connection leaves this server, and has `to` adopt it.
    pub async fn pass_to(&self, to: &Fixture) {
        until("a connection leaves", || self.service.moving.borrow().is_some()).await;
        assert!(to.server.adopt(self.service.moving.take().expect("it has left")));
    }

    pub async fn client(&self) -> Client {
        Client::connect(self.address).await
    }
}

pub struct Client {
    stream: Stream,
    buffer: BytesMut,
}

impl Client {
    pub async fn connect(address: SocketAddr) -> Client {
        let stream = TcpStream::connect(address).await.expect("the server listens");
        Client { stream: Stream::plain(stream), buffer: BytesMut::new() }
    }

    pub async fn start_tls(&mut self, config: Arc<ClientConfig>) {
        self.stream.connect_tls(config, "127.0.0.1").expect("a valid name");
        self.stream.handshake().await.expect("the certificates match");
    }

    pub async fn send(&self, api: Api, id: i32, body: &[u8]) {
        self.send_raw(&request(api, id, body)).await;
    }

    pub async fn send_raw(&self, bytes: &[u8]) {
        let mut segments = vec![Bytes::copy_from_slice(bytes)];
        self.stream.write_all(&mut segments).await.expect("the server reads");
    }

    /// The next response's correlation id and body; `None` if the server closed the connection.
    pub async fn receive(&mut self) -> Option<(i32, Bytes)> {
        self.receive_frame().await.map(|mut frame| (frame.get_i32(), frame))
    }

    pub async fn receive_frame(&mut self) -> Option<Bytes> {
        loop {
            if let Some(length) = self.buffer.first_chunk().map(|b| u32::from_be_bytes(*b) as usize)
                && self.buffer.len() >= 4 + length
            {
                self.buffer.advance(4);
                return Some(self.buffer.split_to(length).freeze());
            }
            match self.stream.read(&mut self.buffer).await {
                Ok(0) | Err(_) => return None,
                Ok(_) => {}
            }
        }
    }

    pub async fn expect(&mut self, ids: &[i32]) {
        for id in ids {
            let (received, _) = self.receive().await.expect("a response");
            assert_eq!(received, *id);
        }
    }
}

/// A request frame with an empty client id.
pub fn request(api: Api, id: i32, body: &[u8]) -> Vec<u8> {
    let mut frame = Vec::new();
    frame.extend_from_slice(&(10 + body.len() as i32).to_be_bytes());
    frame.extend_from_slice(&(api as i16).to_be_bytes());
    frame.extend_from_slice(&0i16.to_be_bytes());
    frame.extend_from_slice(&id.to_be_bytes());
    frame.extend_from_slice(&0i16.to_be_bytes());
    frame.extend_from_slice(body);
    frame
}

/// Waits until `condition` holds; panics with `what` if it never does.
pub async fn until(what: &str, condition: impl Fn() -> bool) {
    for _ in 0..10_000 {
        if condition() {
            return;
        }
        sleep(Duration::from_millis(1)).await;
    }
    panic!("timed out waiting until {what}");
}
