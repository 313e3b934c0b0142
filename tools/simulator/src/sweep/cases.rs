//! The ways in which one file of node 0 is corrupted.

use super::history::{History, MARKER};
use super::nodes::on_machines;
use crate::file_kinds::{Cost, Treatment, kind_of};
use runtime::sim::Disk;
use std::path::{Path, PathBuf};

const PAGE: u64 = 4096;
const FRAME_MAGIC: &[u8] = b"MRWF";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Deleted,
    /// To this length.
    Cut(u64),
    /// One bit of this byte.
    Flipped(u64),
    /// The sector with this byte.
    Unreadable(u64),
}

#[derive(Clone, Debug)]
pub struct Case {
    pub path: PathBuf,
    pub kind: &'static str,
    pub cost: Cost,
    pub fault: Fault,
}

impl Case {
    pub fn inject(&self, disk: &mut Disk) {
        let path = &self.path;
        match self.fault {
            Fault::Deleted => disk.delete(path).unwrap(),
            Fault::Cut(length) => {
                let content = disk.read(path).unwrap();
                disk.put(path, &content[..length as usize]).unwrap();
            }
            Fault::Flipped(byte) => assert!(disk.flip_bit(path, byte, 2)),
            Fault::Unreadable(byte) => disk.make_unreadable(path, byte),
        }
    }
}

/// Every fault of every file that node 0 has stored.
pub fn cases_of(history: &History) -> Vec<Case> {
    let history = history.clone();
    on_machines(history.shape, async move |nodes| {
        history.restore(&nodes).await;
        nodes.handles[0].with_disk(|disk| {
            disk.files("/data*").iter().flat_map(|path| cases_of_file(disk, path)).collect()
        })
    })
}

fn cases_of_file(disk: &Disk, path: &Path) -> Vec<Case> {
    let (kind, treatment) = kind_of(path).unwrap_or_else(|| panic!("{path:?} is of no kind"));
    let (cost, fields) = match treatment {
        Treatment::Swept(cost, fields) => (cost, fields),
        Treatment::Unread | Treatment::WrittenBy(_) => (Cost::Nothing, &[0][..]),
    };

    let content = disk.read(path).unwrap();
    let length = content.len() as u64;
    let mut faults = vec![Fault::Deleted];
    if length > 0 {
        faults.extend([Fault::Cut(0), Fault::Cut(length / 2)]);
    }
    for start in headers_of(kind, &content).into_iter().filter(|start| *start < length) {
        faults.push(Fault::Unreadable(start));
        faults.extend((start >= PAGE).then_some(Fault::Cut(start / PAGE * PAGE)));
        let bytes = fields.iter().map(|field| start + field).filter(|byte| *byte < length);
        faults.extend(bytes.map(Fault::Flipped));
    }
    faults.into_iter().map(|fault| Case { path: path.to_owned(), kind, cost, fault }).collect()
}

/// The positions of the headers to corrupt.
fn headers_of(kind: &str, content: &[u8]) -> Vec<u64> {
    let mut starts = match kind {
        "#.log" => {
            let sizes = record::batches(content).map_while(Result::ok).map(|it| it.header.size);
            let all = Vec::from_iter(
                sizes.scan(0, |end, size| Some(std::mem::replace(end, *end + size))),
            );
            [all.first(), all.get(all.len() / 2), all.last()]
                .into_iter()
                .flatten()
                .copied()
                .collect()
        }
        // A corrupt last write cannot be told from a torn one.
        "#.wal" => match memchr::memmem::find(content, MARKER) {
            Some(at) => Vec::from_iter(memchr::memmem::rfind(&content[..at], FRAME_MAGIC)),
            None => vec![0],
        },
        "#.index" => vec![0, content.len().saturating_sub(8)],
        _ => vec![0],
    };
    starts.dedup();
    starts.into_iter().map(|start| start as u64).collect()
}
