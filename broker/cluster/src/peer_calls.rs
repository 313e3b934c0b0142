//! Calls that the layers above make to the leader of a partition, on this node or another.
//!
//! A layer registers each of its [`PeerCall`] types on every shard at boot. Bodies are postcard.
//! Readers ignore trailing bytes, so a call or response can gain `metadata::Extensions`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use context::Sharded;
use metadata::PartitionPlacement;
use rpc::{CallFailure, HandlerFuture, PeerId};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::messages::{decode_call, encode};
use crate::shard::ClusterShard;

type Served = HandlerFuture<Result<Vec<Bytes>, CallFailure>>;
type Serve = fn(Rc<ClusterShard>, Bytes) -> Served;

/// A request that a shard of any node can serve.
#[allow(async_fn_in_trait, reason = "the futures never leave their shard")]
pub trait PeerCall: Serialize + DeserializeOwned + Send + 'static {
    /// The method number, from 100 on; `messages.rs` has the lower ones. It is never reused.
    const METHOD: u16;
    /// The response.
    type Response: Serialize + DeserializeOwned + Send + 'static;

    /// Serves the call in bounded time. The shard may no longer lead the partition.
    async fn serve(self, shard: Rc<ClusterShard>) -> Self::Response;
}

/// The registered calls of a shard, by method.
#[derive(Default)]
pub(crate) struct PeerMethods(RefCell<BTreeMap<u16, Serve>>);

impl PeerMethods {
    pub(crate) fn get(&self, method: u16) -> Option<Serve> {
        self.0.borrow().get(&method).copied()
    }
}

/// Sends and registers the calls of the layers above.
#[derive(Clone, Copy)]
pub struct PeerCalls<'a> {
    pub(crate) shard: &'a Rc<ClusterShard>,
}

impl PeerCalls<'_> {
    /// Serves calls of type `C` from other nodes on this shard.
    pub fn register<C: PeerCall>(self) {
        let serve: Serve = |shard, body| {
            Box::pin(async move { Ok(vec![encode(&decode_call::<C>(&body)?.serve(shard).await)]) })
        };
        let earlier = self.shard.peer_methods.0.borrow_mut().insert(C::METHOD, serve);
        assert!(earlier.is_none(), "peer method {} is registered twice", C::METHOD);
    }

    /// The node and shard that lead a partition, if known.
    pub fn leader_of(self, placement: &PartitionPlacement) -> Option<PeerId> {
        let node = placement.leader?;
        let shard = match node == self.shard.node.node_id() {
            true => placement.shard,
            false => self.shard.link().host_on(node, placement.group)?,
        };
        Some(PeerId { node: node.0, shard })
    }

    /// Makes a call. `None` means that another node did not respond within `limit`; the call may
    /// still take effect.
    pub async fn call<C: PeerCall>(
        self,
        to: PeerId,
        call: C,
        limit: Duration,
    ) -> Option<C::Response> {
        if to.node == self.shard.node.node_id().0 {
            return Some(self.shard.on(to.shard, |there| call.serve(there)).await);
        }
        let peers = &self.shard.cluster()?.peers;
        let response = peers.call(to, C::METHOD, vec![encode(&call)], limit).await;
        let failed =
            |error: &_| tracing::debug!(%to, method = C::METHOD, %error, "peer call failed");
        decode_call(&response.inspect_err(failed).ok()?).ok()
    }
}
