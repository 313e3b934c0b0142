//! Check, in every seed: no run becomes a stub while a voter can read it.
//!
//! Runs and stubs are decoded here from `docs/internals/formats.md`, without the broker's code.

use super::Cluster;
use super::liveness::partition_of;
use local_store::log::topic_id_from_file;
use record::layout::BATCH_OVERHEAD;
use record::{BatchHeader, BatchView};
use runtime::sim::{Disk, DiskOperation};
use std::path::Path;
use std::time::Duration;

pub const CREATED: &str = "a run became a stub";
/// The first byte of a run.
const RUN: u8 = 3;
const ITEM_HEADER_BYTES: usize = 28;
/// A stub's segment and position, which differ between replicas.
const PLACE_BYTES: usize = 12;
/// A node watches a returned drive, and then rebuilds its replicas one by one.
const RETURN_TIME: Duration = Duration::from_secs(5);

/// What a run and its stub have in common.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunHeaders {
    /// The topic id and the partition index.
    partition: Vec<u8>,
    headers: Vec<u8>,
}

impl RunHeaders {
    pub fn of_run(payload: &[u8]) -> Option<RunHeaders> {
        let (item, mut rest) = payload.split_at_checked(ITEM_HEADER_BYTES)?;
        if item[0] != RUN {
            return None;
        }
        let mut headers = Vec::new();
        while !rest.is_empty() {
            headers.extend_from_slice(rest.get(..BATCH_OVERHEAD)?);
            rest = rest.get(BatchHeader::parse_prefix(rest).ok()?.size..)?;
        }
        Some(RunHeaders { partition: [&item[8..24], &item[4..8]].concat(), headers })
    }

    pub fn of_stub(payload: &[u8]) -> Option<RunHeaders> {
        let (name_bytes, rest) = payload.split_first_chunk()?;
        let rest = rest.get(usize::from(u16::from_le_bytes(*name_bytes))..)?;
        let (partition, rest) = rest.split_first_chunk::<20>()?;
        let headers = rest.get(PLACE_BYTES..)?.to_vec();
        Some(RunHeaders { partition: partition.to_vec(), headers })
    }

    /// Whether a segment is of another topic, such as a mirror with the same batches.
    fn is_foreign(&self, disk: &Disk, segment: &Path) -> bool {
        let metadata = disk.read(segment.with_file_name("partition.metadata"));
        let topic = metadata.and_then(|it| topic_id_from_file(&String::from_utf8_lossy(&it)));
        topic.is_some_and(|topic| !self.partition.starts_with(&topic))
    }

    /// Whether a file has all the batches, with valid checksums.
    fn is_in(&self, content: &[u8]) -> bool {
        self.headers.chunks(BATCH_OVERHEAD).all(|header| {
            memchr::memmem::find_iter(content, header)
                .any(|at| BatchView::parse(&content[at..]).is_ok_and(|it| it.verify_crc().is_ok()))
        })
    }
}

/// Checks the first stub of a run. The Raft logs of the nodes `holders` have or had the entry.
pub fn check(cluster: &Cluster, run: &RunHeaders, holders: impl Iterator<Item = usize>) {
    cluster.mark(CREATED);
    if !cluster.expels_no_node.get() || cluster.corruption_ended_within(RETURN_TIME) {
        return;
    }
    for index in holders {
        let found = cluster.nodes[index].with_disk(|disk| {
            let mut rules = disk.faults_mut().permanent.clone();
            rules.retain(|rule| matches!(rule.operation, DiskOperation::Read));
            let is_readable = |path: &Path| {
                path.starts_with("/data")
                    && partition_of(path).is_some()
                    && !run.is_foreign(disk, path)
                    && !rules.iter().any(|rule| path.to_string_lossy().contains(&rule.path))
            };
            let mut segments = disk.files("*.log").into_iter().filter(|path| is_readable(path));
            segments.find(|path| disk.inspect(path, |content| run.is_in(content)) == Some(true))
        });
        if let Some(path) = found {
            cluster.violation(format!("{CREATED}, but node {index} has it in {}", path.display()));
        }
    }
}
