//! Decompresses a stream while it arrives in arbitrary pieces. Its steps run on a worker.
//!
//! A stream has no limit of size, so a limit of its expansion rejects a bomb.

use std::io::{self, ErrorKind, Write};
use std::time::Duration;

use flate2::write::MultiGzDecoder;
use flate2::{Decompress, FlushDecompress, Status};
use http_server::Bytes;
use zstd::zstd_safe::{DCtx, DParameter, InBuffer, OutBuffer, get_error_name};

use crate::content_coding::{CPU_TIME_MAX, Coding, cpu_time, has_zlib_header};
use crate::error::{GatewayError, Result};

/// A step ends once it has this much output.
const STEP_BYTES: usize = 64 << 10;
/// The input of one call of a codec, between two checks of the CPU time.
const INPUT_BYTES: usize = 4 << 10;
/// The output may exceed the limit of a body by this many times the input.
const EXPANSION_MAX: usize = 100;
/// The window, the tables and the buffer of an inflater.
const INFLATER_BYTES: usize = 96 << 10;
/// 8 MiB, as RFC 9659 demands of HTTP.
const ZSTD_WINDOW_LOG_MAX: u32 = 23;

enum Codec {
    Gzip(Box<MultiGzDecoder<Vec<u8>>>),
    /// `None` until two bytes show whether it has zlib's header.
    Deflate(Option<Decompress>),
    Zstd(DCtx<'static>),
}

pub(crate) struct Decoder {
    coding: Coding,
    codec: Codec,
    input: Bytes,
    /// The last step has ended before its codec ran dry.
    has_more: bool,
    /// The input so far ends with a whole frame. gzip's decoder keeps track of that itself.
    is_complete: bool,
    bytes_left: usize,
    cpu_time_left: Duration,
}

impl Decoder {
    /// `None` for the codings whose libraries cannot pause within a block.
    pub fn new(coding: Coding, body_bytes_max: usize) -> Option<Decoder> {
        let codec = match coding {
            Coding::Gzip => Codec::Gzip(Box::new(MultiGzDecoder::new(Vec::new()))),
            Coding::Deflate => Codec::Deflate(None),
            Coding::Zstd => {
                let mut context = DCtx::create();
                let window = DParameter::WindowLogMax(ZSTD_WINDOW_LOG_MAX);
                context.set_parameter(window).expect("zstd has windows of this size");
                Codec::Zstd(context)
            }
            Coding::Snappy | Coding::Lz4 => return None,
        };
        Some(Decoder {
            coding,
            codec,
            input: Bytes::new(),
            has_more: false,
            is_complete: false,
            bytes_left: body_bytes_max,
            cpu_time_left: CPU_TIME_MAX,
        })
    }

    /// Whether [`Decoder::step`] has returned all that the input so far holds.
    pub fn needs_input(&self) -> bool {
        !self.has_more
    }

    pub fn feed(&mut self, piece: &[u8]) {
        self.input = [&self.input[..], piece].concat().into();
        self.bytes_left = self.bytes_left.saturating_add(EXPANSION_MAX * piece.len());
    }

    /// The memory of the codec's state.
    pub fn state_bytes(&self) -> usize {
        match &self.codec {
            Codec::Gzip(_) | Codec::Deflate(_) => INFLATER_BYTES,
            Codec::Zstd(context) => context.sizeof(),
        }
    }

    /// The records that follow have the CPU time of a new request.
    pub fn renew(&mut self) {
        self.cpu_time_left = CPU_TIME_MAX;
    }

    /// The next part of the output, which may be empty.
    pub fn step(&mut self) -> Result<Vec<u8>> {
        let (deadline, mut plain) = (cpu_time() + self.cpu_time_left, Vec::new());
        self.has_more = true;
        while self.has_more && plain.len() < STEP_BYTES {
            let before = plain.len();
            let read = self.decode(&mut plain).map_err(|error| self.coding.error_of(error))?;
            self.input = self.input.slice(read..);
            self.has_more = read > 0 || plain.len() > before;
            self.cpu_time_left = deadline.saturating_sub(cpu_time());
            if self.cpu_time_left.is_zero() {
                return Err(self.coding.error_of(ErrorKind::TimedOut.into()));
            }
        }
        self.bytes_left = self.bytes_left.checked_sub(plain.len()).ok_or_else(|| {
            GatewayError::TooLarge(format!(
                "the stream expands more than {EXPANSION_MAX} times; send it without compression"
            ))
        })?;
        Ok(plain)
    }

    /// Fails if the stream is cut short.
    pub fn finish(&mut self) -> Result<()> {
        match &mut self.codec {
            Codec::Gzip(decoder) => decoder.try_finish().map_err(|it| self.coding.error_of(it)),
            _ if self.is_complete => Ok(()),
            _ => Err(self.coding.invalid("it is cut short")),
        }
    }

