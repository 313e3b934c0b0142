//! Sends calls and messages, and dispatches those that arrive to the parts that serve them.
//!
//! A part registers its handlers in its constructor, on every shard on which it serves them. A
//! shard without a handler for a method responds like a release that does not know the method.

use std::any::Any;
use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use context::{Images, Router, ShardContext, Sharded};
use metadata::{METADATA_SHARD, NodeId};
use rpc::{BadMessage, CallError, CallFailure, HandlerFuture, PeerId, SendError};
use runtime::shards::ShardId;

use super::payload::{Payload, PeerCall, PeerMessage};
use crate::messages::{INVALID_RESPONSE, decode, encode};
use crate::methods::Method;

type Served<T> = HandlerFuture<Result<T, CallFailure>>;
type ServeTyped<C> = Rc<dyn Fn(C, PeerId) -> Served<<C as PeerCall>::Response>>;
type ServeEncoded = Box<dyn Fn(Bytes, PeerId) -> Served<Vec<Bytes>>>;
type Receive = Box<dyn Fn(&[u8], PeerId) -> Result<(), BadMessage>>;

struct CallHandler {
    /// The [`ServeTyped`] of the call, for callers on this node, which encode nothing.
    typed: Box<dyn Any>,
    encoded: ServeEncoded,
}

#[derive(Default)]
struct CallHandlers(BTreeMap<Method, CallHandler>);

impl CallHandlers {
    fn insert(&mut self, method: Method, handler: CallHandler) {
        let earlier = self.0.insert(method, handler);
        assert!(earlier.is_none(), "peer method {method:?} is registered twice");
    }
}

/// A shard's access to the shards of all nodes. It holds the parts that serve calls weakly, because
/// most of them hold it.
pub struct Peers {
    pub(super) shard: ShardContext,
    pub(super) images: Images,
    pub(super) connections: OnceCell<Rc<rpc::Peers>>,
    pub(super) security: OnceCell<Rc<dyn rpc::Security>>,
    /// The views of nodes that are newer than the image.
    pub(super) sightings: RefCell<BTreeMap<metadata::NodeId, super::Sighting>>,
    calls: RefCell<CallHandlers>,
    messages: RefCell<BTreeMap<u16, Receive>>,
}

impl Peers {
    pub(crate) fn new(shard: &ShardContext, images: &Images) -> Rc<Peers> {
        shard.router.register(Peers {
            shard: shard.clone(),
            images: images.clone(),
            connections: OnceCell::new(),
            security: OnceCell::new(),
            sightings: RefCell::default(),
            calls: RefCell::default(),
            messages: RefCell::default(),
        })
    }

