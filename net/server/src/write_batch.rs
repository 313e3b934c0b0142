//! Writes one batch of responses to a connection.

use std::{cell::RefCell, future::poll_fn, io, pin::pin, task::Poll};

use bytes::Bytes;
use runtime::{task::yield_if_needed, time::Instant};
use transport::Stream;

use crate::{deadlines::ConnectionDeadlines, responses::ResponseQueue};

/// Watches one write for a client that does not read. Its responses are then copied: otherwise each
/// small slice could pin a whole cache slab for as long as a slow consumer takes.
struct StallWatch<'a> {
    deadlines: &'a ConnectionDeadlines,
    /// Whether the next wait counts as a stall.
    detaches_early: bool,
    /// Since when the write has waited, if it had to.
    blocked: Option<Instant>,
}

impl StallWatch<'_> {
    fn new(deadlines: &ConnectionDeadlines, detaches_early: bool) -> StallWatch<'_> {
        deadlines.stalled.set(false);
        StallWatch { deadlines, detaches_early, blocked: None }
    }

    /// Returns the result of the write, or `None` if the responses are to be copied first.
    fn check<T>(&mut self, write: Poll<T>) -> Poll<Option<T>> {
        if write.is_ready() {
            return write.map(Some);
        }

        self.blocked.get_or_insert_with(Instant::now);

        let has_stalled = self.deadlines.stalled.take();
        let detaches_early = std::mem::take(&mut self.detaches_early);
        if has_stalled || detaches_early { Poll::Ready(None) } else { Poll::Pending }
    }
}

/// Writes all of `batch`. Returns since when the write has waited, if it had to.
pub async fn write_batch(
    stream: &Stream,
    deadlines: &ConnectionDeadlines,
    queued: &RefCell<ResponseQueue>,
    batch: &mut Vec<Bytes>,
    detaches_early: bool,
) -> io::Result<Option<Instant>> {
    let mut watch = StallWatch::new(deadlines, detaches_early);
    let mut is_detached = false;

    loop {
        let written = {
            let mut writing = pin!(stream.write_all(batch));
            poll_fn(|cx| watch.check(writing.as_mut().poll(cx))).await
        };
        if let Some(written) = written {
            return written.map(|()| watch.blocked);
        }

        // The batch is copied only once, but more responses may be queued before the next stall.
        if !is_detached {
            is_detached = true;
            for part in batch.iter_mut() {
                *part = Bytes::copy_from_slice(part);
            }
        }
        detach(queued).await;
    }
}

async fn detach(queued: &RefCell<ResponseQueue>) {
    while queued.borrow_mut().detach_next() {
        yield_if_needed().await;
    }
}

#[cfg(test)]
mod tests {
    use runtime::net::{TcpListener, TcpStream};

    use super::*;
    use crate::service::Outcome;

    /// More than the buffers of both sockets take.
    const BATCH_BYTES: usize = 16 << 20;

    #[test]
    fn a_write_that_has_to_wait_detaches_the_queued_responses_if_memory_is_tight() {
        runtime::block_on(async {
            let listener = TcpListener::bind("127.0.0.1:0".parse().unwrap(), 1).unwrap();
            for detaches_early in [false, true] {
                let _client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
                let socket = listener.accept().await.unwrap().0;
                socket.set_buffer_sizes(Some(4096), None).unwrap();
                let (stream, slab) = (Stream::plain(socket), Bytes::from(vec![5; 4096]));
                let queued = RefCell::new(ResponseQueue::default());
                queued.borrow_mut().push(Outcome::Frame(slab.slice(..1)));
                let deadlines = ConnectionDeadlines::new(Instant::now());
                let mut batch = vec![Bytes::from(vec![7; BATCH_BYTES])];
                let mut write =
                    pin!(write_batch(&stream, &deadlines, &queued, &mut batch, detaches_early));
                assert!(poll_fn(|cx| Poll::Ready(write.as_mut().poll(cx))).await.is_pending());
                assert_eq!(slab.is_unique(), detaches_early);

                deadlines.stalled.set(true);
                assert!(poll_fn(|cx| Poll::Ready(write.as_mut().poll(cx))).await.is_pending());
                assert!(slab.is_unique());
            }
        });
    }
}
