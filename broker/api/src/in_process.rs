//! Serves the Kafka requests of side threads through the API table, here or on another node.
//!
//! Lives on: every shard. The forwarding node has authenticated the client, and the serving node
//! authorizes it, charges its quotas and audits it like a client of a listener. Nodes trust each
//! other's word on the identity, as they do for the metadata log.

use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use cluster::{Method, PeerCall};
use context::in_process::{Error, RESPONSE_TIMEOUT, Request, Response};
use futures_util::future::LocalBoxFuture;
use metadata::{FormatVersion, NodeId};
use protocol::RequestHeader;
use rpc::PeerId;
use runtime::shards::ShardId;
use runtime::time::Instant;
use security::{Identity, Principal};
use serde::{Deserialize, Serialize};

use crate::request_context::RequestContext;
use crate::shard::ApiShard;
use crate::table;

/// Serves `request` on this shard, or forwards it to the node that it names.
///
/// The future is boxed, or the crate that awaits it would compile every handler again.
pub fn call(
    shard: Rc<ApiShard>,
    request: Request,
) -> LocalBoxFuture<'static, Result<Response, Error>> {
    Box::pin(serve_or_forward(shard, request))
}

async fn serve_or_forward(shard: Rc<ApiShard>, request: Request) -> Result<Response, Error> {
    let node = request.node;
    if node == shard.node.node_id() {
        return serve(shard, request).await;
    }
    let (to, forwarded) = (peer_of(&shard, node)?, Forwarded::of(request));
    let response = shard.cluster.peers.call(to, forwarded, RESPONSE_TIMEOUT).await;
    let (frame, throttle_ms) = response
        .ok_or(Error::Unavailable(node))?
        .map_err(|reason| reason.map_or(Error::Unavailable(node), Error::Rejected))?;
    Ok(Response { segments: vec![frame.0], throttle: Duration::from_millis(throttle_ms) })
}

/// The shard of another node that serves the calls of this shard.
pub(crate) fn peer_of(shard: &ApiShard, node: NodeId) -> Result<PeerId, Error> {
    let image = shard.image();
    if image.format_version() < FormatVersion::V4 {
        return Err(Error::FormatVersion);
    }
    let peering = image.nodes.get(&node).filter(|it| !it.fenced).and_then(|it| it.peering.as_ref());
    let peering = peering.ok_or(Error::Unavailable(node))?;
    Ok(PeerId { node: node.0, shard: ShardId(shard.id.0 % peering.shards) })
}

/// Lets other nodes forward requests to this shard.
pub(crate) fn register(shard: &Rc<ApiShard>) {
    shard.cluster.peers.register(shard, Forwarded::serve);
    shard.cluster.peers.register(shard, crate::node_stats::StatsCall::serve);
}

async fn serve(shard: Rc<ApiShard>, request: Request) -> Result<Response, Error> {
    let Request { node, listener, identity, peer, frame: mut body } = request;
    if shard.server.borrow().is_none() {
        return Err(Error::Unavailable(node));
    }
    let header = RequestHeader::parse(&mut body).map_err(|e| Error::Rejected(e.to_string()))?;
    let RequestHeader { api_key, api_version, .. } = header;
    let row = table::row_of(api_key).filter(|_| protocol::is_served(api_key, api_version));
    let unsupported = || format!("API {api_key} version {api_version} is not served");
    let row = row.ok_or_else(|| Error::Rejected(unsupported()))?;
    shard.metrics.requests.add(1);
    let (connection, permit) = server::in_process::connection(&listener, peer);
    let (identity, received) = (Rc::new(identity), Instant::now());
    let ctx = RequestContext::new(shard.clone(), row, connection, identity, header, received);
    let reply = match ctx.meter() {
        None => table::dispatch(row, ctx, body, permit).await,
        Some(meter) => meter.measure(table::dispatch(row, ctx, body, permit)).await,
    };
    shard.api_metrics[row].completed(received.elapsed());
    let (segments, throttle) = server::in_process::response(reply).map_err(Error::Rejected)?;
    Ok(Response { segments, throttle })
}

/// A [`Request`] on its way to another node.
#[derive(Serialize, Deserialize)]
struct Forwarded {
    listener: String,
    principal: Principal,
    roles: Vec<Principal>,
    via_token: bool,
    authenticated: bool,
    is_node: bool,
    peer: SocketAddr,
    frame: Frame,
}

impl Forwarded {
    fn of(Request { listener, identity, peer, frame, .. }: Request) -> Forwarded {
        let Identity { principal, roles, via_token, authenticated, is_node } = identity;
        let frame = Frame(frame);
        Forwarded { listener, principal, roles, via_token, authenticated, is_node, peer, frame }
    }
}

impl PeerCall for Forwarded {
    const METHOD: Method = Method::ForwardRequest;
    /// The frame and the throttle time in milliseconds. An error without a reason means that the
    /// node does not serve clients now.
    type Response = Result<(Frame, u64), Option<String>>;
}

impl Forwarded {
    async fn serve(self, shard: Rc<ApiShard>) -> Result<(Frame, u64), Option<String>> {
        let Forwarded { listener, principal, roles, via_token, authenticated, is_node, .. } = self;
        let identity = Identity { principal, roles, via_token, authenticated, is_node };
        let (node, peer, frame) = (shard.node.node_id(), self.peer, self.frame.0);
        let request = Request { node, listener, identity, peer, frame };
        match serve(shard, request).await {
            Ok(Response { segments, throttle }) => {
                Ok((Frame(segments.concat().into()), throttle.as_millis() as u64))
            }
            Err(Error::Rejected(reason)) => Err(Some(reason)),
            Err(_) => Err(None),
        }
    }
}

/// Bytes that are copied as a whole; serde would visit each element of a `Vec<u8>`.
struct Frame(Bytes);

impl Serialize for Frame {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Frame {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Frame, D::Error> {
        <&[u8]>::deserialize(deserializer).map(|bytes| Frame(Bytes::copy_from_slice(bytes)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_a_forwarded_request_are_unchanged() {
        let request = Request {
            node: NodeId(2),
            listener: "L".to_owned(),
            identity: Identity::node(1),
            peer: "10.0.0.1:9".parse().unwrap(),
            frame: Bytes::from_static(b"ab"),
        };
        let bytes = postcard::to_vec(&Forwarded::of(request)).unwrap();
        assert_eq!(bytes, b"\x01L\x06Node:1\0\0\x01\x01\0\x0a\0\0\x01\x09\x02ab");
        assert_eq!(postcard::from_bytes::<Forwarded>(&bytes).unwrap().frame.0, "ab");
    }
}
