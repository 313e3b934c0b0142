//! Decompresses a request body within limits of size and time, and the gateway's memory.
//!
//! The codings are those that OpenTelemetry's collector accepts.

use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::sync::Arc;
use std::time::Duration;

use flate2::bufread::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};
use http_server::Reservation;
use record::{Codec, CodecError, Decompressor};
use rustix::time::{ClockId, clock_gettime};

use crate::error::{GatewayError, Result};

/// How much is decompressed between two checks of the limits.
const STEP_BYTES: usize = 64 << 10;
/// No size bounds the work: a megabyte of empty blocks takes seconds, and has no output.
pub(crate) const CPU_TIME_MAX: Duration = Duration::from_secs(2);
const SNAPPY_STREAM_START: &[u8] = b"\xff\x06\0\0sNaPpY";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Coding {
    Gzip,
    /// With zlib's header, as HTTP has it, or without, as some clients send it.
    Deflate,
    Zstd,
    /// One block, or the framing format.
    Snappy,
    Lz4,
}

impl Coding {
    /// `None` for a body that is not compressed.
    pub fn named(name: &str) -> Result<Option<Coding>> {
        Ok(Some(match name.trim().to_ascii_lowercase().as_str() {
            "" | "identity" => return Ok(None),
            "gzip" | "x-gzip" => Coding::Gzip,
            "deflate" | "zlib" => Coding::Deflate,
            "zstd" => Coding::Zstd,
            "snappy" | "x-snappy-framed" => Coding::Snappy,
            "lz4" => Coding::Lz4,
            _ => return Err(GatewayError::Encoding),
        }))
    }

    pub fn invalid(self, reason: impl std::fmt::Display) -> GatewayError {
        let name = format!("{self:?}").to_ascii_lowercase();
        GatewayError::Invalid(format!("the body is not valid {name}: {reason}"))
    }

    pub fn error_of(self, error: io::Error) -> GatewayError {
        match error.kind() {
            ErrorKind::TimedOut => GatewayError::TooLarge(format!(
                "the body takes more than {CPU_TIME_MAX:?} to decompress; compress it in larger blocks"
            )),
            _ => self.invalid(error),
        }
    }
}

/// Adds the result to `memory`.
pub(crate) fn decompress(
    coding: Coding,
    body: &[u8],
    bytes_max: usize,
    memory: &Arc<Reservation>,
) -> Result<Vec<u8>> {
    Job { coding, bytes_max, memory, deadline: cpu_time() + CPU_TIME_MAX }.run(body)
}

/// A body that can be read until this thread's CPU time reaches the deadline.
struct Input<'a> {
    rest: &'a [u8],
    deadline: Duration,
}

impl Read for Input<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match cpu_time() < self.deadline {
            true => self.rest.read(into),
            false => Err(ErrorKind::TimedOut.into()),
        }
    }
}

pub(crate) fn cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

pub(crate) fn has_zlib_header(body: &[u8]) -> bool {
    const DEFLATE_METHOD: u8 = 8;
    matches!(*body, [first, second, ..]
        if first & 0x0f == DEFLATE_METHOD && u16::from_be_bytes([first, second]).is_multiple_of(31))
}

struct Job<'a> {
    coding: Coding,
    bytes_max: usize,
    memory: &'a Arc<Reservation>,
    deadline: Duration,
}

