//! Lines of an input that may pause, such as `tail -f`.
//!
//! A thread reads ahead, so the caller can detect that no input is available, and lines that arrive
//! while a batch is in flight form the next batch. The thread buffers at most [`BLOCKS_AHEAD`]
//! blocks and ends with the input or the process.
//!
//! In text, a carriage return alone ends a line only if the input has no line feed, or if the text
//! before the first one has a carriage return at its end and another within. Elsewhere it is part
//! of a line.

use super::decoder::Decoder;
use anyhow::{Context, Result, bail};
use std::io::{BufRead, Cursor, ErrorKind, Read};
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, sync_channel};

/// The capacity of a pipe.
const BLOCK_BYTES: usize = 64 * 1024;
const BLOCKS_AHEAD: usize = 32;
/// The default socket.request.max.bytes. Shorter lines are still subject to max.message.bytes.
pub(super) const LINE_BYTES_MAX: usize = 100 * 1024 * 1024;

#[derive(Debug, PartialEq, Eq)]
pub enum Input {
    /// A line without its line end.
    Line(Vec<u8>),
    /// The next call blocks, so this is the time to flush.
    Pause,
    End,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum LineEnd {
    /// The first line of text is not complete.
    Unknown,
    /// A line feed; every other byte is part of a line.
    Raw,
    /// A line feed, with or without a carriage return before it.
    LineFeed,
    /// Also a carriage return alone.
    Any,
}

pub struct Lines {
    blocks: Receiver<std::io::Result<Vec<u8>>>,
    /// The unread part of the last block.
    block: Cursor<Vec<u8>>,
    /// The incomplete current line.
    line: Vec<u8>,
    has_paused: bool,
    /// Absent for raw input, and after the end.
    decoder: Option<Decoder>,
    line_end: LineEnd,
    /// With [`LineEnd::Any`], whether the previous line ended in a carriage return.
    follows_return: bool,
}

impl Lines {
    /// With `is_raw`, only line feeds are removed.
    pub fn of(input: impl Read + Send + 'static, is_raw: bool) -> Self {
        let (sender, blocks) = sync_channel(BLOCKS_AHEAD);
        std::thread::spawn(move || read_ahead(input, &sender));
        Self {
            blocks,
            block: Cursor::default(),
            line: Vec::new(),
            has_paused: false,
            decoder: (!is_raw).then(Decoder::default),
            line_end: if is_raw { LineEnd::Raw } else { LineEnd::Unknown },
            follows_return: false,
        }
    }

