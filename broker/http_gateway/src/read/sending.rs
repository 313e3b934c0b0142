//! Writes a page to its connection, so that a client that stalls keeps its memory only while no other
//! client needs it.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{Either, select};
use http_server::{BodySender, Bytes, Charge};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::fetcher::Fetcher;

/// A connection holds about three pieces, which the fixed memory of its request stands for.
const PIECE_BYTES: usize = 16 << 10;
/// A page that takes longer than this loses the buffers behind it first.
const BUFFERS_TIME_MAX: Duration = Duration::from_secs(1);

/// What a reader sends next.
pub(crate) struct Text {
    pub bytes: Bytes,
    /// `None` for a few bytes that the gateway itself has to say.
    pub(super) memory: Option<Charge>,
}

impl From<String> for Text {
    fn from(text: String) -> Text {
        Text { bytes: text.into(), memory: None }
    }
}

/// Returns false if only a part of `text` has been sent; the response must end then. Frees the
/// buffers of `fetcher` if the client is slow.
pub(crate) async fn send_page(fetcher: &mut Fetcher, sender: &BodySender, text: Text) -> bool {
    let mut sent = pin!(async {
        for piece in text.bytes.chunks(PIECE_BYTES) {
            // A slice would keep the whole page in memory.
            if !sender.send(Bytes::copy_from_slice(piece)).await {
                return false;
            }
        }
        true
    });
    if let Ok(is_sent) = timeout_at(Instant::now() + BUFFERS_TIME_MAX, sent.as_mut()).await {
        return is_sent;
    }
    fetcher.release();
    let evicted = Arc::new(Notify::new());
    if let Some(memory) = &text.memory {
        memory.reservation().depend_on_client(Instant::now(), text.bytes.len(), &evicted);
    }
    matches!(select(pin!(evicted.notified()), sent).await, Either::Right((true, _)))
}
