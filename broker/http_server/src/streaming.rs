//! Response bodies that are written after their head has been sent. Lives on a port's threads.
//!
//! A stream holds one chunk besides those in hyper's buffer. Each chunk that hyper takes renews the
//! connection's deadline, so a stream ends when its client stops reading or its writer is silent.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use tokio::sync::mpsc;

use crate::Response;

/// Writes the body of a [`streamed`] response. Dropping it ends the body.
pub struct BodySender(mpsc::Sender<Bytes>);

impl BodySender {
    /// Waits until the connection has room for `chunk`. Returns false if it has been closed.
    pub async fn send(&self, chunk: Bytes) -> bool {
        self.0.send(chunk).await.is_ok()
    }

    /// Whether the connection has been closed. A client's departure is noticed by writing to it.
    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }
}

/// The extension that marks a streamed response.
#[derive(Clone)]
struct Chunks(Arc<Mutex<mpsc::Receiver<Bytes>>>);

/// A response without a length. The handler returns it, and writes the body from a task of its own.
pub fn streamed() -> (BodySender, Response) {
    let (sender, receiver) = mpsc::channel(1);
    let mut response = Response::default();
    response.extensions_mut().insert(Chunks(Arc::new(Mutex::new(receiver))));
    (BodySender(sender), response)
}

/// The chunks of a [`streamed`] response.
pub(crate) fn take_chunks(response: &mut Response) -> Option<mpsc::Receiver<Bytes>> {
    Arc::into_inner(response.extensions_mut().remove::<Chunks>()?.0)?.into_inner().ok()
}