    pub fn next(&mut self) -> Result<Input> {
        loop {
            let is_complete = self.extend_line()?;
            let is_too_long = self.line.len() > LINE_BYTES_MAX;
            if (is_complete || is_too_long) && self.rereads_first_line()? {
                continue;
            }
            if is_complete {
                self.line.pop();
                return Ok(self.take_line());
            }
            if is_too_long {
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
            if let Some(block) = block.transpose().context("cannot read standard input")? {
                self.block = Cursor::new(match &mut self.decoder {
                    Some(decoder) => decoder.decode(block)?,
                    None => block,
                });
            } else if let Some(mut decoder) = self.decoder.take() {
                self.block = Cursor::new(decoder.finish()?);
            } else if !self.rereads_first_line()? {
                return Ok(if self.line.is_empty() { Input::End } else { self.take_line() });
            }
        }
    }

    /// Whether a carriage return alone ends a line. Known once the first line has been returned.
    pub fn splits_at_returns(&self) -> bool {
        self.line_end == LineEnd::Any
    }

    /// Moves bytes from the block to the line, up to and including a line end. Returns whether it
    /// found one.
    fn extend_line(&mut self) -> Result<bool> {
        if self.line_end != LineEnd::Any {
            self.block.read_until(b'\n', &mut self.line)?;
            return Ok(self.line.ends_with(b"\n"));
        }
        if let Some(&first) = self.block.fill_buf()?.first()
            && std::mem::take(&mut self.follows_return)
            && first == b'\n'
        {
            self.block.consume(1);
        }
        let rest = self.block.fill_buf()?;
        let end = rest.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
        let count = end.map_or(rest.len(), |end| end + 1);
        self.line.extend_from_slice(&rest[..count]);
        self.block.consume(count);
        self.follows_return |= self.line.ends_with(b"\r");
        Ok(end.is_some())
    }

    /// Decides the line end once the first line can grow no further. If that line turns out to be
    /// several, it is put back and the result is true.
    fn rereads_first_line(&mut self) -> Result<bool> {
        if self.line_end != LineEnd::Unknown {
            return Ok(false);
        }
        let is_several = match self.line.strip_suffix(b"\n") {
            // A tool has added a line feed to a file that had none.
            Some(line) => line.ends_with(b"\r") && line.trim_ascii_end().contains(&b'\r'),
            None => self.line.contains(&b'\r'),
        };
        self.line_end = if is_several { LineEnd::Any } else { LineEnd::LineFeed };
        if is_several {
            self.block.read_to_end(&mut self.line)?;
            self.block = Cursor::new(std::mem::take(&mut self.line));
        }
        Ok(is_several)
    }

    fn take_line(&mut self) -> Input {
        self.line.pop_if(|last| *last == b'\r' && self.line_end != LineEnd::Raw);
        Input::Line(std::mem::take(&mut self.line))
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
        let mut lines = Lines::of(Pieces(pieces), false);
        input.send(b"a\n\nb\nbegun").unwrap();
        assert_eq!(until_pause(&mut lines), ["a", "", "b"]);
        input.send(b" and ended\n").unwrap();
        assert_eq!(until_pause(&mut lines), ["begun and ended"]);
        input.send(b"without an end").unwrap();
        drop(input);
        assert_eq!(until_pause(&mut lines), ["without an end"]);
        assert_eq!(lines.next().unwrap(), Input::End);
    }

    /// All lines of an input that arrives byte by byte, and again at once.
    fn lines_of(text: &'static str, is_raw: bool) -> Vec<String> {
        let [bytewise, whole] = [1, text.len()].map(|piece_bytes| {
            let (input, pieces) = sync_channel(text.len());
            text.as_bytes().chunks(piece_bytes).for_each(|piece| input.send(piece).unwrap());
            drop(input);
            let mut lines = Lines::of(Pieces(pieces), is_raw);
            let parts = std::iter::repeat_with(|| until_pause(&mut lines));
            parts.take_while(|part| !part.is_empty()).flatten().collect::<Vec<_>>()
        });
        assert_eq!(bytewise, whole, "{text:?}");
        whole
    }

    #[test]
    fn every_kind_of_line_end_gives_the_same_lines() {
        for text in [
            "a\n\nb\nc",
            "\u{feff}a\r\n\r\nb\r\nc\r\n",
            "a\r\rb\rc\r",
            "a\r\rb\rc",
            "a\r\rb\rc\r\n",
            "a\r\rb\r\nc\n",
        ] {
            assert_eq!(lines_of(text, false), ["a", "", "b", "c"], "{text:?}");
        }
    }

    #[test]
    fn a_carriage_return_within_a_line_is_kept() {
        assert_eq!(lines_of("a\rb\nc\rd\r\ne\rf", false), ["a\rb", "c\rd", "e\rf"]);
        assert_eq!(lines_of("\u{feff}a\rb\r\nc\r", true), ["\u{feff}a\rb\r", "c\r"]);
    }

    #[test]
    fn an_endless_line_is_rejected() {
        let mut lines = Lines::of(std::io::repeat(b'x'), false);
        let rejected = std::iter::repeat_with(|| lines.next()).find_map(Result::err);
        assert!(rejected.unwrap().to_string().contains("bytes"));
    }
}
