//! One connection: its TLS handshake, its version of HTTP, and its deadline.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{sleep, sleep_until};
use tokio_rustls::TlsAcceptor;

use crate::activity::{Activity, Entered};
use crate::exchange::Exchanges;
use crate::http2;
use crate::incoming::Incoming;
use crate::rejected_certificates::log_failed_handshake;
use crate::server::Site;
use crate::service::{Peer, Service};
use crate::socket::Socket;

/// How a client begins that knows the port to speak HTTP/2 without TLS, as gRPC's do.
const HTTP2_PREFACE: &[u8] = b"PRI *";
const PREFACE_PAUSE: Duration = Duration::from_millis(20);
const HTTP2_PROTOCOL: &[u8] = b"h2";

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

async fn serve_requests<S: Service>(
    stream: impl AsyncRead + AsyncWrite + Unpin + 'static,
    exchanges: Exchanges<S>,
    is_http2: bool,
    silent: Entered,
) {
    let exchanges = Rc::new(exchanges);
    // Boxed, so that a connection pays only for the state of its own version.
    let served = match is_http2 {
        true => Box::pin(http2::serve(stream, &exchanges, silent)).await.map_err(|e| e.to_string()),
        false => Box::pin(serve_http1(stream, &exchanges, silent)).await.map_err(|e| e.to_string()),
    };
    if let Err(error) = served {
        tracing::debug!(%error, "HTTP connection failed");
    }
    exchanges.unflushed.take();
}

/// While the node stops, each response announces the end. Closing an idle connection would race with
/// its client.
async fn serve_http1<S: Service>(
    stream: impl AsyncRead + AsyncWrite + Unpin + 'static,
    exchanges: &Rc<Exchanges<S>>,
    silent: Entered,
) -> hyper::Result<()> {
    let (shared, silent) = (exchanges.clone(), std::cell::Cell::new(Some(silent)));
    let service = service_fn(move |request: hyper::Request<_>| {
        let (exchanges, silent) = (shared.clone(), silent.take());
        // Boxed, so that an idle connection does not hold the state of a request.
        Box::pin(async move {
            drop(silent);
            Ok::<_, Infallible>(exchanges.run(request.map(Incoming::Http1)).await)
        })
    });
    let (mut builder, limits) = (http1::Builder::new(), &exchanges.site.limits);
    // Some probes shut down their sending side as soon as the request is out.
    builder.half_close(true).max_buf_size(limits.head_bytes_max).header_read_timeout(None);
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    poll_fn(|cx| {
        let polled = connection.as_mut().poll(cx);
        exchanges.note_polled();
        polled
    })
    .await
}
