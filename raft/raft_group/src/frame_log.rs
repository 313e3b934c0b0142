//! The WAL interface that this crate needs: queue frames, then write all of them durably.
//!
//! Nodes use [`local_store::wal::Wal`]; [`crate::MemoryWal`] is a model that tests drive step by step.

use std::future::Future;

use local_store::wal::{FrameBuilder, FrameTag, SealedFrame, Wal, WalError, WalPosition};

/// A log of frames with group commit. Written by one task.
pub trait FrameLog {
    /// Assigns the frame its position and queues it. Positions increase with every call.
    fn seal(&self, frame: FrameBuilder, tag: FrameTag) -> Result<SealedFrame, WalError>;

    /// Writes the queued frames when first polled and returns the exclusive end of the durable
    /// prefix. More frames may be sealed meanwhile. After an error the log is unusable.
    fn write_queued(&self) -> impl Future<Output = Result<WalPosition, WalError>>;

    /// Like `write_queued`, for when the shard has no other work: polling may block until the write
    /// completes.
    fn write_queued_alone(&self) -> impl Future<Output = Result<WalPosition, WalError>> {
        self.write_queued()
    }

    /// Whether to call `stage` now, and not `stage_beside`. False while `stage_beside` runs.
    fn may_stage_inline(&self) -> bool;

    /// Writes all sealed frames to the page cache, so that they survive a process crash. Returns
    /// false if that is not possible now.
    fn stage(&self) -> bool;

    /// Like `stage`, without blocking, for the frames that were sealed before the first poll.
    fn stage_beside(&self) -> impl Future<Output = bool>;

    /// Everything before this position is durable.
    fn durable_end(&self) -> WalPosition;
}

impl FrameLog for Wal {
    fn seal(&self, frame: FrameBuilder, tag: FrameTag) -> Result<SealedFrame, WalError> {
        Wal::seal(self, frame, tag)
    }

    fn write_queued(&self) -> impl Future<Output = Result<WalPosition, WalError>> {
        Wal::write_queued(self)
    }

    fn write_queued_alone(&self) -> impl Future<Output = Result<WalPosition, WalError>> {
        Wal::write_queued_alone(self)
    }

    fn may_stage_inline(&self) -> bool {
        Wal::may_stage_inline(self)
    }

    fn stage(&self) -> bool {
        Wal::stage(self)
    }

    fn stage_beside(&self) -> impl Future<Output = bool> {
        Wal::stage_beside(self)
    }

    fn durable_end(&self) -> WalPosition {
        Wal::durable_end(self)
    }
}
