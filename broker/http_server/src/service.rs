//! What serves the requests of a port: a [`Service`] reads bodies itself, and a [`Handler`] gets
//! them whole.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use tokio_rustls::rustls::pki_types::CertificateDer;

use crate::Limits;
use crate::body::Body;
use crate::budget::{Budget, Owner};

/// Bodies up to this size are bounded by the number of connections, and never wait.
pub(crate) const SMALL_BYTES_MAX: usize = 16 << 10;

/// The client of a connection.
#[derive(Clone, Debug)]
pub struct Peer {
    /// Where it connects from.
    pub address: SocketAddr,
    /// The certificate that it has proven in the TLS handshake, followed by its chain.
    pub certificate: Option<Arc<[CertificateDer<'static>]>>,
}

/// A request with its whole body, or only its head. Its extensions are its [`Peer`] and its
/// `Presence`.
pub type Request = hyper::Request<Bytes>;
/// A response with its whole body.
pub type Response = hyper::Response<Bytes>;

/// An extension of a response that reports a change. If its body finds no memory, this small one is
/// sent with the same status. Status 503 would make the client repeat the change.
#[derive(Clone)]
pub struct ShortBody(pub Bytes);

/// An extension of a response, with the headers that follow its body.
#[derive(Clone)]
pub struct Trailers(pub HeaderMap);

/// The routes of a port on one of its threads. Connections share that thread, so none may block.
pub trait Service: Send + 'static {
    /// The response to one request.
    fn respond(&self, head: Request, body: Body) -> impl Future<Output = Response>;

    /// The response to a request that the server itself has rejected.
    fn reject(&self, head: &Request, status: StatusCode, message: &str) -> Response;
}

/// Like a [`Service`], for routes that need the whole body of each request.
pub trait Handler: Send + 'static {
    /// The response to one request.
    fn respond(&self, request: Request) -> impl Future<Output = Response>;

    /// May reject a request by its head, before its large body takes memory that others need.
    fn screen(&self, _head: &Request) -> impl Future<Output = Option<Response>> {
        async { None }
    }

    /// The limit of a route that [`Handler::screen`] must leave open to anyone. Its bodies take
    /// nothing from [`Limits::bodies_bytes_max`], so only this and the connections bound them.
    fn own_body_bytes_max(&self, _head: &Request) -> Option<usize> {
        None
    }

    /// The response to a request whose body is too large or incomplete, or finds no memory, or that
    /// arrives while the node stops. `head` is the request without its body.
    fn reject(&self, _head: &Request, status: StatusCode, message: &str) -> Response {
        let mut response = Response::new(format!("{message}\n").into());
        *response.status_mut() = status;
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
        response
    }
}

/// Collects the bodies for a [`Handler`].
pub(crate) struct WholeBodies<H> {
    handler: H,
    pub budget: Arc<Budget>,
    body_bytes_max: usize,
    /// Leaves half of the budget to responses.
    owner: Owner,
}

impl<H> WholeBodies<H> {
    pub fn new(handler: H, limits: &Limits) -> WholeBodies<H> {
        let Limits { body_bytes_max, bodies_bytes_max, body_wait_max, .. } = *limits;
        let budget = Budget::new(2 * bodies_bytes_max.max(body_bytes_max), body_wait_max, drop);
        let owner = Owner { name: "bodies".into(), multiple: 1 };
        WholeBodies { handler, budget, body_bytes_max, owner }
    }
}

impl<H: Handler> Service for WholeBodies<H> {
    async fn respond(&self, head: Request, body: Body) -> Response {
        let own_bytes_max = self.handler.own_body_bytes_max(&head);
        let free_bytes = own_bytes_max.unwrap_or(SMALL_BYTES_MAX);
        if body.length().is_none_or(|bytes| bytes > free_bytes as u64)
            && let Some(rejection) = self.handler.screen(&head).await
        {
            return rejection;
        }
        let memory = self.budget.reservation(vec![self.owner.clone()]);
        let bytes_max = own_bytes_max.unwrap_or(self.body_bytes_max);
        match body.collect(&memory, free_bytes, bytes_max).await {
            Ok(body) => self.handler.respond(head.map(|_| body)).await,
            Err(error) => self.handler.reject(&head, error.status(), &error.to_string()),
        }
    }

    fn reject(&self, head: &Request, status: StatusCode, message: &str) -> Response {
        self.handler.reject(head, status, message)
    }
}
