//! Writes one batch of responses, or one range of a file, to a connection.

use std::{cell::RefCell, future::poll_fn, io, pin::pin, task::Poll};

use bytes::Bytes;
use runtime::{fs::FileRange, task::yield_if_needed, time::Instant};
use transport::Stream;

use crate::{deadlines::ConnectionDeadlines, responses::ResponseQueue};

/// Like [`write_batch`], for a range of a file.
pub async fn write_file(
    stream: &Stream,
    deadlines: &ConnectionDeadlines,
    queued: &RefCell<ResponseQueue>,
    range: FileRange,
) -> io::Result<Option<Instant>> {
    let (mut writing, mut blocked) = (pin!(stream.write_file(range)), None);
    deadlines.stalled.set(false);
    poll_fn(|cx| {
        let written = writing.as_mut().poll(cx);
        if written.is_pending() {
            blocked.get_or_insert_with(Instant::now);
            if deadlines.stalled.take() {
                while queued.borrow_mut().detach_next() {}
            }
        }
        written
    })
    .await?;
    Ok(blocked)
}

/// Writes all of `batch`. If the client stalls, its responses are copied: otherwise each small
/// slice could pin a whole cache slab for as long as a slow consumer takes. Returns since when the
/// write has waited, if it had to.
pub async fn write_batch(
    stream: &Stream,
    deadlines: &ConnectionDeadlines,
    queued: &RefCell<ResponseQueue>,
    batch: &mut Vec<Bytes>,
    detaches_early: bool,
) -> io::Result<Option<Instant>> {
    let (mut is_detached, mut blocked) = (false, None);
    deadlines.stalled.set(false);
    loop {
        let written = {
            let mut writing = pin!(stream.write_all(batch));
            poll_fn(|cx| {
                if let Poll::Ready(written) = writing.as_mut().poll(cx) {
                    return Poll::Ready(Some(written));
                }
                blocked.get_or_insert_with(Instant::now);
                let detaches = deadlines.stalled.take() || (detaches_early && !is_detached);
                if detaches { Poll::Ready(None) } else { Poll::Pending }
            })
            .await
        };
        if let Some(written) = written {
            return written.map(|()| blocked);
        }
        if !std::mem::replace(&mut is_detached, true) {
            batch.iter_mut().for_each(|part| *part = Bytes::copy_from_slice(part));
        }
        while queued.borrow_mut().detach_next() {
            yield_if_needed().await;
        }
    }
}
