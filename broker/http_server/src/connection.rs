//! One connection: its TLS handshake, its version of HTTP, and its deadline.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{sleep, sleep_until};
use tokio_rustls::TlsAcceptor;

use crate::activity::{Activity, Entered};
use crate::exchange::Exchanges;
use crate::rejected_certificates::log_failed_handshake;
use crate::server::Site;
use crate::service::{Peer, Service};
use crate::socket::Socket;

/// How a client begins that knows the port to speak HTTP/2 without TLS, as gRPC's do.
const HTTP2_PREFACE: &[u8] = b"PRI *";
const PREFACE_PAUSE: Duration = Duration::from_millis(20);
const HTTP2_PROTOCOL: &[u8] = b"h2";
/// The requests of one connection at a time. The specification advises at least this many.
const HTTP2_STREAMS_MAX: u32 = 100;
/// What a client may send before it is read. One request that waits leaves half to the others.
const HTTP2_STREAM_WINDOW_BYTES: u32 = 128 << 10;
const HTTP2_SEND_BUFFER_BYTES: usize = 32 << 10;

/// Serves requests until the client leaves, or the connection fails, expires or is evicted.
/// `silent` keeps it in its stage until its first request.
pub(crate) async fn run<S: Service>(
    stream: TcpStream,
    service: Rc<S>,
    site: Arc<Site>,
    activity: Arc<Activity>,
    silent: Entered,
) {
    let expired = async {
        let deadline = || activity.since() + site.limits.connection_timeout;
        while deadline().elapsed().is_zero() {
            sleep_until(deadline()).await;
        }
    };
    let served = pin!(negotiate(stream, service, &site, &activity, silent));
    select(select(pin!(activity.close.notified()), served), pin!(expired)).await;
}

async fn negotiate<S: Service>(
    stream: TcpStream,
    service: Rc<S>,
    site: &Arc<Site>,
    activity: &Arc<Activity>,
    silent: Entered,
) {
    let Ok(mut address) = stream.peer_addr() else { return };
    address.set_ip(address.ip().to_canonical());
    let _ = stream.set_nodelay(true);
    let tls = (site.tls)();
    let has_preface = site.has_http2 && tls.is_none() && begins_with_preface(&stream).await;
    let socket = Socket::new(stream);
    let mut exchanges = Exchanges {
        service,
        site: site.clone(),
        activity: activity.clone(),
        socket: socket.clone(),
        peer: Peer { address, certificate: None },
        unflushed: Rc::default(),
        pending: 0.into(),
    };
    let Some(mut config) = tls else {
        return serve_requests(socket, exchanges, has_preface, silent).await;
    };
    if site.has_http2 {
        let protocols = [HTTP2_PROTOCOL, b"http/1.1", b"http/1.0"];
        Arc::make_mut(&mut config).alpn_protocols = protocols.map(Vec::from).into();
    }
    // Boxed, so that connections without TLS do not pay for its state.
    let secured = Box::pin(async {
        match TlsAcceptor::from(config).accept(socket).await {
            Ok(stream) => {
                let session = stream.get_ref().1;
                let chain = session.peer_certificates().unwrap_or_default();
                exchanges.peer.certificate = (!chain.is_empty()).then(|| Arc::from(chain));
                let is_http2 = session.alpn_protocol() == Some(HTTP2_PROTOCOL);
                serve_requests(Box::new(stream), exchanges, is_http2, silent).await;
            }
            Err(error) => log_failed_handshake(address, &error),
        }
    });
    secured.await;
}

async fn begins_with_preface(stream: &TcpStream) -> bool {
    let mut first = [0; HTTP2_PREFACE.len()];
    loop {
        match stream.peek(&mut first).await {
            Ok(read @ 1..) if HTTP2_PREFACE.starts_with(&first[..read]) => {
                if read == first.len() {
                    return true;
                }
                sleep(PREFACE_PAUSE).await;
            }
            _ => return false,
        }
    }
}

/// Runs the requests of an HTTP/2 connection on its thread.
#[derive(Clone, Copy)]
struct LocalExecutor;

impl<F: Future + 'static> hyper::rt::Executor<F> for LocalExecutor {
    fn execute(&self, future: F) {
        tokio::task::spawn_local(future);
    }
}

async fn serve_requests<S: Service>(
    stream: impl AsyncRead + AsyncWrite + Unpin + 'static,
    exchanges: Exchanges<S>,
    is_http2: bool,
    silent: Entered,
) {
    let (exchanges, silent) = (Rc::new(exchanges), std::cell::Cell::new(Some(silent)));
    let (shared, site, stream) = (exchanges.clone(), &exchanges.site, TokioIo::new(stream));
    let service = service_fn(move |request| {
        let (exchanges, silent) = (shared.clone(), silent.take());
        // Boxed, so that an idle connection does not hold the state of a request.
        Box::pin(async move {
            drop(silent);
            Ok::<_, Infallible>(exchanges.run(request).await)
        })
    });
    let served = if is_http2 {
        let mut builder = http2::Builder::new(LocalExecutor);
        builder
            .max_concurrent_streams(HTTP2_STREAMS_MAX)
            .max_header_list_size(site.limits.head_bytes_max as u32)
            .initial_stream_window_size(HTTP2_STREAM_WINDOW_BYTES)
            .initial_connection_window_size(2 * HTTP2_STREAM_WINDOW_BYTES)
            .max_send_buf_size(HTTP2_SEND_BUFFER_BYTES);
        let connection = Box::pin(builder.serve_connection(stream, service));
        drive(connection, &exchanges, http2::Connection::graceful_shutdown).await
    } else {
        let mut builder = http1::Builder::new();
        // Some probes shut down their sending side as soon as the request is out.
        builder.half_close(true).max_buf_size(site.limits.head_bytes_max).header_read_timeout(None);
        // Each response announces the end. Closing an idle connection would race with its client.
        drive(Box::pin(builder.serve_connection(stream, service)), &exchanges, |_| ()).await
    };
    if let Err(error) = served {
        tracing::debug!(%error, "HTTP connection failed");
    }
    exchanges.unflushed.take();
}

/// Polls `connection`, and calls `announce_end` once the node stops.
async fn drive<S, C: Future>(
    mut connection: Pin<Box<C>>,
    exchanges: &Exchanges<S>,
    announce_end: fn(Pin<&mut C>),
) -> C::Output {
    let mut announce_end = Some(announce_end);
    poll_fn(|cx| {
        if let Some(announce) = announce_end.take_if(|_| exchanges.site.drain.has_begun()) {
            announce(connection.as_mut());
        }
        let polled = connection.as_mut().poll(cx);
        // hyper writes all it has before it returns, unless the socket is full.
        if !exchanges.socket.is_full() {
            exchanges.unflushed.borrow_mut().clear();
        }
        polled
    })
    .await
}
