//! The body of one request, between `h2` and its reader, which may be in another task.
//!
//! A body whose unread bytes find no memory is dropped, and its reader gets that shortage.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::task::AtomicWaker;
use h2::RecvStream;

use super::windows::Windows;
use crate::body::BodyError;

/// Smaller frames are joined up to this size.
const PIECE_BYTES_MAX: usize = 16 << 10;

#[derive(Default)]
struct Queue {
    pieces: VecDeque<Vec<u8>>,
    bytes: usize,
    /// What the reader has taken, and the client may not replace yet.
    taken_bytes: usize,
    is_read_whole: bool,
    end: Option<Result<(), BodyError>>,
    reader: AtomicWaker,
    upload: AtomicWaker,
}

impl Queue {
    /// Copies `data`, which would keep a whole read buffer in memory.
    fn push(&mut self, data: &[u8]) {
        match self.pieces.back_mut().filter(|last| last.len() + data.len() <= PIECE_BYTES_MAX) {
            Some(last) => last.extend_from_slice(data),
            None => self.pieces.push_back(data.to_vec()),
        }
        self.bytes += data.len();
    }

    fn fail(&mut self, error: BodyError) {
        if self.bytes > 0 || self.end.is_none() {
            (self.pieces, self.bytes, self.end) = (VecDeque::new(), 0, Some(Err(error)));
            self.reader.wake();
        }
    }
}

fn lock(queue: &Mutex<Queue>) -> MutexGuard<'_, Queue> {
    queue.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The reader's side.
pub(crate) struct Unread {
    /// The length that the request has declared.
    pub length: Option<u64>,
    /// The bytes of all bodies that have arrived on the connection.
    pub connection_bytes: Arc<AtomicUsize>,
    queue: Arc<Mutex<Queue>>,
}

impl Unread {
    /// Lets this body grow the windows. The reader of a stream must not: it pauses to slow its client
    /// down, and all that a larger window lets in would then need memory.
    pub fn begin_whole_read(&self) {
        lock(&self.queue).is_read_whole = true;
    }

    /// Waits until the body is dropped or reset, and reads nothing.
    pub async fn failure(&self) -> BodyError {
        poll_fn(|cx| {
            let queue = lock(&self.queue);
            queue.reader.register(cx.waker());
            queue.end.and_then(Result::err).map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    pub fn poll_piece(&self, cx: &Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        let mut queue = lock(&self.queue);
        let Some(piece) = queue.pieces.pop_front() else {
            queue.reader.register(cx.waker());
            return queue.end.map_or(Poll::Pending, |end| Poll::Ready(end.err().map(Err)));
        };
        queue.bytes -= piece.len();
        queue.taken_bytes += piece.len();
        queue.upload.wake();
        Poll::Ready(Some(Ok(piece.into())))
    }
}

/// The stream's side.
pub(super) struct Upload {
    /// `None` once the body is dropped. `h2` then discards the rest.
    source: Option<RecvStream>,
    queue: Arc<Mutex<Queue>>,
    windows: Rc<RefCell<Windows>>,
    /// What `windows` counts of this body.
    held_bytes: usize,
    /// What the reader has taken since it last lagged.
    prompt_bytes: usize,
}

impl Upload {
    pub fn new(
        source: RecvStream,
        length: Option<u64>,
        windows: Rc<RefCell<Windows>>,
    ) -> (Upload, Unread) {
        let length = length.or(source.is_end_stream().then_some(0));
        let connection_bytes = windows.borrow().arrived_bytes.clone();
        let (source, unread) =
            (Some(source), Unread { length, connection_bytes, queue: Arc::default() });
        let queue = unread.queue.clone();
        (Upload { source, queue, windows, held_bytes: 0, prompt_bytes: 0 }, unread)
    }

    /// Offers the reader all that has arrived.
    pub fn receive(&mut self, cx: &mut Context<'_>) {
        let mut queue = lock(&self.queue);
        while queue.end.is_none()
            && let Some(Poll::Ready(next)) = self.source.as_mut().map(|it| it.poll_data(cx))
        {
            match next {
                Some(Ok(data)) => {
                    self.windows.borrow().arrived_bytes.fetch_add(data.len(), Relaxed);
                    queue.push(&data);
                }
                Some(Err(_)) => queue.fail(BodyError::Incomplete),
                None => queue.end = Some(Ok(())),
            }
            queue.reader.wake();
        }
    }

    /// Opens the window by what the reader has taken, and charges what it has left.
    pub fn settle(&mut self, cx: &Context<'_>) {
        let Some(source) = &mut self.source else { return };
        let (mut queue, mut windows) = (lock(&self.queue), self.windows.borrow_mut());
        queue.upload.register(cx.waker());
        let taken_bytes = std::mem::take(&mut queue.taken_bytes);
        let _ = source.flow_control().release_capacity(taken_bytes);
        let before = std::mem::replace(&mut self.held_bytes, queue.bytes);
        windows.release(before.saturating_sub(queue.bytes));
        let held = windows.hold(queue.bytes.saturating_sub(before));
        if held.is_err() || Arc::strong_count(&self.queue) == 1 {
            let _ = source.flow_control().release_capacity(queue.bytes);
            queue.fail(held.err().map_or(BodyError::Incomplete, BodyError::NoMemory));
            windows.release(std::mem::take(&mut self.held_bytes));
            self.source = None;
        } else if queue.bytes > windows.stream_bytes() / 2 + PIECE_BYTES_MAX {
            self.prompt_bytes = 0;
        } else if taken_bytes > 0 && queue.is_read_whole {
            self.prompt_bytes += taken_bytes;
            windows.note_prompt_read(self.prompt_bytes);
        }
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        lock(&self.queue).fail(BodyError::Incomplete);
        self.windows.borrow_mut().release(self.held_bytes);
    }
}
