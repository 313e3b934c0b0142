//! An in-memory model of [`local_store::wal::Wal`], whose durable prefix is controlled by the test.
//!
//! With [`MemoryWal::stepped`], a write stays in flight until [`MemoryWal::complete_write`] or
//! [`MemoryWal::fail_write`]; otherwise it completes when first polled. [`MemoryWal::crash`]
//! returns what a restarted node would find: all durable frames and any prefix of the rest.

use std::cell::RefCell;
use std::future::poll_fn;
use std::task::{Poll, Waker};

use bytes::Bytes;
use local_store::wal::{FrameBuilder, FrameTag, SealedFrame, WalError, WalPosition};

use crate::FrameLog;

/// A frame in the model.
#[derive(Clone, Debug)]
pub struct MemoryFrame {
    pub position: WalPosition,
    pub tag: FrameTag,
    pub payload: Bytes,
}

/// An in-memory [`FrameLog`] for tests and benchmarks.
pub struct MemoryWal {
    state: RefCell<State>,
}

struct State {
    frames: Vec<MemoryFrame>,
    next: u64,
    durable: u64,
    /// Frames before this sequence survive a crash of the process.
    staged: u64,
    can_stage: bool,
    may_block: bool,
    /// Staging beside the shard does not end.
    holds_staging: bool,
    in_flight: Option<u64>,
    stepped: bool,
    keeps_frames: bool,
    failed: Option<WalError>,
    waker: Option<Waker>,
    writes: u64,
}

impl State {
    fn stage(&mut self, end: u64) -> bool {
        if self.can_stage {
            self.staged = end;
        }
        self.can_stage
    }
}

/// Frames per modelled WAL file.
const FRAMES_PER_FILE: u64 = 16;

fn position(sequence: u64) -> WalPosition {
    let (file, nth) = ((sequence - 1) / FRAMES_PER_FILE, (sequence - 1) % FRAMES_PER_FILE);
    WalPosition { sequence, file: file + 1, offset: nth * 4096 }
}

impl Default for MemoryWal {
    fn default() -> MemoryWal {
        MemoryWal::new()
    }
}

impl MemoryWal {
    /// An empty WAL whose writes complete immediately.
    pub fn new() -> MemoryWal {
        MemoryWal::with_frames(Vec::new(), false)
    }

    /// An empty WAL whose writes each wait for [`MemoryWal::complete_write`].
    pub fn stepped() -> MemoryWal {
        MemoryWal::with_frames(Vec::new(), true)
    }

    /// An empty WAL that completes writes immediately and discards their frames, for benchmarks.
    pub fn discarding() -> MemoryWal {
        let wal = MemoryWal::new();
        wal.state.borrow_mut().keeps_frames = false;
        wal
    }

    fn with_frames(frames: Vec<MemoryFrame>, stepped: bool) -> MemoryWal {
        let next = frames.last().map_or(1, |frame| frame.position.sequence + 1);
        MemoryWal {
            state: RefCell::new(State {
                frames,
                next,
                durable: next,
                staged: next,
                can_stage: true,
                may_block: true,
                holds_staging: false,
                in_flight: None,
                stepped,
                keeps_frames: true,
                failed: None,
                waker: None,
                writes: 0,
            }),
        }
    }

    /// The WAL that a restart finds after a crash now: the durable frames and up to `torn` more.
    pub fn crash(&self, torn: usize) -> MemoryWal {
        let state = self.state.borrow();
        let durable = state.frames.iter().filter(|f| f.position.sequence < state.durable).count();
        let kept = state.frames.len().min(durable + torn);
        MemoryWal::with_frames(state.frames[..kept].to_vec(), state.stepped)
    }

    /// The number of frames that are staged but not durable. Passing at least this many to
    /// [`MemoryWal::crash`] models a crash of the process only.
    pub fn staged(&self) -> usize {
        let state = self.state.borrow();
        state.staged.saturating_sub(state.durable) as usize
    }

    /// Makes staging fail, as on a full disk, or work again.
    pub fn allow_staging(&self, allowed: bool) {
        self.state.borrow_mut().can_stage = allowed;
    }

