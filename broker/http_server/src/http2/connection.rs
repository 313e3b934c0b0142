//! The task of one connection: it starts requests, announces windows, and ends with GOAWAY.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use context::HttpDrain;
use h2::Reason;
use h2::server::{Builder, Connection};
use hyper::header::{CONTENT_TYPE, HeaderMap};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Notify;
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep};

use super::input::Input;
use super::stream;
use super::windows::{CONNECTION_WINDOW_BYTES, STREAM_WINDOW_BYTES_MIN, Windows};
use crate::activity::Entered;
use crate::exchange::Exchanges;
use crate::service::Service;

/// A gRPC client keeps its connection for ever, and would never return to a restarted node. Other
/// connections have no maximum age, because a consumer instance may rely on staying with its node.
pub(crate) const GRPC_AGE_MAX: Duration = Duration::from_secs(300);
/// The requests of one connection at a time. The specification advises at least this many.
const STREAMS_MAX: u32 = 100;
const SEND_BUFFER_BYTES: usize = 32 << 10;
/// What is read before the requests' tasks run. Until then, no budget counts it.
const READ_BYTES_MAX: usize = 64 << 10;
/// For `h2`'s bookkeeping of small frames. Its default grows with the connection's window.
const SMALL_FRAMES_BYTES_MAX: usize = 256 << 10;
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Sends GOAWAY also when its task is dropped, so the client knows which requests it can repeat.
struct Open<T: AsyncRead + AsyncWrite + Unpin>(Connection<Input<T>, Bytes>);

impl<T: AsyncRead + AsyncWrite + Unpin> Drop for Open<T> {
    fn drop(&mut self) {
        self.0.abrupt_shutdown(Reason::NO_ERROR);
        let _ = self.0.poll_closed(&mut Context::from_waker(Waker::noop()));
    }
}

/// `silent` is dropped with the first request.
pub(crate) async fn serve<S: Service>(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    exchanges: &Rc<Exchanges<S>>,
    silent: Entered,
) -> Result<(), h2::Error> {
    let (site, allowance) = (&exchanges.site, Rc::new(Cell::new(READ_BYTES_MAX)));
    let handshake = Builder::new()
        .max_concurrent_streams(STREAMS_MAX)
        .max_header_list_size(site.limits.head_bytes_max as u32)
        .initial_window_size(STREAM_WINDOW_BYTES_MIN as u32)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .data_frame_budget(SMALL_FRAMES_BYTES_MAX)
        .max_send_buffer_size(SEND_BUFFER_BYTES)
        .handshake(Input::new(stream, allowance.clone()));
    let Open(connection) = &mut Open(handshake.await?);
    let windows = Rc::new(RefCell::new(Windows::new(&site.budget, site.limits.body_bytes_max)));
    let (mut silent, mut announced_bytes) = (Some(silent), STREAM_WINDOW_BYTES_MIN);
    // Clients that connected together leave at different times.
    let percent = 80 + u32::from(exchanges.peer.address.port()) % 21;
    let old_at = Instant::now() + site.grpc_age_max * percent / 100;
    // A node that stops waits until its GOAWAY is written.
    let (mut unannounced, stop) = (site.drain.accept(), stop_signal(&site.drain));
    let mut stopped = pin!(stop.notified());
    poll_fn(|cx| {
        let is_stopping = site.drain.has_begun() || stopped.as_mut().poll(cx).is_ready();
        if is_stopping {
            connection.graceful_shutdown();
        }
        // A change fails until the client has acknowledged the one before.
        let bytes = windows.borrow().stream_bytes();
        if bytes != announced_bytes && connection.set_initial_window_size(bytes as u32).is_ok() {
            announced_bytes = bytes;
        }
        allowance.set(READ_BYTES_MAX);
        while let Poll::Ready(accepted) = connection.poll_accept(cx)? {
            let Some((request, reply)) = accepted else { return Poll::Ready(Ok(())) };
            if is_grpc(request.headers()) && Instant::now() >= old_at {
                connection.graceful_shutdown();
            }
            let (exchanges, windows, silent) = (exchanges.clone(), windows.clone(), silent.take());
            spawn_local(async move {
                drop(silent);
                stream::run(exchanges, windows, request, reply).await;
            });
        }
        exchanges.note_polled();
        unannounced.take_if(|_| is_stopping);
        Poll::Pending
    })
    .await
}

fn is_grpc(headers: &HeaderMap) -> bool {
    headers.get(CONTENT_TYPE).is_some_and(|it| it.as_bytes().starts_with(b"application/grpc"))
}

/// Notified when the node begins to stop. The connections of a thread share one timer.
fn stop_signal(drain: &Arc<HttpDrain>) -> Rc<Notify> {
    thread_local!(static SIGNAL: RefCell<Weak<Notify>> = const { RefCell::new(Weak::new()) });
    SIGNAL.with_borrow(Weak::upgrade).unwrap_or_else(|| {
        let signal = Rc::new(Notify::new());
        SIGNAL.set(Rc::downgrade(&signal));
        let (drain, watched) = (drain.clone(), signal.clone());
        spawn_local(async move {
            while !drain.has_begun() && Rc::strong_count(&watched) > 1 {
                sleep(STOP_CHECK_INTERVAL).await;
            }
            watched.notify_waiters();
        });
        signal
    })
}
