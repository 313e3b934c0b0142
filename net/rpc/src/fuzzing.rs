//! The entry point of the fuzz target for this crate's private decoders.

use bytes::BytesMut;

use crate::frame::{FrameKind, FrameReader, HEADER_BYTES};
use crate::hello::{Greeting, HELLO_BYTES, Hello, Reply};
use crate::outbound::read_failure;

/// Decodes `input` as handshake blocks and as frames, and returns the number of valid frames. The
/// leading checksums are corrected first, or no mutation would get past them.
#[doc(hidden)]
pub fn decode_arbitrary(input: &[u8]) -> usize {
    let sign = |bytes: &mut [u8]| {
        let (signed, sum) = bytes.split_last_chunk_mut().expect("a block ends with its checksum");
        *sum = crc32c::crc32c(signed).to_le_bytes();
    };
    let _ = input.first_chunk().map(Greeting::decode);
    if let Some(mut block) = input.first_chunk::<HELLO_BYTES>().copied() {
        sign(&mut block);
        if let (Ok(hello), Ok(reply)) = (Hello::decode(&block), Reply::decode(&block)) {
            let _ = (hello.validate(&reply.identity, None), reply.validate(&hello, None));
        }
    }
    let mut stream = BytesMut::from(input);
    if let Some((header, rest)) = stream.split_first_chunk_mut::<HEADER_BYTES>() {
        let length = u32::from_le_bytes([header[0], header[1], header[2], header[3]]) as usize;
        let body_sum = crc32c::crc32c(rest.get(..length).unwrap_or_default());
        header[16..20].copy_from_slice(&body_sum.to_le_bytes());
        sign(header);
    }
    let (mut reader, mut frames) = (FrameReader::new(stream, 1 << 20), 0);
    while let Ok(Some(frame)) = reader.split() {
        frames += 1;
        if frame.kind == FrameKind::Failure {
            let _ = read_failure(frame.body);
        }
    }
    frames
}
