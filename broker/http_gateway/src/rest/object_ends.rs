//! Finds where the JSON objects of a stream end, while it arrives in arbitrary pieces.
//!
//! Each byte is looked at once. A parser would begin again with every piece of a long object.

use std::collections::VecDeque;

/// The bytes of a byte order mark, which a stream may begin with.
const BYTE_ORDER_MARK: [u8; 3] = [0xef, 0xbb, 0xbf];

/// The state after the bytes so far. It validates nothing.
#[derive(Default)]
pub(crate) struct ObjectEnds {
    /// The offset after each complete object or array.
    pub ends: VecDeque<usize>,
    /// Something else stands between them, so no further end is looked for.
    pub is_malformed: bool,
    scanned: usize,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl ObjectEnds {
    /// `bytes` begin with those of earlier calls.
    pub fn scan(&mut self, bytes: &[u8]) {
        while let Some(&byte) = bytes.get(self.scanned).filter(|_| !self.is_malformed) {
            self.scanned += 1;
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' if self.is_in_string => self.is_escaped = true,
                b'"' if self.depth > 0 => self.is_in_string = !self.is_in_string,
                _ if self.is_in_string => {}
                b'{' | b'[' => self.depth += 1,
                b'}' | b']' if self.depth > 0 => {
                    self.depth -= 1;
                    self.ends.extend((self.depth == 0).then_some(self.scanned));
                }
                _ if self.depth > 0 || byte.is_ascii_whitespace() => {}
                _ => self.is_malformed = !BYTE_ORDER_MARK.contains(&byte),
            }
        }
    }

    /// Whether the bytes so far are only what may stand between objects.
    pub fn is_blank(&self) -> bool {
        self.ends.is_empty() && self.depth == 0 && !self.is_malformed
    }

    /// Forgets the first `count` bytes, and returns the ends among them.
    pub fn remove(&mut self, count: usize) -> Vec<usize> {
        let removed = self.ends.drain(..self.ends.partition_point(|end| *end <= count)).collect();
        self.ends.iter_mut().for_each(|end| *end -= count);
        self.scanned = self.scanned.saturating_sub(count);
        removed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_ends_are_found_wherever_a_stream_is_cut() {
        let stream = br#" {"a":"}\"{\\"}{"b":[{},"]"]}  [1] {"c":"#;
        for cut in 0..stream.len() {
            let mut found = ObjectEnds::default();
            found.scan(&stream[..cut]);
            found.scan(stream);
            assert_eq!(found.remove(15), [15]);
            assert_eq!((found.ends, found.is_malformed), ([14, 19].into(), false));
        }
    }

    #[test]
    fn nothing_is_found_after_what_is_no_object() {
        for stream in ["{},{}", "{}}{}", "{} 1 {}", "{}\"{}\""] {
            let mut found = ObjectEnds::default();
            found.scan(stream.as_bytes());
            assert_eq!((found.ends, found.is_malformed), ([2].into(), true), "{stream}");
        }
    }
}
