//! The manifest: what a node with several drives stores about all of them on each of them.
//!
//! A drive does not learn of its own failure, so the failure counts are a vector clock. A manifest
//! that lacks a failure is older, and two that each lack one come from diverged histories.

use std::path::{Path, PathBuf};

use metadata::{Extensions, FormatError, PartitionId, TopicId};
use serde::{Deserialize, Serialize};

use crate::data_dir::private_dir;

const MAGIC: &[u8] = b"MRDR\x01";

/// A drive that the node uses or has used.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestEntry {
    /// `directory.id`.
    pub id: TopicId,
    /// Where it was last seen.
    pub path: String,
    /// How often the node has continued without it.
    pub failures: u32,
    /// It was replaced, or removed from `log.dirs`.
    pub is_retired: bool,
    /// The path was a mount point, so an empty directory there is not yet a replacement.
    pub is_mount_point: bool,
}

/// The content of `.millrace/drives`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The id of the node's first drive. It identifies the node to its cluster, also after that
    /// drive was replaced.
    pub node_directory: TopicId,
    /// Increases with every write.
    pub sequence: u64,
    /// The WAL streams that must exist.
    pub streams: Vec<u16>,
    /// All drives, in the order in which they were added.
    pub drives: Vec<ManifestEntry>,
    /// The requested relocations of replicas, each with its target.
    pub relocations: Vec<(PartitionId, TopicId)>,
}

impl Manifest {
    /// The manifest's file on the drive at `dir`.
    pub fn path(dir: &Path) -> PathBuf {
        private_dir(dir).join("drives")
    }

    /// The bytes of the file.
    pub fn encode(&self) -> Vec<u8> {
        let body = Extensions::default().encode_after(self);
        [MAGIC, &checksum(&body), &body].concat()
    }

    /// Inverse of [`Manifest::encode`].
    ///
    /// # Errors
    /// [`FormatError`].
    pub fn decode(bytes: &[u8]) -> Result<Manifest, FormatError> {
        let parts = bytes.strip_prefix(MAGIC).and_then(<[u8]>::split_first_chunk::<8>);
        let Some((_, body)) = parts.filter(|(sum, body)| **sum == checksum(body)) else {
            return Err(FormatError::Malformed("wrong header or checksum".to_owned()));
        };
        let (manifest, extensions) = Extensions::decode_after(body)?;
        extensions.finish().map(|()| manifest)
    }

    /// The entry of a drive.
    pub fn entry(&self, id: TopicId) -> Option<&ManifestEntry> {
        self.drives.iter().find(|entry| entry.id == id)
    }

    /// Changes the entry of a drive, if there is one.
    pub fn update(&mut self, id: TopicId, change: impl FnOnce(&mut ManifestEntry)) {
        if let Some(entry) = self.drives.iter_mut().find(|entry| entry.id == id) {
            change(entry);
        }
    }

    /// The failure count of a drive.
    pub fn failures(&self, id: TopicId) -> u32 {
        self.entry(id).map_or(0, |entry| entry.failures)
    }

    /// Whether this manifest belongs to the same node as `other`, and has all its failures.
    pub fn covers(&self, other: &Manifest) -> bool {
        self.node_directory == other.node_directory
            && other.drives.iter().all(|entry| entry.failures <= self.failures(entry.id))
    }

    /// Whether this manifest is a later version of `other`.
    pub fn supersedes(&self, other: &Manifest) -> bool {
        self.covers(other) && (self.sequence > other.sequence || !other.covers(self))
    }
}

/// 64-bit FNV-1a, little-endian.
fn checksum(bytes: &[u8]) -> [u8; 8] {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step).to_le_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest(sequence: u64, failures: [u32; 2]) -> Manifest {
        let entry = |(n, failures): (u8, u32)| ManifestEntry {
            id: TopicId([n; 16]),
            path: format!("/{n}"),
            failures,
            is_retired: false,
            is_mount_point: n == 2,
        };
        let drives = (1..).zip(failures).map(entry).collect();
        let node_directory = TopicId([1; 16]);
        Manifest { node_directory, sequence, streams: vec![0, 1], drives, relocations: Vec::new() }
    }

    #[test]
    fn the_bytes_of_a_manifest_are_unchanged_and_a_flipped_bit_is_detected() {
        let first: &[u8] = &[2, b'/', b'1', 0, 0, 0];
        let second: &[u8] = &[2, b'/', b'2', 3, 0, 1];
        let body =
            [&[1; 16], &[7, 2, 0, 1, 2][..], &[1; 16], first, &[2; 16], second, &[0]].concat();
        let mut bytes = manifest(7, [0, 3]).encode();
        assert_eq!(bytes, [b"MRDR\x01", &checksum(&body)[..], &body].concat());
        assert_eq!(checksum(b"a"), 0xaf63_dc4c_8601_ec8c_u64.to_le_bytes());
        assert_eq!(Manifest::decode(&bytes), Ok(manifest(7, [0, 3])));
        bytes[30] ^= 1;
        assert!(Manifest::decode(&bytes).is_err());
    }

    #[test]
    fn drives_that_each_continued_without_the_other_have_diverged() {
        let (old, one, other) = (manifest(9, [0, 0]), manifest(5, [1, 0]), manifest(6, [0, 1]));
        assert!(one.supersedes(&old) && !old.supersedes(&one));
        assert!(!one.covers(&other) && !other.covers(&one));
    }
}
