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
use crate::methods::RegisteredMethod;
use crate::shard::ClusterShard;

type Served = HandlerFuture<Result<Vec<Bytes>, CallFailure>>;
type Serve = fn(Rc<ClusterShard>, Bytes) -> Served;

/// A request that a shard of any node can serve.
#[allow(async_fn_in_trait, reason = "the futures never leave their shard")]
pub trait PeerCall: Serialize + DeserializeOwned + Send + 'static {
    /// The method, which no other type may have.
    const METHOD: RegisteredMethod;
    /// The response.
    type Response: Serialize + DeserializeOwned + Send + 'static;

    /// Serves the call in bounded time. The shard may no longer lead the partition.
    async fn serve(self, shard: Rc<ClusterShard>) -> Self::Response;
}

/// The registered calls of a shard, by method.
#[derive(Default)]
pub(crate) struct PeerMethods(RefCell<BTreeMap<RegisteredMethod, Serve>>);

impl PeerMethods {
    pub(crate) fn get(&self, number: u16) -> Option<Serve> {
        self.0.borrow().get(&RegisteredMethod::from_number(number)?).copied()
    }

    /// Every node registers every call at boot, so a duplicate fails each test that starts one.
    fn insert(&self, method: RegisteredMethod, serve: Serve) {
        let earlier = self.0.borrow_mut().insert(method, serve);
        assert!(earlier.is_none(), "peer method {method:?} is registered twice");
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
        self.shard.peer_methods.insert(C::METHOD, serve);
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
        let response = peers.call(to, C::METHOD.number(), vec![encode(&call)], limit).await;
        let failed =
            |error: &_| tracing::debug!(%to, method = ?C::METHOD, %error, "peer call failed");
        decode_call(&response.inspect_err(failed).ok()?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "peer method MeasureLoad is registered twice")]
    fn two_calls_cannot_share_a_method() {
        let methods = PeerMethods::default();
        for _ in 0..2 {
            methods.insert(RegisteredMethod::MeasureLoad, |_, _| Box::pin(async { Ok(vec![]) }));
        }
    }
}
