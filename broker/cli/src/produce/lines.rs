//! Lines of an input that may pause, such as `tail -f`.
//!
//! A thread reads ahead, so the caller can detect that no input is available, and lines that arrive
//! while a batch is in flight form the next batch. The thread buffers at most [`BLOCKS_AHEAD`]
//! blocks and ends with the input or the process.

use anyhow::{Context, Result, bail};
use std::io::{BufRead, Cursor, ErrorKind, Read};
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, sync_channel};

/// The capacity of a pipe.
const BLOCK_BYTES: usize = 64 * 1024;
const BLOCKS_AHEAD: usize = 32;
/// The default socket.request.max.bytes. Shorter lines are still subject to max.message.bytes.
const LINE_BYTES_MAX: usize = 100 * 1024 * 1024;

#[derive(Debug, PartialEq, Eq)]
pub enum Input {
    /// A line without its line feed.
    Line(Vec<u8>),
    /// The next call blocks, so this is the time to flush.
    Pause,
    End,
}

pub struct Lines {
    blocks: Receiver<std::io::Result<Vec<u8>>>,
    /// The unread part of the last block.
    block: Cursor<Vec<u8>>,
    /// The incomplete current line.
    line: Vec<u8>,
    has_paused: bool,
}

impl Lines {
    pub fn of(input: impl Read + Send + 'static) -> Self {
        let (sender, blocks) = sync_channel(BLOCKS_AHEAD);
        std::thread::spawn(move || read_ahead(input, &sender));
        Self { blocks, block: Cursor::default(), line: Vec::new(), has_paused: false }
    }

    pub fn next(&mut self) -> Result<Input> {
        loop {
            self.block.read_until(b'\n', &mut self.line)?;
            if self.line.pop_if(|last| *last == b'\n').is_some() {
                return Ok(Input::Line(std::mem::take(&mut self.line)));
            }
            if self.line.len() > LINE_BYTES_MAX {
                bail!("a line exceeds the maximum record size of {LINE_BYTES_MAX} bytes");
            }
            let block = match self.blocks.try_recv() {
                Err(TryRecvError::Empty) if !self.has_paused => {
                    self.has_paused = true;
                    return Ok(Input::Pause);
                }
                Err(TryRecvError::Empty) => self.blocks.recv().ok(),
                other => other.ok(),
            };
            self.has_paused = false;
            match block.transpose().context("cannot read standard input")? {
                Some(block) => self.block = Cursor::new(block),
                None if self.line.is_empty() => return Ok(Input::End),
                None => return Ok(Input::Line(std::mem::take(&mut self.line))),
            }
        }
    }
}

/// Reads until the input ends, an error occurs or the receiver is dropped.
fn read_ahead(mut input: impl Read, blocks: &SyncSender<std::io::Result<Vec<u8>>>) {
    loop {
        let mut block = vec![0; BLOCK_BYTES];
        let read = match input.read(&mut block) {
            Ok(0) => return,
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            read => read,
        };
        let is_over = read.is_err();
        block.truncate(*read.as_ref().unwrap_or(&0));
        if blocks.send(read.map(|_| block)).is_err() || is_over {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An input that returns one piece per read and blocks for the next while a sender exists.
    struct Pieces(Receiver<&'static [u8]>);

    impl Read for Pieces {
        fn read(&mut self, into: &mut [u8]) -> std::io::Result<usize> {
            let piece = self.0.recv().unwrap_or_default();
            into[..piece.len()].copy_from_slice(piece);
            Ok(piece.len())
        }
    }

    /// Collects lines until the input pauses after at least one, or ends.
    fn until_pause(lines: &mut Lines) -> Vec<String> {
        let mut seen = Vec::new();
        loop {
            match lines.next().unwrap() {
                Input::Line(line) => seen.push(String::from_utf8(line).unwrap()),
                // the thread may not have read anything yet
                Input::Pause if seen.is_empty() => {}
                Input::Pause | Input::End => return seen,
            }
        }
    }

    #[test]
    fn available_lines_are_returned_before_blocking() {
        let (input, pieces) = sync_channel(1);
        let mut lines = Lines::of(Pieces(pieces));
        input.send(b"a\n\nb\nbegun").unwrap();
        assert_eq!(until_pause(&mut lines), ["a", "", "b"]);
        input.send(b" and ended\n").unwrap();
        assert_eq!(until_pause(&mut lines), ["begun and ended"]);
        input.send(b"without an end").unwrap();
        drop(input);
        assert_eq!(until_pause(&mut lines), ["without an end"]);
        assert_eq!(lines.next().unwrap(), Input::End);
    }

    #[test]
    fn an_endless_line_is_rejected() {
        let mut lines = Lines::of(std::io::repeat(b'x'));
        let rejected = std::iter::repeat_with(|| lines.next()).find_map(Result::err);
        assert!(rejected.unwrap().to_string().contains("bytes"));
    }
}
