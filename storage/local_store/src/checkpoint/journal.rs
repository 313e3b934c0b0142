//! The journal of a checkpoint: the states of its logs and its history, as appended records.
//!
//! The checkpoint file names the journal, its valid length and the checksum of those bytes. Bytes
//! after that length belong to a checkpoint that never completed. Any error within it is
//! corruption, so a corrupt last record is never mistaken for a torn one.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use runtime::fs::{File, OpenOptions};
use runtime::task::yield_if_slice_used;

use super::encoding::{Input, Reason, put_blob, put_log, put_name};
use super::{CheckpointError, LogCheckpoint};

const LOG: u8 = 1;
const REMOVED: u8 = 2;
const HISTORY: u8 = 3;
/// The size of one read.
const READ_BYTES: usize = 512 << 10;
const SUFFIX: &str = ".journal";

/// What a checkpoint file says about its journal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct JournalRef {
    /// The number in the journal's file name.
    pub generation: u64,
    pub bytes: u64,
    /// CRC-32C of the first `bytes` bytes.
    pub checksum: u32,
    /// Log start offsets that override the journal's, written on a full disk.
    pub log_starts: BTreeMap<String, i64>,
}

/// A record of the journal.
pub(super) enum JournalRecord {
    /// Replaces the state of a log.
    Log(String, LogCheckpoint),
    Removed(String),
    /// A piece of the history entry with this index.
    History(u64, Bytes),
}

pub(super) fn put_log_record(out: &mut Vec<u8>, name: &str, log: &LogCheckpoint) {
    out.push(LOG);
    put_log(out, name, log);
}

pub(super) fn put_removed_record(out: &mut Vec<u8>, name: &str) {
    out.push(REMOVED);
    put_name(out, name);
}

pub(super) fn put_history_record(out: &mut Vec<u8>, index: u64, piece: &[u8]) {
    out.push(HISTORY);
    out.extend_from_slice(&index.to_le_bytes());
    put_blob(out, piece);
}

fn decode_record(input: &mut Input<'_>) -> Result<JournalRecord, Reason> {
    match input.array()? {
        [LOG] => Ok(JournalRecord::Log(input.name()?, input.log()?)),
        [REMOVED] => Ok(JournalRecord::Removed(input.name()?)),
        [HISTORY] => Ok(JournalRecord::History(input.u64()?, input.blob()?)),
        _ => Err("unknown record"),
    }
}

/// The journal with this generation of the checkpoint at `path`.
pub(super) fn journal_path(path: &Path, generation: u64) -> PathBuf {
    let mut journal = path.as_os_str().to_owned();
    journal.push(format!("-{generation}{SUFFIX}"));
    journal.into()
}

/// Inverse of [`journal_path`], for a name in the checkpoint's directory.
pub(super) fn generation_of(path: &Path, name: &str) -> Option<u64> {
    let rest = name.strip_prefix(path.file_name()?.to_str()?)?;
    rest.strip_prefix('-')?.strip_suffix(SUFFIX)?.parse().ok()
}

/// Passes each record of the journal to `visit`, with its bytes.
pub(super) async fn read_journal(
    path: &Path,
    journal: &JournalRef,
    mut visit: impl FnMut(JournalRecord, &[u8]),
) -> Result<(), CheckpointError> {
    let path = journal_path(path, journal.generation);
    let corrupt = |reason| CheckpointError::Corrupt { file: path.clone(), reason };
    let file = match File::open(&path, &OpenOptions::READ).await {
        Err(error) if error.kind() == ErrorKind::NotFound => return Err(corrupt("it is missing")),
        opened => opened.map_err(CheckpointError::io("open", &path))?,
    };
    if file.len().await.map_err(CheckpointError::io("stat", &path))? < journal.bytes {
        return Err(corrupt("unexpected end of file"));
    }
    let total = journal.bytes as usize;
    let (mut bytes, mut checksum) = (Vec::with_capacity(total), 0);
    while bytes.len() < total {
        let read = file.read_at(bytes.len() as u64, READ_BYTES.min(total - bytes.len())).await;
        let read = read.map_err(CheckpointError::io("read", &path))?;
        if read.is_empty() {
            return Err(corrupt("unexpected end of file"));
        }
        checksum = crc32c::crc32c_append(checksum, &read);
        bytes.extend_from_slice(&read);
    }
    if checksum != journal.checksum {
        return Err(corrupt("wrong checksum"));
    }
    let mut input = Input { bytes: &bytes, at: 0 };
    while input.at < total {
        let start = input.at;
        let record = decode_record(&mut input).map_err(corrupt)?;
        visit(record, &bytes[start..input.at]);
        yield_if_slice_used().await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::LogState;

    #[test]
    fn records_keep_their_bytes() {
        let log = LogCheckpoint { state: LogState::new(4, 9), blob: Bytes::from_static(b"x") };
        let mut out = Vec::new();
        put_log_record(&mut out, "a", &log);
        put_removed_record(&mut out, "b");
        put_history_record(&mut out, 7, b"yz");
        let rest = b"\x01\0\0\0x\x02\x01\0b\x03\x07\0\0\0\0\0\0\0\x02\0\0\0yz";
        assert_eq!(out, [&b"\x01\x01\0a"[..], &log.state.encode(), rest].concat());
    }

    #[test]
    fn a_journal_is_named_after_its_checkpoint_and_generation() {
        let path = Path::new("/d/checkpoint");
        assert_eq!(journal_path(path, 12), Path::new("/d/checkpoint-12.journal"));
        assert_eq!(generation_of(path, "checkpoint-12.journal"), Some(12));
        assert_eq!(generation_of(path, "checkpoint.spare"), None);
    }
}
