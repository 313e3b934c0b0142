//! The version of the stored and peer formats that a cluster may write.
//!
//! Every node reads all versions up to [`FormatVersion::LATEST`], and writes a new format only once
//! the metadata log has finalized its version. Kafka's tools see it as the feature
//! `millrace.format.version` (KIP-584). `docs/internals/format-versions.md` lists what each adds.
//!
//! Invariant: the finalized version never decreases.

use std::fmt;

use config::KeyFormat;
use serde::{Deserialize, Serialize};

/// A format version. Any number is representable, because newer nodes report theirs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FormatVersion(pub u8);

impl FormatVersion {
    /// The name of the feature in ApiVersions and UpdateFeatures.
    pub const FEATURE: &str = "millrace.format.version";
    /// The first release. Its nodes report no version and abort on unknown metadata records.
    pub const V1: FormatVersion = FormatVersion(1);
    /// Adds the finalized version itself and nodes that are only controllers.
    pub const V2: FormatVersion = FormatVersion(2);
    /// Adds the records and entry items of version 3.
    pub const V3: FormatVersion = FormatVersion(3);
    /// Adds the topic configs and peer calls of version 4.
    pub const V4: FormatVersion = FormatVersion(4);
    /// Adds the records, entry items and peer calls of version 5.
    pub const V5: FormatVersion = FormatVersion(5);
    /// Adds the entries of version 6.
    pub const V6: FormatVersion = FormatVersion(6);
    /// Adds the records, files, objects and peer calls of version 7.
    pub const V7: FormatVersion = FormatVersion(7);
    /// Adds runs: the extents of groups with several voters.
    pub const V8: FormatVersion = FormatVersion(8);
    /// Adds the records, configs, objects and peer calls of version 9.
    pub const V9: FormatVersion = FormatVersion(9);
    /// Adds segments whose deleted records are freed in place.
    pub const V10: FormatVersion = FormatVersion(10);
    /// Adds `millrace.class`, with its Raft groups and peer connections.
    pub const V11: FormatVersion = FormatVersion(11);
    /// Adds the frames, records, objects and peer calls of version 12.
    pub const V12: FormatVersion = FormatVersion(12);
    /// Adds extents on nodes with several drives, and stubs for the runs that no voter can supply.
    pub const V13: FormatVersion = FormatVersion(13);
    /// Adds `millrace.conditional.append`, subnets in ACLs and static members of streams groups.
    pub const V14: FormatVersion = FormatVersion(14);
    /// Adds the replicas that reassignments leave lagging, the first leaders of groups, and claims.
    pub const V15: FormatVersion = FormatVersion(15);
    /// The highest version that this build reads and writes.
    pub const LATEST: FormatVersion = FormatVersion::V15;
}

impl From<KeyFormat> for FormatVersion {
    fn from(format: KeyFormat) -> FormatVersion {
        match format {
            KeyFormat::V1 => FormatVersion::V1,
            KeyFormat::V2 => FormatVersion::V2,
            KeyFormat::V4 => FormatVersion::V4,
            KeyFormat::V5 => FormatVersion::V5,
            KeyFormat::V7 => FormatVersion::V7,
            KeyFormat::V9 => FormatVersion::V9,
            KeyFormat::V11 => FormatVersion::V11,
            KeyFormat::V12 => FormatVersion::V12,
            KeyFormat::V14 => FormatVersion::V14,
        }
    }
}

impl fmt::Display for FormatVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
