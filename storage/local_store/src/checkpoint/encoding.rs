//! The bytes of a checkpoint: a header with a checksum, then owners, then the logs or the name of
//! their journal, little-endian. `docs/internals/formats.md` has the table.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::journal::JournalRef;
use super::{Checkpoint, LogCheckpoint, OwnerCheckpoint};
use crate::log::LogState;
use crate::wal::ReplayPoint;

const MAGIC: [u8; 4] = *b"MRCP";
/// The file holds the logs.
const WHOLE: u32 = 2;
/// A journal holds the logs.
const JOURNALED: u32 = 3;
/// Magic, version, checksum.
const HEADER_BYTES: usize = 12;

/// The reason why a checkpoint failed to decode.
pub(super) type Reason = &'static str;

impl Checkpoint {
    /// With a journal, the logs are left out.
    pub(super) fn encode(&self, journal: Option<&JournalRef>) -> Vec<u8> {
        let logs: usize = self
            .logs
            .iter()
            .map(|(name, log)| 6 + name.len() + LogState::ENCODED_BYTES + log.blob.len())
            .sum();
        let owners: usize = self.owners.values().map(|owner| 28 + owner.blob.len()).sum();
        let total = HEADER_BYTES + ReplayPoint::ENCODED_BYTES + 8 + owners + logs;
        let mut out = Vec::with_capacity(total);
        out.extend_from_slice(&MAGIC);
        out.extend_from_slice(&journal.map_or(WHOLE, |_| JOURNALED).to_le_bytes());
        out.extend_from_slice(&[0; 4]);
        out.extend_from_slice(&self.replay_from.encode());
        out.extend_from_slice(&(self.owners.len() as u32).to_le_bytes());
        for (owner, state) in &self.owners {
            out.extend_from_slice(&owner.to_le_bytes());
            out.extend_from_slice(&state.truncated_major.to_le_bytes());
            out.extend_from_slice(&state.truncated_minor.to_le_bytes());
            put_blob(&mut out, &state.blob);
        }
        if let Some(journal) = journal {
            put_journal(&mut out, journal);
        } else {
            out.extend_from_slice(&(self.logs.len() as u32).to_le_bytes());
            self.logs.iter().for_each(|(name, log)| put_log(&mut out, name, log));
        }
        let checksum = crc32c::crc32c(&out[HEADER_BYTES..]);
        out[8..12].copy_from_slice(&checksum.to_le_bytes());
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<(Checkpoint, Option<JournalRef>), Reason> {
        let mut input = Input { bytes, at: 0 };
        if input.array::<4>()? != MAGIC {
            return Err("wrong magic number");
        }
        let version = u32::from_le_bytes(input.array()?);
        if u32::from_le_bytes(input.array()?) != crc32c::crc32c(&bytes[HEADER_BYTES..]) {
            return Err("wrong checksum");
        }
        if version != WHOLE && version != JOURNALED {
            return Err("unknown version");
        }
        let replay_from = ReplayPoint::decode(&input.array()?);
        let mut owners = BTreeMap::new();
        for _ in 0..input.u32()? {
            let owner = input.u64()?;
            let state = OwnerCheckpoint {
                truncated_major: input.u64()?,
                truncated_minor: input.u64()?,
                blob: input.blob()?,
            };
            owners.insert(owner, state);
        }
        let journal = (version == JOURNALED).then(|| input.journal()).transpose()?;
        let mut logs = BTreeMap::new();
        if journal.is_none() {
            for _ in 0..input.u32()? {
                logs.insert(input.name()?, input.log()?);
            }
        }
        if input.at != bytes.len() {
            return Err("trailing bytes");
        }
        Ok((Checkpoint { replay_from, owners, logs, history: Vec::new() }, journal))
    }
}

fn put_journal(out: &mut Vec<u8>, journal: &JournalRef) {
    out.extend_from_slice(&journal.generation.to_le_bytes());
    out.extend_from_slice(&journal.bytes.to_le_bytes());
    out.extend_from_slice(&journal.checksum.to_le_bytes());
    out.extend_from_slice(&(journal.log_starts.len() as u32).to_le_bytes());
    for (name, offset) in &journal.log_starts {
        put_name(out, name);
        out.extend_from_slice(&offset.to_le_bytes());
    }
}

pub(super) fn put_name(out: &mut Vec<u8>, name: &str) {
    out.extend_from_slice(&(name.len() as u16).to_le_bytes());
    out.extend_from_slice(name.as_bytes());
}

pub(super) fn put_log(out: &mut Vec<u8>, name: &str, log: &LogCheckpoint) {
    put_name(out, name);
    out.extend_from_slice(&log.state.encode());
    put_blob(out, &log.blob);
}

pub(super) fn put_blob(out: &mut Vec<u8>, blob: &[u8]) {
    let len = u32::try_from(blob.len()).expect("a blob below 4 GiB");
    out.extend_from_slice(&len.to_le_bytes());
    out.extend_from_slice(blob);
}

pub(super) struct Input<'a> {
    pub bytes: &'a [u8],
    pub at: usize,
}