    /// Moves staging beside the shard for good. While `is_held`, it does not end.
    pub fn stage_beside_shard(&self, is_held: bool) {
        let waker = {
            let mut state = self.state.borrow_mut();
            (state.may_block, state.holds_staging) = (false, is_held);
            state.waker.clone()
        };
        waker.inspect(|waker| waker.wake_by_ref());
    }

    /// What a restart finds if the last `frames` frames are corrupt, durable or not.
    pub fn lose_tail(&self, frames: usize) -> MemoryWal {
        let state = self.state.borrow();
        let kept = state.frames.len() - frames;
        MemoryWal::with_frames(state.frames[..kept].to_vec(), state.stepped)
    }

    /// All frames, durable or not, in order.
    pub fn frames(&self) -> Vec<MemoryFrame> {
        self.state.borrow().frames.clone()
    }

    /// Frames that are not durable.
    pub fn undurable(&self) -> usize {
        let state = self.state.borrow();
        (state.next - state.durable) as usize
    }

    /// Whether a write is in flight.
    pub fn is_writing(&self) -> bool {
        self.state.borrow().in_flight.is_some()
    }

    /// Completed writes.
    pub fn writes(&self) -> u64 {
        self.state.borrow().writes
    }

    /// Makes `frames` more frames of the in-flight write durable, without completing it.
    pub fn write_piece(&self, frames: u64) {
        let mut state = self.state.borrow_mut();
        if let Some(end) = state.in_flight {
            state.durable = (state.durable + frames).min(end);
        }
    }

    /// Completes the in-flight write. Panics if there is none.
    pub fn complete_write(&self) {
        let waker = {
            let mut state = self.state.borrow_mut();
            let end = state.in_flight.take().expect("a write is in flight");
            state.durable = end;
            state.writes += 1;
            state.waker.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Fails the in-flight or next write, and every operation after it.
    pub fn fail_write(&self) {
        let waker = {
            let mut state = self.state.borrow_mut();
            state.in_flight = None;
            state.failed = Some(WalError::Failed {
                file: "memory".into(),
                offset: 0,
                message: "injected".into(),
            });
            state.waker.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl FrameLog for MemoryWal {
    fn seal(&self, frame: FrameBuilder, tag: FrameTag) -> Result<SealedFrame, WalError> {
        let mut state = self.state.borrow_mut();
        if let Some(error) = &state.failed {
            return Err(error.clone());
        }
        let position = position(state.next);
        state.next += 1;
        let payload = Bytes::copy_from_slice(frame.payload());
        if state.keeps_frames {
            state.frames.push(MemoryFrame { position, tag, payload: payload.clone() });
        }
        let checksum = frame.checksum();
        Ok(SealedFrame { position, bytes: payload.len(), payload, checksum })
    }

    async fn write_queued(&self) -> Result<WalPosition, WalError> {
        let end = {
            let mut state = self.state.borrow_mut();
            assert!(state.in_flight.is_none(), "two writes at once");
            state.in_flight = Some(state.next);
            state.next
        };
        if !self.state.borrow().stepped && self.state.borrow().failed.is_none() {
            self.complete_write();
        }
        poll_fn(|context| {
            let mut state = self.state.borrow_mut();
            if let Some(error) = &state.failed {
                return Poll::Ready(Err(error.clone()));
            }
            if state.in_flight.is_none() {
                return Poll::Ready(Ok(position(end)));
            }
            state.waker = Some(context.waker().clone());
            Poll::Pending
        })
        .await
    }

    fn may_stage_inline(&self) -> bool {
        self.state.borrow().may_block
    }

    fn stage(&self) -> bool {
        let mut state = self.state.borrow_mut();
        assert!(state.may_block, "staging blocks the shard");
        let end = state.next;
        state.stage(end)
    }

    async fn stage_beside(&self) -> bool {
        let end = self.state.borrow().next;
        poll_fn(|context| {
            let mut state = self.state.borrow_mut();
            state.waker = Some(context.waker().clone());
            if state.holds_staging { Poll::Pending } else { Poll::Ready(state.stage(end)) }
        })
        .await
    }

    fn durable_end(&self) -> WalPosition {
        position(self.state.borrow().durable)
    }
}