    /// Appends a bounded amount to `plain`, and returns how much of the input it has read.
    fn decode(&mut self, plain: &mut Vec<u8>) -> io::Result<usize> {
        let input = &self.input[..self.input.len().min(INPUT_BYTES)];
        plain.reserve(INPUT_BYTES);
        match &mut self.codec {
            Codec::Gzip(decoder) => {
                let read = decoder.write(input)?;
                decoder.flush()?;
                plain.append(&mut std::mem::take(decoder.get_mut()));
                Ok(read)
            }
            Codec::Deflate(None) if input.len() < 2 => Ok(0),
            Codec::Deflate(_) if self.is_complete => match input {
                [] => Ok(0),
                _ => Err(io::Error::other("more bytes follow its end")),
            },
            Codec::Deflate(state) => {
                let state = state.get_or_insert_with(|| Decompress::new(has_zlib_header(input)));
                let before = state.total_in();
                let status = state.decompress_vec(input, plain, FlushDecompress::None)?;
                self.is_complete = status == Status::StreamEnd;
                Ok((state.total_in() - before) as usize)
            }
            Codec::Zstd(_) if self.is_complete && input.is_empty() => Ok(0),
            Codec::Zstd(context) => {
                let (mut from, length) = (InBuffer::around(input), plain.len());
                let left =
                    context.decompress_stream(&mut OutBuffer::around_pos(plain, length), &mut from);
                self.is_complete = left.map_err(|it| io::Error::other(get_error_name(it)))? == 0;
                Ok(from.pos())
            }
        }
    }

    /// Decompresses all of `pieces`, for tests and for fuzzing.
    pub fn decode_all<'a>(mut self, pieces: impl Iterator<Item = &'a [u8]>) -> Result<Vec<u8>> {
        let mut plain = Vec::new();
        for piece in pieces {
            self.feed(piece);
            plain.extend(self.step()?);
            while !self.needs_input() {
                plain.extend(self.step()?);
            }
        }
        self.finish().map(|()| plain)
    }
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::write::{DeflateEncoder, GzEncoder, ZlibEncoder};

    use super::*;

    /// Each coding of `texts`, with a flush after each text, and the end of the stream last.
    fn flushed(texts: &[&[u8]]) -> [(Coding, Vec<Vec<u8>>); 4] {
        fn pieces<E: Write>(
            texts: &[&[u8]],
            mut encoder: E,
            output: fn(&mut E) -> &mut Vec<u8>,
            finish: fn(E) -> io::Result<Vec<u8>>,
        ) -> Vec<Vec<u8>> {
            let mut pieces = Vec::new();
            for text in texts {
                encoder.write_all(text).and_then(|()| encoder.flush()).unwrap();
                pieces.push(std::mem::take(output(&mut encoder)));
            }
            pieces.push(finish(encoder).unwrap());
            pieces
        }
        let level = Compression::default();
        let (gzip, zlib) = (GzEncoder::new(vec![], level), ZlibEncoder::new(vec![], level));
        let (raw, zstd) = (DeflateEncoder::new(vec![], level), zstd::Encoder::new(vec![], 3));
        [
            (Coding::Gzip, pieces(texts, gzip, |it| it.get_mut(), |it| it.finish())),
            (Coding::Deflate, pieces(texts, zlib, |it| it.get_mut(), |it| it.finish())),
            (Coding::Deflate, pieces(texts, raw, |it| it.get_mut(), |it| it.finish())),
            (Coding::Zstd, pieces(texts, zstd.unwrap(), |it| it.get_mut(), |it| it.finish())),
        ]
    }

    fn run(coding: Coding, body: &[u8], piece_bytes: usize) -> Result<Vec<u8>, u16> {
        let decoder = Decoder::new(coding, 1 << 20).unwrap();
        decoder.decode_all(body.chunks(piece_bytes)).map_err(|error| error.code())
    }

    #[test]
    fn all_that_a_sender_has_flushed_comes_out_before_it_sends_more() {
        let texts: [&[u8]; 4] = [b"{}", &[b'a'; 300_000], &[b'b'; STEP_BYTES], b"{}"];
        for (coding, pieces) in flushed(&texts) {
            let mut decoder = Decoder::new(coding, 1 << 20).unwrap();
            for (piece, text) in pieces.iter().zip(texts) {
                decoder.feed(piece);
                let mut plain = decoder.step().unwrap();
                while !decoder.needs_input() {
                    plain.extend(decoder.step().unwrap());
                }
                assert!(plain == text, "{coding:?}: {} of {}", plain.len(), text.len());
            }
        }
    }

    #[test]
    fn in_pieces_of_any_size_only_a_whole_stream_is_accepted() {
        for (coding, pieces) in flushed(&[b"{\"a\":1}", b"{}"]) {
            let body = pieces.concat();
            for size in 1..=body.len() {
                assert_eq!(run(coding, &body, size).unwrap(), b"{\"a\":1}{}", "{coding:?}");
                assert_eq!(run(coding, &body[..size - 1], 3), Err(400), "{coding:?} {size}");
                assert_eq!(run(coding, &[&body[..], b"the rest"].concat(), size), Err(400));
                if coding != Coding::Deflate {
                    assert_eq!(run(coding, &body.repeat(2), size).unwrap().len(), 18);
                }
            }
        }
    }

    #[test]
    fn a_bomb_is_rejected_and_so_is_work_without_a_record() {
        for (coding, pieces) in flushed(&[&vec![b' '; 3 << 20]]) {
            assert_eq!(run(coding, &pieces.concat(), 1000), Err(413), "{coding:?}");
            let mut late = Decoder::new(coding, usize::MAX).unwrap();
            late.cpu_time_left = Duration::ZERO;
            late.feed(&pieces[0]);
            assert_eq!(late.step().unwrap_err().code(), 413);
        }
    }
}