    /// Lets `part` serve the calls of type `C` on this shard, in bounded time.
    ///
    /// # Panics
    /// If the method has a handler. Every node registers every call at boot, so a duplicate fails
    /// each test that starts one.
    pub fn register<C: PeerCall, P: 'static>(
        &self,
        part: &Rc<P>,
        serve: impl AsyncFn(C, Rc<P>) -> C::Response + Copy + 'static,
    ) {
        self.register_fallible(part, async move |call: C, part, _| Ok(serve(call, part).await));
    }

    /// Like [`Peers::register`], for a handler that needs the caller or may fail.
    pub fn register_fallible<C: PeerCall, P: 'static>(
        &self,
        part: &Rc<P>,
        serve: impl AsyncFn(C, Rc<P>, PeerId) -> Result<C::Response, CallFailure> + Copy + 'static,
    ) {
        let part = Rc::downgrade(part);
        let typed: ServeTyped<C> = Rc::new(move |call, from| {
            let part = part.upgrade().ok_or_else(unknown::<C>);
            Box::pin(async move { serve(call, part?, from).await })
        });
        let serve = typed.clone();
        let encoded: ServeEncoded = Box::new(move |body, from| {
            let serve = serve.clone();
            Box::pin(async move { Ok(serve(C::decode(body)?, from).await?.encode()) })
        });
        self.calls.borrow_mut().insert(C::METHOD, CallHandler { typed: Box::new(typed), encoded });
    }

    /// Lets `part` receive the messages of type `M`, if this is the metadata shard.
    ///
    /// # Panics
    /// If the kind has a handler.
    pub fn register_message<M: PeerMessage, P: 'static>(
        &self,
        part: &Rc<P>,
        receive: impl Fn(M, Rc<P>, PeerId) + 'static,
    ) {
        if self.shard.id != METADATA_SHARD {
            return;
        }
        let part = Rc::downgrade(part);
        let receive: Receive = Box::new(move |body, from| {
            if let Some(part) = part.upgrade() {
                receive(decode(body)?, part, from);
            }
            Ok(())
        });
        let earlier = self.messages.borrow_mut().insert(M::KIND, receive);
        assert!(earlier.is_none(), "peer message kind {} is registered twice", M::KIND);
    }

    /// Calls a shard of this node or of another. `None` means that the call failed, or that another
    /// node did not respond within `limit`; it may still take effect.
    pub async fn call<C: PeerCall>(
        self: &Rc<Self>,
        to: PeerId,
        call: C,
        limit: Duration,
    ) -> Option<C::Response> {
        let response = match to.node == self.shard.node.node_id().0 {
            true => self.call_local(to.shard, call).await.map_err(CallError::Failed),
            false => self.call_remote(to, call, limit).await,
        };
        let failed =
            |error: &_| tracing::debug!(%to, method = ?C::METHOD, %error, "peer call failed");
        response.inspect_err(failed).ok()
    }

    /// Calls a shard of this node.
    ///
    /// # Errors
    /// The handler's failure.
    pub async fn call_local<C: PeerCall>(
        self: &Rc<Self>,
        to: ShardId,
        call: C,
    ) -> Result<C::Response, CallFailure> {
        let from = PeerId { node: self.shard.node.node_id().0, shard: self.shard.id };
        let serve = async move |there: Rc<Peers>| {
            let serve = there.typed_handler::<C>().ok_or_else(unknown::<C>)?;
            serve(call, from).await
        };
        self.on(to, serve).await
    }

    fn typed_handler<C: PeerCall>(&self) -> Option<ServeTyped<C>> {
        self.calls.borrow().0.get(&C::METHOD)?.typed.downcast_ref().cloned()
    }

    /// Calls a shard of another node.
    ///
    /// # Errors
    /// [`CallError`]; the call may still take effect.
    pub async fn call_remote<C: PeerCall>(
        &self,
        to: PeerId,
        call: C,
        limit: Duration,
    ) -> Result<C::Response, CallError> {
        let connections = self.connections().ok_or(SendError::UnknownNode(to.node))?;
        decode_response(connections.call(to, C::METHOD.number(), call.encode(), limit).await?)
    }

    /// Calls the metadata shard of whichever node listens at an address, and returns it too.
    ///
    /// # Errors
    /// [`CallError`]; the call may still take effect.
    pub async fn call_address<C: PeerCall>(
        &self,
        host: &str,
        port: u16,
        call: C,
        limit: Duration,
    ) -> Result<(PeerId, C::Response), CallError> {
        let standalone = || CallError::Unreachable("this node is standalone".to_owned());
        let connections = self.connections().ok_or_else(standalone)?;
        let call = connections.call_address(host, port, C::METHOD.number(), call.encode(), limit);
        let (peer, response) = call.await?;
        Ok((peer, decode_response(response)?))
    }

    /// Queues a message for the metadata shards of other nodes.
    pub fn send<M: PeerMessage>(&self, to: impl IntoIterator<Item = NodeId>, message: &M) {
        let Some(connections) = self.connections() else { return };
        let body = encode(message);
        for node in to {
            let peer = PeerId { node: node.0, shard: METADATA_SHARD };
            let _ = connections.send(peer, M::KIND, vec![body.clone()]);
        }
    }

    /// Serves a call as it arrived from another node; `None` if the method has no handler here.
    pub fn serve_encoded(
        &self,
        method: u16,
        from: PeerId,
        body: Bytes,
    ) -> Option<Served<Vec<Bytes>>> {
        Some((self.calls.borrow().0.get(&Method::from_number(method)?)?.encoded)(body, from))
    }

    /// Delivers a one-way message from another node.
    pub(crate) fn receive(&self, kind: u16, from: PeerId, body: &[u8]) -> Result<(), BadMessage> {
        match self.messages.borrow().get(&kind) {
            Some(receive) => receive(body, from),
            None => Err(BadMessage(format!("unexpected message kind {kind}"))),
        }
    }
}

impl Sharded for Peers {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

fn unknown<C: PeerCall>() -> CallFailure {
    CallFailure::unknown_method(C::METHOD.number())
}

/// Callers take `UNKNOWN_METHOD` for an older release, so a garbled response gets another code.
fn decode_response<T: Payload>(body: Bytes) -> Result<T, CallError> {
    T::decode(body).map_err(|failure| match failure.code {
        CallFailure::UNKNOWN_METHOD => CallFailure { code: INVALID_RESPONSE, ..failure }.into(),
        _ => failure.into(),
    })
}

#[cfg(test)]
mod tests {
    use replica::fixture::on_a_shard;
    use serde::{Deserialize, Serialize};

    use super::*;

    #[derive(Serialize, Deserialize)]
    struct Add(u8);

    impl PeerCall for Add {
        const METHOD: Method = Method::MeasureLoad;
        type Response = u8;
    }

    #[test]
    #[should_panic(expected = "peer method MeasureLoad is registered twice")]
    fn two_calls_cannot_share_a_method() {
        let mut handlers = CallHandlers::default();
        for _ in 0..2 {
            let encoded: ServeEncoded = Box::new(|_, _| Box::pin(async { Ok(vec![]) }));
            handlers.insert(Method::MeasureLoad, CallHandler { typed: Box::new(()), encoded });
        }
    }

    #[test]
    fn one_handler_serves_this_node_and_others_as_long_as_its_part_lives() {
        on_a_shard(|bench| async move {
            let (peers, part) = (Peers::new(&bench.shard.shard, &bench.shard.images), Rc::new(2u8));
            peers.register(&part, async |call: Add, part: Rc<u8>| call.0 + *part);
            let from = PeerId { node: 2, shard: ShardId(0) };
            let serve = |body| peers.serve_encoded(240, from, Bytes::from_static(body)).unwrap();
            assert_eq!(peers.call_local(ShardId(0), Add(3)).await, Ok(5));
            assert_eq!(serve(&[3]).await.unwrap().concat(), [5]);
            assert_eq!(serve(&[]).await.unwrap_err().code, CallFailure::UNKNOWN_METHOD);
            drop(part);
            assert_eq!(serve(&[3]).await.unwrap_err(), unknown::<Add>());
        });
    }

    #[test]
    fn a_garbled_response_is_not_taken_for_an_older_release() {
        let error = decode_response::<u8>(Bytes::new()).unwrap_err();
        assert!(matches!(error, CallError::Failed(CallFailure { code: INVALID_RESPONSE, .. })));
    }
}
