//! One HTTP/1 connection: its requests, their size limits and its deadline.

use std::cell::Cell;
use std::convert::Infallible;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::StatusCode;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

use crate::Limits;

/// A request with its whole body.
pub type Request = hyper::Request<Bytes>;
/// A response with its whole body.
pub type Response = hyper::Response<Bytes>;

/// The routes of a listener. All its connections share one thread, so a handler must not block.
pub trait Handler: Send + 'static {
    /// The response to one request.
    fn respond(&self, request: Request) -> impl Future<Output = Response>;

    /// The TLS configuration for the next connection, or `None` for plain HTTP.
    fn tls(&self) -> Option<Arc<ServerConfig>> {
        None
    }
}

/// When a connection was accepted or its last request head arrived.
pub(crate) type LastActive = Rc<Cell<Instant>>;

/// Serves requests until the client leaves, the connection fails or its deadline passes.
pub(crate) async fn run(
    stream: TcpStream,
    handler: &impl Handler,
    limits: Limits,
    last_active: LastActive,
) {
    let Some(config) = handler.tls() else {
        return serve_requests(stream, handler, limits, last_active).await;
    };
    let deadline = last_active.get() + limits.connection_timeout;
    match timeout_at(deadline, TlsAcceptor::from(config).accept(stream)).await {
        Ok(Ok(stream)) => serve_requests(stream, handler, limits, last_active).await,
        Ok(Err(error)) => tracing::debug!(%error, "TLS handshake on the HTTP port failed"),
        Err(_) => {}
    }
}

async fn serve_requests(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    handler: &impl Handler,
    limits: Limits,
    last_active: LastActive,
) {
    let service = service_fn(|request| {
        last_active.set(Instant::now());
        async move { Ok::<_, Infallible>(respond(request, handler, limits).await.map(Full::new)) }
    });
    let mut builder = http1::Builder::new();
    // Some probes shut down their sending side as soon as the request is out.
    builder.half_close(true).max_buf_size(limits.head_bytes_max).header_read_timeout(None);
    let mut connection = builder.serve_connection(TokioIo::new(stream), service);
    loop {
        let since = last_active.get();
        match timeout_at(since + limits.connection_timeout, &mut connection).await {
            Ok(Ok(())) => return,
            Ok(Err(error)) => return tracing::debug!(%error, "HTTP connection failed"),
            Err(_) if last_active.get() == since => return,
            Err(_) => {}
        }
    }
}

async fn respond(
    request: hyper::Request<Incoming>,
    handler: &impl Handler,
    limits: Limits,
) -> Response {
    let (head, body) = request.into_parts();
    let status = match Limited::new(body, limits.body_bytes_max).collect().await {
        Ok(body) => return handler.respond(Request::from_parts(head, body.to_bytes())).await,
        Err(error) if error.is::<LengthLimitError>() => StatusCode::PAYLOAD_TOO_LARGE,
        Err(_) => StatusCode::BAD_REQUEST,
    };
    let mut response = Response::default();
    *response.status_mut() = status;
    response
}
