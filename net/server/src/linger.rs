//! A lingering close, for a client that may still have responses to receive.
//!
//! Closing a socket with unread input resets the connection, which can destroy responses in flight.
//! So further input is read and discarded until the client closes or a timeout expires.

use std::{
    future::poll_fn,
    io,
    task::{Context, Poll},
    time::Duration,
};

use bytes::BytesMut;
use runtime::{task::yield_if_needed, time::timeout};
use transport::Stream;

use crate::{deadlines::ConnectionDeadlines, shard_state::ShardState};

/// How long a client that keeps sending has to notice the close.
const LINGER: Duration = Duration::from_secs(1);
const READ_BYTES: usize = 4 << 10;

/// Waits for the client to close, then shuts the socket down.
pub async fn linger(shard: &ShardState, deadlines: &ConnectionDeadlines, transport: &Stream) {
    let drain = drain(|into, cx| {
        deadlines.set_waker(cx);
        match shard.is_abandoned() {
            true => Poll::Ready(Ok(0)),
            false => transport.poll_read(into, cx),
        }
    });
    let _ = timeout(LINGER, drain).await;
    transport.shut_down();
}

/// Reads to the end of a stream, which the client may fill as fast as this reads.
async fn drain(mut read: impl FnMut(&mut BytesMut, &mut Context<'_>) -> Poll<io::Result<usize>>) {
    let mut dropped = BytesMut::with_capacity(READ_BYTES);
    while matches!(poll_fn(|cx| read(&mut dropped, cx)).await, Ok(1..)) {
        dropped.clear();
        yield_if_needed().await;
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, rc::Rc};

    use runtime::{
        block_on,
        task::{Class, spawn},
    };

    use super::*;

    #[test]
    fn other_tasks_run_while_a_client_never_stops_sending() {
        block_on(async {
            let other_ran = Rc::new(Cell::new(false));
            let other = Rc::clone(&other_ran);
            spawn(Class::Latency, async move { other.set(true) }).detach();
            // Bounded, so that a drain that never yields fails the test instead of hanging it.
            let mut reads = 0..100_000_000;
            drain(|_, _| match other_ran.get() || reads.next().is_none() {
                true => Poll::Ready(Ok(0)),
                false => Poll::Ready(Ok(READ_BYTES)),
            })
            .await;
            assert!(other_ran.get());
        });
    }
}