impl Job<'_> {
    fn run(&self, body: &[u8]) -> Result<Vec<u8>> {
        let mut input = BufReader::new(Input { rest: body, deadline: self.deadline });
        let plain = match self.coding {
            Coding::Gzip => self.read_all(MultiGzDecoder::new(&mut input)),
            Coding::Deflate if has_zlib_header(body) => self.read_all(ZlibDecoder::new(&mut input)),
            Coding::Deflate => self.read_all(DeflateDecoder::new(&mut input)),
            Coding::Snappy if body.starts_with(SNAPPY_STREAM_START) => {
                self.read_all(snap::read::FrameDecoder::new(&mut input))
            }
            Coding::Snappy => return self.decode_at_once(Codec::Snappy, body),
            Coding::Zstd => return self.decode_at_once(Codec::Zstd, body),
            Coding::Lz4 => return self.decode_at_once(Codec::Lz4, body),
        }?;
        match input.fill_buf().map_err(|error| self.coding.error_of(error))? {
            [] => Ok(plain),
            _ => Err(self.coding.invalid("more bytes follow its end")),
        }
    }

    fn read_all(&self, mut decoder: impl Read) -> Result<Vec<u8>> {
        let mut plain = Vec::new();
        loop {
            let read = decoder.by_ref().take(STEP_BYTES as u64).read_to_end(&mut plain);
            match read.map_err(|error| self.coding.error_of(error))? {
                0 => return Ok(plain),
                _ if plain.len() > self.bytes_max => return Err(self.too_large()),
                bytes => self.memory.grow(bytes)?,
            }
        }
    }

    /// The broker's decoders cannot pause, so each attempt gets four times the room of the last.
    fn decode_at_once(&self, codec: Codec, body: &[u8]) -> Result<Vec<u8>> {
        let (mut room, mut reserved) = (STEP_BYTES.max(body.len()), 0);
        loop {
            room = (4 * room).min(self.bytes_max);
            self.memory.grow(room - reserved)?;
            reserved = room;
            let mut decoder = Decompressor::new(room);
            match decoder.decompress_produced(codec, body) {
                Ok(plain) => {
                    let plain = plain.to_vec();
                    // As in Kafka, the decoder of LZ4 ignores all after the first frame. That is
                    // the whole body only if it cannot do without the last byte.
                    let shorter = &body[..body.len().saturating_sub(1)];
                    if codec == Codec::Lz4 && decoder.decompress_produced(codec, shorter).is_ok() {
                        return Err(self.coding.invalid("more bytes follow its first frame"));
                    }
                    self.memory.shrink(room - plain.len());
                    return Ok(plain);
                }
                Err(CodecError::TooLarge { .. }) if room < self.bytes_max => {}
                Err(CodecError::TooLarge { .. }) => return Err(self.too_large()),
                Err(error) => return Err(self.coding.invalid(error)),
            }
        }
    }

    fn too_large(&self) -> GatewayError {
        let bytes_max = self.bytes_max;
        GatewayError::TooLarge(format!(
            "the decompressed body exceeds the limit of {bytes_max} bytes"
        ))
    }
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::bufread::{DeflateEncoder, GzEncoder, ZlibEncoder};
    use http_server::Budget;

    use super::*;

    const BYTES_MAX: usize = 1_000_000;

    fn all(mut encoder: impl Read) -> Vec<u8> {
        let mut compressed = Vec::new();
        encoder.read_to_end(&mut compressed).unwrap();
        compressed
    }

    fn gzip(plain: &[u8]) -> Vec<u8> {
        all(GzEncoder::new(plain, Compression::fast()))
    }

    fn in_every_coding(plain: &[u8]) -> [(&'static str, Vec<u8>); 7] {
        let of_codec = |codec| {
            let mut compressed = Vec::new();
            record::Compressor::default().compress(codec, plain, &mut compressed).unwrap();
            compressed
        };
        [
            ("GZIP", gzip(plain)),
            ("deflate", all(ZlibEncoder::new(plain, Compression::fast()))),
            ("deflate", all(DeflateEncoder::new(plain, Compression::fast()))),
            ("zstd", of_codec(Codec::Zstd)),
            ("lz4", of_codec(Codec::Lz4)),
            ("snappy", snap::raw::Encoder::new().compress_vec(plain).unwrap()),
            ("x-snappy-framed", all(snap::read::FrameEncoder::new(plain))),
        ]
    }

    fn memory() -> Arc<Reservation> {
        Budget::new(0, Duration::ZERO, drop).reservation(Vec::new())
    }

    fn run(name: &str, body: &[u8]) -> Result<Vec<u8>, u16> {
        let (coding, memory) = (Coding::named(name).unwrap().unwrap(), memory());
        let plain = decompress(coding, body, BYTES_MAX, &memory).map_err(|it| it.code())?;
        assert_eq!(memory.bytes(), plain.len());
        Ok(plain)
    }

    #[test]
    fn a_body_without_any_output_is_rejected_at_its_deadline() {
        let (body, memory) = (gzip(b"").repeat(1000), &memory());
        assert_eq!(run("gzip", &body).unwrap(), b"");
        let late = Job { coding: Coding::Gzip, bytes_max: BYTES_MAX, memory, deadline: cpu_time() };
        assert_eq!(late.run(&body).unwrap_err().code(), 413);
    }

    #[test]
    fn every_member_of_gzip_is_read() {
        assert_eq!(run("gzip", &[gzip(b"a\n"), gzip(b"b\n")].concat()).unwrap(), b"a\nb\n");
    }

    #[test]
    fn in_every_coding_damaged_or_oversized_bodies_are_rejected() {
        let plain = vec![7; BYTES_MAX + 1];
        for (name, body) in in_every_coding(&plain[1..]) {
            assert!(run(name, &body).unwrap() == plain[1..], "{name}");
            assert_eq!(run(name, &body[..body.len() - 1]).err(), Some(400), "{name}");
            assert_eq!(run(name, &[&body[..], b"the rest"].concat()).err(), Some(400), "{name}");
        }
        for (name, body) in in_every_coding(&plain) {
            assert_eq!(run(name, &body).err(), Some(413), "{name}");
        }
    }
}
