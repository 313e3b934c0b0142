//! The other end of a TLS stream: rustls on a socket, where a test decides which bytes are sent.

use std::io::{self, Read, Write};

use bytes::{Bytes, BytesMut};
use futures_lite::future::zip;
use runtime::block_on;
use runtime::net::{TcpListener, TcpStream};
use rustls::{ClientConnection, Connection, ServerConnection};
use tls::{Authority, Context, Setting, Settings};
use transport::Stream;

pub const TLS_1_3: &[&str] = &["TLSv1.3"];
pub const ALL_VERSIONS: &[&str] = &["TLSv1.2", "TLSv1.3"];
/// The kernel's buffers hold less than the 128 KiB that a stream encrypts at once.
const SEND_BUFFER_BYTES: usize = 8 << 10;
const RECEIVE_BUFFER_BYTES: usize = 64 << 10;
const HOST: &str = "127.0.0.1";

/// The role of the stream under test.
#[derive(Clone, Copy)]
enum Role {
    Server,
    Client,
}

pub struct Peer {
    pub socket: TcpStream,
    pub connection: Connection,
}

/// Runs `test` on an established stream in both roles, for each of `versions`.
pub fn with_each_stream(
    versions: &'static [&'static str],
    test: impl AsyncFn(&Stream, &mut Peer) + 'static,
) {
    block_on(async move {
        for version in versions {
            for role in [Role::Server, Role::Client] {
                let (stream, mut peer) = connect(&context(version), role).await;
                test(&stream, &mut peer).await;
            }
        }
    });
}

/// Bytes in which a lost, repeated or misplaced part shows.
pub fn pattern(len: usize) -> Bytes {
    (0..len.div_ceil(4) as u32).flat_map(u32::to_be_bytes).take(len).collect()
}

fn context(version: &str) -> Context {
    let authority = Authority::new("ca", 0..4_000_000_000);
    let node = authority.issue("node", &[HOST], 0..4_000_000_000);
    let lookup = |key: &str| {
        let value = match key {
            "ssl.keystore.key" => &node.key,
            "ssl.keystore.certificate.chain" => &node.certificate,
            "ssl.truststore.certificates" => authority.certificate(),
            "ssl.client.auth" => "required",
            "ssl.enabled.protocols" => version,
            _ => return None,
        };
        Some(Setting { key: key.to_owned(), value: value.to_owned() })
    };
    Settings::collect(lookup).load().unwrap()
}

async fn connect(context: &Context, role: Role) -> (Stream, Peer) {
    let listener = TcpListener::bind("127.0.0.1:0".parse().unwrap(), 1).unwrap();
    let ours = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (theirs, _) = listener.accept().await.unwrap();
    ours.set_buffer_sizes(Some(SEND_BUFFER_BYTES), None).unwrap();
    theirs.set_buffer_sizes(None, Some(RECEIVE_BUFFER_BYTES)).unwrap();
    ours.set_nodelay(true).unwrap();
    theirs.set_nodelay(true).unwrap();

    let server = context.server().unwrap();
    let client = context.client().unwrap();
    let mut stream = Stream::plain(ours);
    let mut connection: Connection = match role {
        Role::Server => {
            stream.accept_tls(server, Bytes::new()).unwrap();
            ClientConnection::new(client, HOST.try_into().unwrap()).unwrap().into()
        }
        Role::Client => {
            stream.connect_tls(client, HOST).unwrap();
            ServerConnection::new(server).unwrap().into()
        }
    };
    connection.set_buffer_limit(None);

    let mut peer = Peer { socket: theirs, connection };
    let (certificate, ()) = zip(stream.handshake(), peer.handshake()).await;
    assert!(certificate.unwrap().is_some());
    (stream, peer)
}

impl Peer {
    async fn handshake(&mut self) {
        loop {
            let records = self.take_records();
            self.send(&records).await;
            if !self.connection.is_handshaking() {
                return;
            }
            self.receive_once(&mut Vec::new()).await;
        }
    }

    /// The queued records, followed by records with `plaintext`.
    pub fn encrypt(&mut self, plaintext: &[u8]) -> Vec<u8> {
        self.connection.writer().write_all(plaintext).unwrap();
        self.take_records()
    }

    pub fn take_records(&mut self) -> Vec<u8> {
        let mut records = Vec::new();
        while self.connection.wants_write() {
            self.connection.write_tls(&mut records).unwrap();
        }
        records
    }

    pub async fn send(&self, ciphertext: &[u8]) {
        self.socket.write_all(&mut vec![Bytes::copy_from_slice(ciphertext)]).await.unwrap();
    }

    /// The next `len` bytes of plaintext, or fewer if close_notify follows them.
    pub async fn receive(&mut self, len: usize) -> Vec<u8> {
        let mut plaintext = Vec::new();
        while plaintext.len() < len && self.receive_once(&mut plaintext).await {}
        plaintext
    }

    /// Appends the plaintext of one read. Returns false after close_notify.
    async fn receive_once(&mut self, plaintext: &mut Vec<u8>) -> bool {
        let mut ciphertext = BytesMut::new();
        let count = self.socket.read(&mut ciphertext).await.unwrap();
        assert_ne!(count, 0, "the stream ended without close_notify");

        let mut rest = &ciphertext[..];
        while !rest.is_empty() {
            self.connection.read_tls(&mut rest).unwrap();
            self.connection.process_new_packets().unwrap();
            match self.connection.reader().read_to_end(plaintext) {
                Ok(_) => return false,
                Err(error) => assert_eq!(error.kind(), io::ErrorKind::WouldBlock),
            }
        }
        true
    }
}
