//! Writes one batch of responses to a connection.

use std::{cell::RefCell, future::poll_fn, io, pin::pin, task::Poll};

use bytes::Bytes;
use runtime::task::yield_if_needed;
use transport::Stream;

use crate::{deadlines::ConnectionDeadlines, responses::ResponseQueue};

/// Writes all of `batch`. If the client stalls, its responses are copied: otherwise each small
/// slice could pin a whole cache slab for as long as a slow consumer takes.
pub async fn write_batch(
    stream: &Stream,
    deadlines: &ConnectionDeadlines,
    queued: &RefCell<ResponseQueue>,
    batch: &mut Vec<Bytes>,
    detaches_early: bool,
) -> io::Result<()> {
    let mut is_detached = false;
    deadlines.stalled.set(false);
    loop {
        let written = {
            let mut writing = pin!(stream.write_all(batch));
            poll_fn(|cx| match writing.as_mut().poll(cx) {
                Poll::Pending if deadlines.stalled.take() => Poll::Ready(None),
                Poll::Pending if detaches_early && !is_detached => Poll::Ready(None),
                polled => polled.map(Some),
            })
            .await
        };
        if let Some(written) = written {
            return written;
        }
        if !std::mem::replace(&mut is_detached, true) {
            batch.iter_mut().for_each(|part| *part = Bytes::copy_from_slice(part));
        }
        while queued.borrow_mut().detach_next() {
            yield_if_needed().await;
        }
    }
}
