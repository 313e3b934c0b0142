//! Decodes the LZ4 frames that both Kafka's `Lz4BlockInputStream` and the reference library read.
//!
//! Kafka supports a subset of the frame format: one frame of independent blocks, without a
//! dictionary. It ignores the content size and checksum, but other clients verify them, so they are
//! verified here. Bytes after the frame are ignored, as in Kafka.
//!
//! The library's frame decoder is not used because it accepts more, and allocates and zeroes the
//! declared block size, often 4 MiB, for every frame.

use twox_hash::XxHash32;

use crate::codec::{Codec, CodecError};

const MAGIC: u32 = 0x184d_2204;
const VERSION_MASK: u8 = 0xc0;
const VERSION_1: u8 = 0x40;
const INDEPENDENT_BLOCKS: u8 = 0x20;
const BLOCK_CHECKSUM: u8 = 0x10;
const CONTENT_SIZE: u8 = 0x08;
const CONTENT_CHECKSUM: u8 = 0x04;
const RESERVED_OR_DICTIONARY: u8 = 0x03;
const STORED_BLOCK: u32 = 1 << 31;
/// One byte of a block extends a match by at most this many.
const RATIO_MAX: usize = 255;

/// Holds the block buffer, which only grows, up to 4 MiB.
#[derive(Default)]
pub(crate) struct Lz4Decoder {
    block: Vec<u8>,
}

struct Descriptor {
    flags: u8,
    block_bytes_max: usize,
    content_size: Option<u64>,
}

impl Lz4Decoder {
    /// Writes the frame's content to the empty `out`, up to `bytes_max`.
    pub fn decode(
        &mut self,
        mut input: &[u8],
        out: &mut Vec<u8>,
        bytes_max: usize,
    ) -> Result<(), CodecError> {
        let Descriptor { flags, block_bytes_max, content_size } = descriptor(&mut input)?;
        let mut ended_for_kafka = false;
        loop {
            let header = take_u32(&mut input)?;
            if header == 0 {
                break;
            }
            let len = (header & !STORED_BLOCK) as usize;
            ensure(len <= block_bytes_max, "a block exceeds the frame's block size")?;
            // Kafka takes an empty stored block for the end mark.
            ensure(len == 0 || !ended_for_kafka, "data follows an empty stored block")?;
            ended_for_kafka |= len == 0;
            let block = take(&mut input, len)?;
            if flags & BLOCK_CHECKSUM != 0 {
                ensure(take_u32(&mut input)? == checksum(block), "wrong block checksum")?;
            }
            let plain = match header & STORED_BLOCK {
                0 => self.decompress(block, block_bytes_max)?,
                _ => block,
            };
            if plain.len() > bytes_max - out.len() {
                return Err(CodecError::TooLarge { max: bytes_max });
            }
            out.extend_from_slice(plain);
        }
        if flags & CONTENT_CHECKSUM != 0 {
            ensure(take_u32(&mut input)? == checksum(out), "wrong content checksum")?;
        }
        ensure(content_size.is_none_or(|size| size == out.len() as u64), "wrong content size")
    }

    fn decompress(&mut self, block: &[u8], block_bytes_max: usize) -> Result<&[u8], CodecError> {
        let room = block_bytes_max.min(block.len() * RATIO_MAX);
        if self.block.len() < room {
            self.block.resize(room, 0);
        }
        let len = lz4_flex::block::decompress_into(block, &mut self.block[..room]);
        Ok(&self.block[..len.map_err(corrupt)?])
    }
}

fn descriptor(input: &mut &[u8]) -> Result<Descriptor, CodecError> {
    ensure(take_u32(input)? == MAGIC, "no frame magic number")?;
    let start = *input;
    let [flags, block_size] = take_array(input)?;
    ensure(flags & VERSION_MASK == VERSION_1, "unsupported frame version")?;
    ensure(flags & RESERVED_OR_DICTIONARY == 0, "a reserved flag or a dictionary")?;
    ensure(flags & INDEPENDENT_BLOCKS != 0, "linked blocks, which Kafka clients cannot read")?;
    ensure(matches!(block_size, 0x40 | 0x50 | 0x60 | 0x70), "invalid block size")?;
    let content_size = match flags & CONTENT_SIZE {
        0 => None,
        _ => Some(u64::from_le_bytes(take_array(input)?)),
    };
    let expected = (checksum(&start[..start.len() - input.len()]) >> 8) as u8;
    ensure(take_array(input)? == [expected], "wrong header checksum")?;
    Ok(Descriptor { flags, block_bytes_max: 1 << (8 + 2 * (block_size >> 4)), content_size })
}

fn checksum(bytes: &[u8]) -> u32 {
    XxHash32::oneshot(0, bytes)
}

fn take<'a>(input: &mut &'a [u8], len: usize) -> Result<&'a [u8], CodecError> {
    let (taken, rest) = input.split_at_checked(len).ok_or_else(|| corrupt("truncated frame"))?;
    *input = rest;
    Ok(taken)
}

fn take_array<const N: usize>(input: &mut &[u8]) -> Result<[u8; N], CodecError> {
    take(input, N)?.try_into().map_err(corrupt)
}

fn take_u32(input: &mut &[u8]) -> Result<u32, CodecError> {
    take_array(input).map(u32::from_le_bytes)
}

fn ensure(holds: bool, fault: &str) -> Result<(), CodecError> {
    if holds { Ok(()) } else { Err(corrupt(fault)) }
}

fn corrupt(what: impl ToString) -> CodecError {
    CodecError::Corrupt { codec: Codec::Lz4, what: what.to_string() }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};

    use super::*;
    use crate::Decompressor;

    fn frame(info: FrameInfo, content: &[u8]) -> Vec<u8> {
        let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
        encoder.write_all(content).unwrap();
        encoder.finish().unwrap()
    }

    #[test]
    fn small_frames_that_declare_4_mib_blocks_share_one_small_buffer() {
        let content = b"a small batch ".repeat(50);
        let frame = frame(FrameInfo::new().block_size(BlockSize::Max4MB), &content);
        let mut decoder = Lz4Decoder::default();
        let buffers = [(); 2].map(|()| {
            let mut out = Vec::new();
            decoder.decode(&frame, &mut out, usize::MAX).unwrap();
            assert_eq!(out, content);
            (decoder.block.as_ptr(), decoder.block.capacity())
        });
        assert_eq!(buffers[0], buffers[1]);
        assert!(buffers[0].1 < 64 << 10, "{} bytes", buffers[0].1);
    }

    #[test]
    fn a_full_block_at_the_highest_ratio_is_decoded() {
        let (content, mut out) = (vec![0; 4 << 20], Vec::new());
        let info = FrameInfo::new().block_size(BlockSize::Max4MB).content_checksum(true);
        Lz4Decoder::default().decode(&frame(info, &content), &mut out, usize::MAX).unwrap();
        assert!(out == content);
    }

    #[test]
    fn linked_blocks_are_rejected_from_producers_and_read_from_the_log() {
        let content = b"repeats across blocks ".repeat(10_000);
        let info = FrameInfo::new().block_size(BlockSize::Max64KB).block_mode(BlockMode::Linked);
        let (frame, mut decompressor) = (frame(info, &content), Decompressor::default());
        let error = decompressor.decompress_produced(Codec::Lz4, &frame).unwrap_err();
        assert!(error.to_string().contains("linked blocks"), "{error}");
        assert!(decompressor.decompress(Codec::Lz4, &frame).unwrap() == content);
    }
}
