//! A group's frames between their sealing and the end of their write.

use local_store::wal::{FrameBuilder, FrameTag, SealedFrame, WalError, WalPosition};
use raft::eraftpb::Message;

use crate::FrameLog;
use crate::group_state::HardState;

/// Frames of one group that were sealed together, and the actions that wait for their durability.
pub(crate) struct Unwritten {
    /// The position of the last frame.
    pub position: WalPosition,
    pub bytes: usize,
    pub frames: usize,
    pub hard_state: Option<HardState>,
    /// Index and term of the last entry among them.
    pub last_entry: Option<(u64, u64)>,
    /// To be sent once the frames are durable.
    pub messages: Vec<Message>,
}

impl Unwritten {
    pub fn at(position: WalPosition, bytes: usize) -> Unwritten {
        Unwritten {
            position,
            bytes,
            frames: 1,
            hard_state: None,
            last_entry: None,
            messages: Vec::new(),
        }
    }

    /// A frame may precede those that were added before: a window is sealed when it is closed.
    pub fn add(&mut self, position: WalPosition, bytes: usize) {
        self.position = self.position.max(position);
        self.bytes += bytes;
        self.frames += 1;
    }
}

/// Seals a frame with a copy of `payload`.
pub(crate) fn seal_rewrite<W: FrameLog>(
    wal: &W,
    tag: FrameTag,
    payload: &[u8],
    checksum: Option<u32>,
) -> Result<SealedFrame, WalError> {
    wal.seal(FrameBuilder::copy_of(payload, checksum), tag)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hard_state_is_awaited_although_an_earlier_frame_is_added_after_it() {
        let window = WalPosition::START;
        let hard_state = WalPosition { sequence: 2, file: 2, offset: 0 };

        let mut unwritten = Unwritten::at(hard_state, 10);
        unwritten.add(window, 20);
        assert_eq!((unwritten.position, unwritten.bytes, unwritten.frames), (hard_state, 30, 2));
    }
}
