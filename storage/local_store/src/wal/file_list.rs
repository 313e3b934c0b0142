//! The list of a stream's files and their sizes, which tells a lost file from the end of the log.
//!
//! The frames of a file that was deleted or cut leave no witness. So a file is listed before it takes
//! a frame, and leaves the list before it is deleted or truncated. The list is overwritten in place,
//! which a full disk allows.
//!
//! Invariant: each listed file from the checkpoint's on exists, and has at least its listed size.
//!
//! A list proves nothing if it is missing, torn or unreadable. Neither does one of an earlier epoch,
//! because a release that does not know it changes the files without it.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;

use runtime::fs::{self, AlignedBuf, DirectFile, WriteBackend};

use super::stream_identity::StreamIdentity;
use super::{FRAME_ALIGNMENT, WalError};

/// The list's name in the stream's directory.
pub const FILE_LIST: &str = "files";

const HEADER: &[u8] = b"MRWL\x01\0\0\0";
/// The highest numbers are listed: so many fit into one block.
const FILES_MAX: usize = 250;

/// The size of each file, by its number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct FileList(pub BTreeMap<u64, u64>);

impl FileList {
    /// Reads the list that the last start of the stream in `dir` has written.
    pub async fn load(dir: &Path, identity: StreamIdentity) -> FileList {
        let bytes = fs::read(dir.join(FILE_LIST)).await.unwrap_or_default();
        FileList::decode(&bytes, identity).unwrap_or_default()
    }

    /// Replaces the list; durable when it returns.
    pub async fn store(&self, dir: &Path, identity: StreamIdentity) -> Result<(), WalError> {
        let path = dir.join(FILE_LIST);
        let mut page = AlignedBuf::new();
        page.extend_from_slice(&self.encode(identity));

        // A commit may need the next file, so this write must not wait in the drive's queue.
        let write = async {
            let file =
                DirectFile::allocate(&path, FRAME_ALIGNMENT as u64, WriteBackend::IoUring).await?;
            file.write_durable(0, vec![page.freeze()]).await
        };

        match write.await {
            // A full disk must not stop a stream that has no list to keep true.
            Err(error) if is_full(&error) && FileList::load(dir, identity).await.0.is_empty() => {
                Ok(())
            }
            written => written.map_err(WalError::io("write", &path)),
        }
    }

    fn encode(&self, identity: StreamIdentity) -> Vec<u8> {
        let files = self.0.iter().skip(self.0.len().saturating_sub(FILES_MAX));
        let files = files.flat_map(|(number, bytes)| [*number, *bytes]);
        let words = [identity.stream, identity.epoch].into_iter().chain(files);

        let mut out = HEADER.to_vec();
        out.extend(words.flat_map(u64::to_le_bytes));
        out.resize(FRAME_ALIGNMENT - size_of::<u32>(), 0);
        out.extend(crc32c::crc32c(&out).to_le_bytes());
        out
    }

    fn decode(bytes: &[u8], identity: StreamIdentity) -> Option<FileList> {
        let (checked, checksum) = bytes.get(..FRAME_ALIGNMENT)?.split_last_chunk()?;
        if crc32c::crc32c(checked) != u32::from_le_bytes(*checksum) {
            return None;
        }

        let (words, _) = checked.strip_prefix(HEADER)?.as_chunks::<8>();
        let (pairs, _) = words.as_chunks::<2>();
        let mut pairs = pairs.iter().map(|[a, b]| (u64::from_le_bytes(*a), u64::from_le_bytes(*b)));
        if pairs.next()? != (identity.stream, identity.epoch) {
            return None;
        }
        Some(FileList(pairs.take_while(|(number, _)| *number > 0).collect()))
    }
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDENTITY: StreamIdentity = StreamIdentity { stream: 7, epoch: 2, is_packed: true };

    #[test]
    fn the_bytes_of_the_list_are_unchanged_and_count_only_in_their_epoch() {
        let list = FileList([(3, 0x1000)].into());
        let mut bytes = list.encode(IDENTITY);
        let golden = b"MRWL\x01\0\0\0\x07\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\0\x10";
        assert_eq!((&bytes[..golden.len()], bytes.len()), (&golden[..], 4096));
        assert_eq!(FileList::decode(&bytes, IDENTITY), Some(list));
        assert_eq!(FileList::decode(&bytes, StreamIdentity { epoch: 3, ..IDENTITY }), None);

        bytes[33] ^= 1;
        assert_eq!(FileList::decode(&bytes, IDENTITY), None);
    }

    #[test]
    fn a_long_list_keeps_the_last_files() {
        let list = FileList((1..=300).map(|number| (number, 4096)).collect());
        let stored = FileList::decode(&list.encode(IDENTITY), IDENTITY).unwrap();
        assert_eq!(Vec::from_iter(stored.0.into_keys()), Vec::from_iter(51..=300));
    }
}
