//! Lets blocking work find out that nobody waits for its result any more.

use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::timeout;

use crate::Request;
use crate::socket::Socket;

/// A client that only shuts down its sending side looks like one that has gone, so it is served if
/// that takes less than this.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Whether the client of a request is still connected.
#[derive(Clone, Debug, Default)]
pub struct Presence(Option<Weak<()>>);

impl Presence {
    /// A request that came over no connection always has its client.
    pub fn of(request: &Request) -> Presence {
        request.extensions().get::<Presence>().cloned().unwrap_or_default()
    }

    /// False once the connection has been closed by either side.
    pub fn has_client(&self) -> bool {
        self.0.as_ref().is_none_or(|alive| alive.strong_count() > 0)
    }
}

/// Awaits the response that `respond` makes, and meanwhile watches the socket. hyper does not read
/// from a connection with a pending response if half-closed ones are allowed.
pub(crate) async fn watching<F: Future>(
    socket: &Socket,
    respond: impl FnOnce(Presence) -> F,
) -> F::Output {
    let alive = Arc::new(());
    let mut response = pin!(respond(Presence(Some(Arc::downgrade(&alive)))));
    loop {
        match timeout(CHECK_INTERVAL, response.as_mut()).await {
            Ok(response) => return response,
            Err(_) if socket.is_closed() => break,
            Err(_) => {}
        }
    }
    drop(alive);
    response.await
}
