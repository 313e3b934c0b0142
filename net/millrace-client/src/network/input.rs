//! Splits a connection's bytes into frames.
//!
//! `start <= end <= bytes.len()`. The buffer is written only as bytes arrive. The length that a
//! frame declares reserves address space at most, and only after a good part of it has arrived.

use crate::wire::{Fault, Parsed};

const LENGTH_BYTES: usize = 4;
const SPACE_BYTES_MIN: usize = 16 << 10;
/// Bounds the memory that one poll has to clear.
const GROWTH_BYTES_MAX: usize = 64 << 10;
/// A larger buffer is freed once it is empty.
const KEPT_BYTES_MAX: usize = 16 << 20;

#[derive(Debug, Default)]
pub(crate) struct Input {
    bytes: Vec<u8>,
    start: usize,
    end: usize,
    /// Where the frame that was last removed begins.
    frame_start: usize,
}

impl Input {
    /// Space to read into, never empty.
    pub fn space(&mut self) -> &mut [u8] {
        if self.start == self.end {
            (self.start, self.end) = (0, 0);
            if self.bytes.len() > KEPT_BYTES_MAX {
                self.bytes = Vec::new();
            }
        }
        if self.end == self.bytes.len() {
            if self.start == 0 {
                self.grow();
            } else {
                self.bytes.copy_within(self.start..self.end, 0);
                (self.start, self.end) = (0, self.end - self.start);
            }
        }
        &mut self.bytes[self.end..]
    }

    /// Reserves room for a whole large frame, because each reallocation would copy it.
    fn grow(&mut self) {
        if let (GROWTH_BYTES_MAX.., Some(length)) = (self.end, self.bytes.first_chunk()) {
            let length = (u32::from_be_bytes(*length) as usize).min(KEPT_BYTES_MAX / 2);
            let capacity = (LENGTH_BYTES + length + GROWTH_BYTES_MAX).next_power_of_two();
            self.bytes.reserve_exact(capacity.saturating_sub(self.end));
        }
        self.bytes.resize(self.end + self.end.clamp(SPACE_BYTES_MIN, GROWTH_BYTES_MAX), 0);
    }

    /// The frame that has just been removed.
    pub fn last_frame(&self) -> &[u8] {
        &self.bytes[self.frame_start..self.start]
    }

    /// Continues in `spare`. Returns the buffer, and the start of the last frame in it.
    pub fn exchange(&mut self, mut spare: Vec<u8>) -> (Vec<u8>, usize) {
        let rest = &self.bytes[self.start..self.end];
        spare.resize(spare.len().max(rest.len()), 0);
        spare[..rest.len()].copy_from_slice(rest);
        let next = Input { end: rest.len(), bytes: spare, ..Input::default() };
        let Input { bytes, frame_start, .. } = std::mem::replace(self, next);
        (bytes, frame_start)
    }

    pub fn fill(&mut self, bytes: usize) {
        let space = self.bytes.len() - self.end;
        assert!(bytes <= space, "{bytes} bytes were read into a space of {space}");
        self.end += bytes;
    }

    /// Removes the next frame, if it is complete, and returns it without its length.
    pub fn next_frame(&mut self, bytes_max: usize) -> Parsed<Option<&[u8]>> {
        let filled = &self.bytes[self.start..self.end];
        let Some((length, rest)) = filled.split_first_chunk::<LENGTH_BYTES>() else {
            return Ok(None);
        };
        let length = u32::from_be_bytes(*length) as usize;
        if length > bytes_max {
            let is_tls = matches!(filled, [20..=23, 3, ..]);
            let hint = if is_tls { "; the listener seems to use TLS" } else { "" };
            let problem = format_args!("{length} bytes exceed the limit of {bytes_max}{hint}");
            return Err(Fault::malformed(problem));
        }
        let frame = rest.get(..length);
        self.frame_start = self.start + LENGTH_BYTES;
        self.start += frame.map_or(0, |frame| LENGTH_BYTES + frame.len());
        Ok(frame)
    }
}
