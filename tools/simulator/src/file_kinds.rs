//! Every kind of file that a node stores, for the sweep of corrupt files (`sweep.rs`).
//!
//! A seed fails if it leaves a file of no kind, and the sweep fails if its nodes lack a kind that is
//! not exempt. A new kind of file therefore cannot miss the sweep.

use runtime::sim::NodeHandle;
use std::path::{Path, PathBuf};

/// The most that the corruption of a file may cost a node that has no other copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cost {
    /// The node starts and serves every record.
    Nothing,
    /// The node starts, and reports the records that it cannot serve.
    Records,
    /// The node may also exit with an error.
    Start,
}

/// How the sweep treats a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Treatment {
    /// With one byte of each header field, counted from the start of a batch, frame or entry.
    Swept(Cost, &'static [u64]),
    /// No start reads it, or only a start that completes the step which has written it.
    Unread,
    /// Only this procedure writes it, and the tests of that procedure cover it.
    WrittenBy(&'static str),
}

const BATCH: &[u64] = &[3, 7, 9, 11, 12, 15, 16, 17, 22, 26, 34, 42, 50, 52, 56, 60, 70];
const FRAME: &[u64] = &[0, 4, 6, 8, 12, 16, 24, 32, 40, 48, 56, 64, 68, 72, 80, 88, 96, 130];
/// Magic, version, checksum and the first numbers of Millrace's own small files.
const HEADER: &[u64] = &[0, 4, 8, 12, 16, 20, 24, 28, 36, 44];
/// Text has no fields at fixed positions, so these are spread over its first lines.
const TEXT: &[u64] = &[0, 2, 4, 6, 9, 14, 25, 40, 60, 80, 100];
const SNAPSHOT: &[u64] = &[1, 2, 9, 17, 19, 23, 31, 35, 43, 47, 55];
const ABORTED: &[u64] = &[1, 9, 17, 25, 33];

/// By file name, where `#` stands for a number and a leading `*` for any text.
pub const KINDS: &[(&str, Treatment)] = &[
    ("#.log", Treatment::Swept(Cost::Records, BATCH)),
    ("#.index", Treatment::Swept(Cost::Nothing, &[1, 3, 5, 6, 7])),
    ("#.timeindex", Treatment::Swept(Cost::Nothing, &[3, 7, 11])),
    ("#.txnindex", Treatment::Swept(Cost::Nothing, ABORTED)),
    ("#.snapshot", Treatment::Swept(Cost::Nothing, SNAPSHOT)),
    ("leader-epoch-checkpoint", Treatment::Swept(Cost::Nothing, TEXT)),
    ("partition.metadata", Treatment::Swept(Cost::Nothing, TEXT)),
    ("#.wal", Treatment::Swept(Cost::Start, FRAME)),
    ("stream", Treatment::Swept(Cost::Start, HEADER)),
    ("starts", Treatment::Swept(Cost::Nothing, HEADER)),
    ("files", Treatment::Swept(Cost::Nothing, HEADER)),
    ("staged-#", Treatment::Swept(Cost::Nothing, FRAME)),
    ("checkpoint", Treatment::Swept(Cost::Start, HEADER)),
    ("checkpoint-#.journal", Treatment::Swept(Cost::Start, HEADER)),
    ("checkpoint.spare", Treatment::Swept(Cost::Nothing, HEADER)),
    ("copy-#", Treatment::Swept(Cost::Nothing, &[])),
    ("drives", Treatment::Swept(Cost::Start, HEADER)),
    ("meta.properties", Treatment::Swept(Cost::Start, TEXT)),
    ("millrace-wal-streams", Treatment::Swept(Cost::Start, TEXT)),
    ("clustered", Treatment::Swept(Cost::Start, TEXT)),
    ("configured-voter", Treatment::Swept(Cost::Start, TEXT)),
    ("ballast", Treatment::Unread),
    ("probe", Treatment::Swept(Cost::Nothing, &[0])),
    ("*-offset-checkpoint", Treatment::Swept(Cost::Nothing, TEXT)),
    (".kafka_cleanshutdown", Treatment::Swept(Cost::Nothing, TEXT)),
    ("*.tmp", Treatment::Unread),
    ("*.cleaned", Treatment::Unread),
    ("*.swap", Treatment::Unread),
    ("*.deleted", Treatment::Unread),
    ("#.unrepairable", Treatment::WrittenBy("a repair without a source; the file is empty")),
    ("removed-#", Treatment::WrittenBy("the removal of the node")),
    ("goes-on-alone", Treatment::WrittenBy("`millrace recover`")),
    ("given-up", Treatment::WrittenBy("`millrace cluster recover`")),
    ("recovery-request", Treatment::WrittenBy("`millrace cluster recover`")),
    ("recovery-response", Treatment::WrittenBy("`millrace cluster recover`")),
];

/// The entry of [`KINDS`] for a file.
pub fn kind_of(path: &Path) -> Option<(&'static str, Treatment)> {
    let name = path.file_name()?.to_str()?;
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit());
    let matches = |pattern: &str| match (pattern.strip_prefix('*'), pattern.split_once('#')) {
        (Some(suffix), _) => name.ends_with(suffix),
        (None, Some((prefix, suffix))) => {
            name.strip_prefix(prefix).and_then(|it| it.strip_suffix(suffix)).is_some_and(is_number)
        }
        (None, None) => name == pattern,
    };
    KINDS.iter().copied().find(|(pattern, _)| matches(pattern))
}

/// A file in the node's data directories that is of no kind.
pub fn unknown_file(node: &NodeHandle) -> Option<PathBuf> {
    let files = node.with_disk(|disk| disk.files("/data*"));
    files.into_iter().find(|path| kind_of(path).is_none())
}
