//! Splits a connection's bytes into frames.
//!
//! `start <= end <= bytes.len()`. The buffer grows with the bytes that arrive, never by the length
//! that a frame declares.

use crate::wire::{Fault, Parsed};

const LENGTH_BYTES: usize = 4;
const SPACE_BYTES_MIN: usize = 16 << 10;
/// A larger buffer is freed once it is empty.
const KEPT_BYTES_MAX: usize = 16 << 20;

#[derive(Debug, Default)]
pub(crate) struct Input {
    bytes: Vec<u8>,
    start: usize,
    end: usize,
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
                self.bytes.resize((2 * self.end).max(SPACE_BYTES_MIN), 0);
            } else {
                self.bytes.copy_within(self.start..self.end, 0);
                (self.start, self.end) = (0, self.end - self.start);
            }
        }
        &mut self.bytes[self.end..]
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
        self.start += frame.map_or(0, |frame| LENGTH_BYTES + frame.len());
        Ok(frame)
    }
}