impl<'a> Input<'a> {
    fn take(&mut self, len: usize) -> Result<&'a [u8], Reason> {
        let end = self.at.checked_add(len).filter(|end| *end <= self.bytes.len());
        let end = end.ok_or("unexpected end of file")?;
        let taken = &self.bytes[self.at..end];
        self.at = end;
        Ok(taken)
    }

    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], Reason> {
        Ok(self.take(N)?.try_into().expect("N bytes were taken"))
    }

    fn u32(&mut self) -> Result<u32, Reason> {
        Ok(u32::from_le_bytes(self.array()?))
    }

    pub fn u64(&mut self) -> Result<u64, Reason> {
        Ok(u64::from_le_bytes(self.array()?))
    }

    pub fn blob(&mut self) -> Result<Bytes, Reason> {
        let len = self.u32()? as usize;
        // A copy, so that one blob does not keep the whole file in memory.
        Ok(Bytes::copy_from_slice(self.take(len)?))
    }

    pub fn name(&mut self) -> Result<String, Reason> {
        let len = u16::from_le_bytes(self.array()?);
        let name = std::str::from_utf8(self.take(usize::from(len))?);
        name.map(str::to_owned).map_err(|_| "a name is not text")
    }

    pub fn log(&mut self) -> Result<LogCheckpoint, Reason> {
        Ok(LogCheckpoint { state: LogState::decode(&self.array()?), blob: self.blob()? })
    }

    fn journal(&mut self) -> Result<JournalRef, Reason> {
        let (generation, bytes, checksum) = (self.u64()?, self.u64()?, self.u32()?);
        let mut log_starts = BTreeMap::new();
        for _ in 0..self.u32()? {
            log_starts.insert(self.name()?, i64::from_le_bytes(self.array()?));
        }
        Ok(JournalRef { generation, bytes, checksum, log_starts })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wal::WalPosition;

    fn checkpoint() -> Checkpoint {
        let mut checkpoint = Checkpoint {
            replay_from: ReplayPoint {
                position: WalPosition { sequence: 9, file: 2, offset: 4096 },
                epoch_min: 3,
            },
            ..Checkpoint::default()
        };
        let owner = OwnerCheckpoint {
            truncated_major: 3,
            truncated_minor: 1000,
            blob: Bytes::from_static(b"owner"),
        };
        checkpoint.owners.insert(7, owner);
        for partition in 0..3 {
            let state = LogState::new(partition, 77);
            let blob = Bytes::from(vec![1; partition as usize]);
            checkpoint.logs.insert(format!("topic-{partition}"), LogCheckpoint { state, blob });
        }
        checkpoint
    }

    #[test]
    fn a_checkpoint_reads_back_as_written() {
        let bytes = Bytes::from(checkpoint().encode(None));
        assert_eq!(Checkpoint::decode(&bytes), Ok((checkpoint(), None)));
        let empty = Bytes::from(Checkpoint::default().encode(None));
        assert_eq!(Checkpoint::decode(&empty), Ok((Checkpoint::default(), None)));
    }

    #[test]
    fn a_checkpoint_with_a_journal_keeps_its_bytes() {
        let log_starts = BTreeMap::from([("a".to_owned(), 9)]);
        let journal = JournalRef { generation: 5, bytes: 6, checksum: 7, log_starts };
        let bytes = Checkpoint::default().encode(Some(&journal));
        assert_eq!(bytes[..8], *b"MRCP\x03\0\0\0");
        let rest: [&[u8]; 3] = [
            b"\0\0\0\0\x05\0\0\0\0\0\0\0\x06\0\0\0\0\0\0\0\x07\0\0\0",
            b"\x01\0\0\0\x01\0a",
            b"\x09\0\0\0\0\0\0\0",
        ];
        assert_eq!(bytes[HEADER_BYTES + ReplayPoint::ENCODED_BYTES..], rest.concat());
        assert_eq!(Checkpoint::decode(&bytes), Ok((Checkpoint::default(), Some(journal))));
    }

    #[test]
    fn every_truncation_and_bit_flip_is_detected() {
        let bytes = checkpoint().encode(None);
        for len in 0..bytes.len() {
            assert!(Checkpoint::decode(&bytes[..len]).is_err(), "{len}");
        }
        for bit in 0..bytes.len() * 8 {
            let mut corrupted = bytes.clone();
            corrupted[bit / 8] ^= 1 << (bit % 8);
            assert!(Checkpoint::decode(&Bytes::from(corrupted)).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn ten_thousand_logs_stay_within_two_mebibytes() {
        let mut checkpoint = Checkpoint::default();
        for partition in 0..10_000 {
            let log = LogCheckpoint { state: LogState::new(0, 0), blob: Bytes::new() };
            checkpoint.logs.insert(format!("a-topic-of-ordinary-length-{partition}"), log);
        }
        assert!(checkpoint.encode(None).len() < 2 << 20, "{}", checkpoint.encode(None).len());
    }
}
