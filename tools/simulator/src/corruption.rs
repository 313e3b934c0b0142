//! Bit flips, and the reactions to them that are allowed.
//!
//! **In the WAL**, a bit flips in a frame that was durable before a later write. The node either no
//! longer needs the frame, or refuses to start and names the file and position. It must never
//! continue without the frame, which the checker would report as lost writes. A flip in the last
//! write is indistinguishable from a torn write, so it is injected only in clusters, where other
//! replicas have the entries.
//!
//! **In a segment**, a bit flips in a batch's length or in the bytes that its checksum covers. A
//! fetch fails with CORRUPT_MESSAGE, and no consumer sees the batch. A node that starts with a
//! different shard count moves logs; if it cannot continue a segment, it refuses to start and names
//! the segment. Base offset and leader epoch are outside the checksum in Kafka's format, and are
//! not flipped. Afterwards the bit is restored, as if from a backup, and everything must be
//! readable.

use runtime::sim::{BitFlip, NodeHandle};
use std::path::PathBuf;

/// Frames begin at multiples of this.
const BLOCK: usize = 128;
/// Only this many of the newest frames are worth corrupting.
const RECENT: usize = 12;
const FRAME_MAGIC: &[u8] = b"MRWF";
/// The bytes before and after the leader epoch in which a flip is detectable.
const LENGTH: std::ops::Range<usize> = 8..12;
const CHECKED_FROM: usize = 16;
/// A batch is at least as long as its header.
const BATCH_BYTES_MIN: usize = 61;

/// A frame of a WAL stream, as `docs/internals/formats.md` describes it.
struct Frame {
    path: PathBuf,
    at: usize,
    bytes: usize,
    epoch: u64,
    sequence: u64,
    write_first: u64,
    /// Raft group and term.
    tag: (u64, u64),
}

/// Flips a bit of a durable frame; `None` if there is no such frame.
pub fn flip_a_frame(node: &NodeHandle, below: &dyn Fn(u64) -> u64) -> Option<(BitFlip, PathBuf)> {
    let streams = node.with_disk(|disk| disk.files("*/stream"));
    let dirs: Vec<PathBuf> =
        streams.iter().filter_map(|path| Some(path.parent()?.into())).collect();
    let dir = dirs.get(below(dirs.len().max(1) as u64) as usize)?;
    let frames = durable_frames(node, dir);
    // Older frames are already covered by checkpoints.
    let recent = &frames[frames.len().saturating_sub(RECENT)..];
    let frame = recent.get(below(recent.len().max(1) as u64) as usize)?;
    let byte = frame.at as u64 + below(frame.bytes as u64);
    let bit = below(8) as u8;
    let flip = node.with_disk(|disk| disk.flip(&frame.path, byte, bit))?;
    Some((flip, frame.path.clone()))
}

/// Flips a bit in the last write of the WAL stream that has an entry containing `wanted`. Does
/// nothing if that write has frames of another group or term, which may be votes or only copies.
pub fn flip_in_last_write(node: &NodeHandle, wanted: &[u8], below: &dyn Fn(u64) -> u64) -> bool {
    let holds = |frame: &&Frame| {
        let find =
            |file: &[u8]| memchr::memmem::find(file.get(frame.at..frame.at + frame.bytes)?, wanted);
        node.with_disk(|disk| disk.inspect(&frame.path, find)).flatten().is_some()
    };
    for stream in node.with_disk(|disk| disk.files("*/stream")) {
        let frames = stream.parent().map(|dir| frames(node, dir)).unwrap_or_default();
        let (Some(entry), Some(last)) = (frames.iter().rfind(holds), frames.last()) else {
            continue;
        };
        let write = &frames[frames.partition_point(|frame| frame.sequence < last.write_first)..];
        if write.iter().all(|frame| frame.tag == entry.tag) {
            let frame = &write[below(write.len() as u64) as usize];
            let byte = frame.at as u64 + below(frame.bytes as u64);
            return node.with_disk(|disk| disk.flip_bit(&frame.path, byte, below(8) as u8));
        }
    }
    false
}

/// The frames that the last incarnation completed before its last write began.
fn durable_frames(node: &NodeHandle, dir: &std::path::Path) -> Vec<Frame> {
    let mut frames = frames(node, dir);
    let last = frames.last().map_or(0, |last| last.write_first);
    frames.retain(|frame| frame.sequence < last);
    frames
}

/// The frames of the last incarnation in order, without their padding.
fn frames(node: &NodeHandle, dir: &std::path::Path) -> Vec<Frame> {
    let files = node.with_disk(|disk| disk.files("*.wal"));
    let mut frames = Vec::new();
    for path in files.into_iter().filter(|path| path.starts_with(dir)) {
        let content = node.with_disk(|disk| disk.read(&path)).unwrap_or_default();
        let number = path.file_stem().and_then(|name| name.to_str()?.parse().ok());
        for (nth, block) in content.as_chunks::<BLOCK>().0.iter().enumerate() {
            let u64_at = |at: usize| u64::from_le_bytes(block[at..at + 8].try_into().expect("8"));
            let at = nth * BLOCK;
            // Check the file number and offset: a recycled file still holds frames from its last
            // use.
            if block.starts_with(FRAME_MAGIC)
                && Some(u64_at(40)) == number
                && u64_at(48) == at as u64
            {
                let payload = u32::from_le_bytes(block[64..68].try_into().expect("4")) as usize;
                frames.push(Frame {
                    path: path.clone(),
                    at,
                    bytes: 128 + payload,
                    epoch: u64_at(24),
                    sequence: u64_at(32),
                    write_first: u64_at(56),
                    tag: (u64_at(72), u64_at(80)),
                });
            }
        }
    }
    let epoch = frames.iter().map(|frame| frame.epoch).max().unwrap_or(0);
    frames.retain(|frame| frame.epoch == epoch);
    frames.sort_by_key(|frame| frame.sequence);
    frames
}

/// Flips a detectable bit of a batch in a segment; `None` if there is no batch.
pub fn flip_a_batch(node: &NodeHandle, below: &dyn Fn(u64) -> u64) -> Option<BitFlip> {
    let files = node.with_disk(|disk| disk.files("*.log"));
    flip_a_batch_of(node, &files, below)
}

/// Like [`flip_a_batch`], in one of these segments.
pub fn flip_a_batch_of(
    node: &NodeHandle,
    files: &[PathBuf],
    below: &dyn Fn(u64) -> u64,
) -> Option<BitFlip> {
    let path = files.get(below(files.len().max(1) as u64) as usize)?;
    let content = node.with_disk(|disk| disk.read(path))?;
    let mut batches = Vec::new();
    let mut at = 0;
    while let Some(length) = content.get(at + LENGTH.start..at + LENGTH.end) {
        let bytes = 12 + u32::from_be_bytes(length.try_into().expect("4")) as usize;
        if bytes < BATCH_BYTES_MIN || at + bytes > content.len() {
            break;
        }
        batches.push((at, bytes));
        at += bytes;
    }
    let (at, bytes) = *batches.get(below(batches.len().max(1) as u64) as usize)?;
    let byte = match below(8) {
        0 => LENGTH.start + below(4) as usize,
        _ => CHECKED_FROM + below((bytes - CHECKED_FROM) as u64) as usize,
    };
    let bit = below(8) as u8;
    node.with_disk(|disk| disk.flip(path, (at + byte) as u64, bit))
}
