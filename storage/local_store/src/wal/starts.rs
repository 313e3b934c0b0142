//! The latest starts of a stream, which tell an earlier state of it from another history.
//!
//! Epochs and sequences alone cannot: a copy that is put back from a snapshot and started repeats
//! both. The list is written before the first frame of an epoch. A release that does not know it
//! leaves it alone, so an epoch may be missing, and a missing, corrupt or unreadable list is empty.

use std::io::ErrorKind;
use std::path::Path;

use runtime::fs;

use super::WalError;

const FILE_NAME: &str = "starts";
const HEADER: &[u8] = b"MRWS\x01\0\0\0";
/// So many fit into one block.
const STARTS_MAX: usize = 160;

/// One start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Start {
    pub epoch: u64,
    /// Random.
    pub id: u64,
    /// The sequence of the epoch's first frame.
    pub sequence: u64,
}

/// The starts of one copy of a stream, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Starts(pub(super) Vec<Start>);

impl Starts {
    /// Reads the starts of the stream in `dir`.
    pub async fn load(dir: &Path) -> Starts {
        let path = dir.join(FILE_NAME);
        let bytes = fs::read(&path).await.unwrap_or_default();
        Starts::decode(&bytes).unwrap_or_default()
    }

    /// Durably adds a start. A full disk must not prevent the start, so it is then left out.
    pub(super) async fn record(dir: &Path, epoch: u64, sequence: u64) -> Result<(), WalError> {
        let mut starts = Starts::load(dir).await;
        starts.0.push(Start { epoch, id: runtime::random::u64(), sequence });
        starts.0.drain(..starts.0.len().saturating_sub(STARTS_MAX));
        let path = dir.join(FILE_NAME);
        match fs::write_atomic(&path, &starts.encode()).await {
            Err(it) if matches!(it.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => {
                Ok(())
            }
            written => written.map_err(WalError::io("write", &path)),
        }
    }

    fn encode(&self) -> Vec<u8> {
        let words = self.0.iter().flat_map(|start| [start.epoch, start.id, start.sequence]);
        let mut out = HEADER.to_vec();
        out.extend(words.flat_map(u64::to_le_bytes));
        out.extend(crc32c::crc32c(&out).to_le_bytes());
        out
    }

    fn decode(bytes: &[u8]) -> Option<Starts> {
        let (checked, checksum) = bytes.split_last_chunk()?;
        if crc32c::crc32c(checked) != u32::from_le_bytes(*checksum) {
            return None;
        }
        let (words, _) = checked.strip_prefix(HEADER)?.as_chunks::<8>();
        let start = |words: &[[u8; 8]; 3]| {
            let [epoch, id, sequence] = words.map(u64::from_le_bytes);
            Start { epoch, id, sequence }
        };
        Some(Starts(words.as_chunks::<3>().0.iter().map(start).collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_the_starts_are_unchanged_and_a_flipped_bit_is_detected() {
        let starts = Starts(vec![Start { epoch: 2, id: 0x0403, sequence: 9 }]);
        let mut bytes = starts.encode();
        let golden = b"MRWS\x01\0\0\0\x02\0\0\0\0\0\0\0\x03\x04\0\0\0\0\0\0\x09\0\0\0\0\0\0\0";
        assert_eq!(bytes, [&golden[..], &crc32c::crc32c(golden).to_le_bytes()].concat());
        assert_eq!(Starts::decode(&bytes), Some(starts));
        bytes[16] ^= 1;
        assert_eq!(Starts::decode(&bytes), None);
    }
}
