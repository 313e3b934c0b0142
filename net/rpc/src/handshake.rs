//! Both sides of the handshake on a stream.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use runtime::net::{TcpStream, resolve};
use runtime::shards::ShardId;
use runtime::time::timeout;
use transport::Stream;

use crate::hello::{GREETING_BYTES, Greeting, HELLO_BYTES, Hello, MAGIC, Reply, VERSIONS};
use crate::shared::Shared;
use crate::{CloseReason, Lane, Rejection};

/// A connection whose peer has accepted the hello, with any bytes received after the reply.
pub(crate) struct Connected {
    pub stream: Stream,
    pub leftover: BytesMut,
    pub reply: Reply,
}

/// The DNS lookup timeout. A resolver whose first server is down takes seconds.
const LOOKUP_MAX: Duration = Duration::from_secs(10);

/// Connects to the first of a host's addresses that accepts within `limit`.
pub(crate) async fn dial(host: &str, port: u16, limit: Duration) -> Result<TcpStream, CloseReason> {
    let looked_up = timeout(LOOKUP_MAX, resolve(host, port)).await;
    let mut last = CloseReason::from(io::Error::from(io::ErrorKind::NotFound));
    for address in looked_up.map_err(|_| CloseReason::ConnectTimeout)?? {
        match timeout(limit, TcpStream::connect(address)).await {
            Ok(Ok(stream)) => {
                stream.set_nodelay(true)?;
                return Ok(stream);
            }
            Ok(Err(error)) => last = error.into(),
            Err(_) => last = CloseReason::ConnectTimeout,
        }
    }
    Err(last)
}

/// Runs the initiator's side of the handshake.
pub(crate) async fn initiate_handshake(
    shared: &Shared,
    stream: TcpStream,
    host: &str,
    wanted_node: i32,
    wanted_shard: ShardId,
    lane: Option<Lane>,
) -> Result<Connected, CloseReason> {
    let (mut stream, mut leftover) = (Stream::plain(stream), BytesMut::new());
    // The start of the upgrade or the hello, whichever comes first; see `guests.rs`.
    stream.write_all(&mut vec![Bytes::from_static(&MAGIC)]).await?;
    let greeting = read_block::<GREETING_BYTES>(&stream, &mut leftover).await?;
    let greeting = Greeting::decode(&greeting).map_err(CloseReason::Rejected)?;
    let upgrade = shared.policy().upgrade(&mut stream, &mut leftover, host, greeting.layers);
    let sent_bytes = if Box::pin(upgrade).await? { 0 } else { MAGIC.len() };
    let hello = Hello {
        versions: VERSIONS,
        nonce: greeting.nonce,
        identity: shared.identity(),
        wanted_node,
        wanted_shard,
        lane,
    };
    stream.write_all(&mut vec![Bytes::copy_from_slice(&hello.encode()[sent_bytes..])]).await?;
    let reply = read_block::<HELLO_BYTES>(&stream, &mut leftover).await?;
    let reply = Reply::decode(&reply).map_err(CloseReason::Rejected)?;
    let verdict = reply.validate(&hello, shared.directory(wanted_node));
    if matches!(verdict, Err(Rejection::OtherDirectory)) {
        shared.handler.has_other_directory(wanted_node);
    }
    verdict.map_err(CloseReason::Rejected)?;
    Ok(Connected { stream, leftover, reply })
}

/// Sends the greeting on an accepted connection and validates the hello. A rejection is sent as a
/// reply, unless the peer speaks another protocol.
pub(crate) async fn greet(
    shared: &Shared,
    stream: &mut Stream,
    leftover: &mut BytesMut,
    address: SocketAddr,
) -> Result<Hello, CloseReason> {
    let policy = shared.policy();
    let greeting =
        Greeting { versions: VERSIONS, layers: policy.layers(), nonce: runtime::random::u64() };
    stream.write_all(&mut vec![Bytes::copy_from_slice(&greeting.encode())]).await?;
    let mut admitted = Ok(());
    if let Some(security) = shared.security.get() {
        let accepted = Box::pin(policy.accept(&**security, stream, leftover, address)).await;
        if let Err(CloseReason::Security(reason)) = &accepted {
            security.record_failure(address, reason);
        }
        admitted = accepted?;
    }
    let block = read_block::<HELLO_BYTES>(stream, leftover).await?;
    let validated = admitted.and_then(|()| Hello::decode(&block)).and_then(|hello| {
        if hello.nonce != greeting.nonce {
            return Err(Rejection::Replayed);
        }
        let ours = shared.identity();
        let verdict = hello.validate(&ours, shared.directory(hello.identity.peer.node));
        if verdict == Err(Rejection::ForeignCluster) && hello.wanted_node == ours.peer.node {
            shared.foreign_connections.set(shared.foreign_connections.get() + 1);
        }
        let is_of_cluster = matches!(
            verdict,
            Ok(_)
                | Err(Rejection::UsedNodeId
                    | Rejection::OwnNodeId
                    | Rejection::WrongNode
                    | Rejection::NoSuchShard)
        );
        if is_of_cluster
            && !shared.handler.admits(hello.identity.peer.node, hello.identity.directory)
        {
            return Err(Rejection::Expelled);
        }
        if verdict == Err(Rejection::UsedNodeId) {
            shared.handler.has_other_directory(hello.identity.peer.node);
        }
        verdict.map(|_| hello)
    });
    match validated {
        Ok(hello) => Ok(hello),
        Err(rejection) => {
            reply(shared, stream, Err(rejection)).await?;
            Err(CloseReason::Rejected(rejection))
        }
    }
}

/// Sends the reply to a hello.
pub(crate) async fn reply(
    shared: &Shared,
    stream: &Stream,
    result: Result<u16, Rejection>,
) -> io::Result<()> {
    let mut reply = Reply { result, identity: shared.identity() };
    if matches!(result, Err(Rejection::Unsecured | Rejection::NotAuthorized)) {
        (reply.identity.cluster, reply.identity.directory) = Default::default();
    }
    stream.write_all(&mut vec![Bytes::copy_from_slice(&reply.encode())]).await
}

/// Reads one handshake block, leaving later bytes in `buffer`. A stream that does not start with
/// the magic is rejected at its first wrong byte.
async fn read_block<const N: usize>(
    stream: &Stream,
    buffer: &mut BytesMut,
) -> Result<[u8; N], CloseReason> {
    loop {
        let begun = buffer.len().min(MAGIC.len());
        if buffer[..begun] != MAGIC[..begun] {
            return Err(CloseReason::Rejected(Rejection::WrongMagic));
        }
        if buffer.len() >= N {
            let block = buffer.split_to(N);
            return Ok(block[..].try_into().expect("the block has N bytes"));
        }
        buffer.reserve(HELLO_BYTES);
        if stream.read(buffer).await? == 0 {
            return Err(CloseReason::Closed);
        }
    }
}
