//! Reads a partition from its chosen replica, and from the others where that one is corrupt or has
//! lost a segment.

use std::collections::BTreeSet;
use std::sync::Mutex;

use bytes::Bytes;
use coordinator_core::RecordError;
use record::{BatchView, Decompressor};

use super::replica_choice::Replica;
use super::replica_log::LogReader;
use super::segment_file::Batch;
use crate::error::ImportError;
use crate::source::BatchReader;

/// The replicas of a partition, and how to read them.
pub(super) struct PartitionFiles {
    pub name: String,
    /// The chosen replica is first.
    pub replicas: Vec<Replica>,
    pub is_compacted: bool,
    /// Corrupt records that no replica has are skipped.
    pub allows_loss: bool,
    /// Batches that follow those of the chosen replica.
    pub markers: Vec<Batch>,
    /// What reading had to work around; a part may be read twice.
    pub warnings: Mutex<BTreeSet<String>>,
}

impl PartitionFiles {
    pub fn log_start(&self) -> i64 {
        self.replicas.first().map_or(0, |chosen| chosen.log_start)
    }

    /// The offset after the batches in files.
    fn files_end(&self) -> i64 {
        self.replicas.first().map_or(0, |chosen| chosen.log.end.max(chosen.log_start))
    }

    pub fn end(&self) -> i64 {
        self.files_end().saturating_add(self.markers.len() as i64)
    }

    pub fn read_from(&self, offset: i64) -> PartitionReader<'_> {
        PartitionReader { files: self, current: None, offset, has_gaps: self.is_compacted }
    }

    /// Removes the warnings so far.
    pub fn take_warnings(&self) -> BTreeSet<String> {
        std::mem::take(&mut *self.warnings.lock().expect("no reader panics"))
    }

    fn warn(&self, warning: String) {
        self.warnings.lock().expect("no reader panics").insert(format!("{}: {warning}", self.name));
    }
}

pub(super) struct PartitionReader<'a> {
    files: &'a PartitionFiles,
    /// The index of the replica that is being read, and its reader.
    current: Option<(usize, LogReader<'a>)>,
    /// The first offset that has not been returned.
    offset: i64,
    /// Gaps are expected, and no reason to try another replica.
    has_gaps: bool,
}

impl PartitionReader<'_> {
    pub fn read(&mut self) -> Result<Option<Batch>, ImportError> {
        let files = self.files;
        let mut batch = None;
        while batch.is_none() && self.offset < files.files_end() {
            batch = self.read_files()?;
        }
        let marker = || files.markers.iter().find(|(it, _)| it.base_offset >= self.offset).cloned();
        let batch = batch.or_else(marker);
        self.offset = batch.as_ref().map_or(self.offset, |(header, _)| header.next_offset());
        Ok(batch)
    }

    /// One attempt to find the next batch; `None` if it only changed the reader's state.
    fn read_files(&mut self) -> Result<Option<Batch>, ImportError> {
        let (files, offset) = (self.files, self.offset);
        let (at, reader) =
            self.current.get_or_insert_with(|| (0, files.replicas[0].log.read_from(offset)));
        let (at, found) = (*at, reader.next_batch());
        match &found {
            Ok(Some(batch)) if self.continues(at, batch) => return found,
            _ if at > 0 => {
                self.current = None;
                return Ok(None);
            }
            _ => {}
        }
        let is_expected_gap = found.is_ok() && self.has_gaps;
        let others = files.replicas.iter().enumerate().skip(1);
        for (at, other) in
            others.filter(|(_, it)| !is_expected_gap && it.log.first_offset() <= offset)
        {
            let mut reader = other.log.read_from(offset);
            if let Some(batch) =
                reader.next_batch().ok().flatten().filter(|it| self.continues(at, it))
            {
                let (chosen, other) =
                    (files.replicas[0].log.dir.display(), other.log.dir.display());
                files.warn(format!(
                    "records are corrupt or missing in {chosen}; read them from {other}"
                ));
                self.current = Some((at, reader));
                return Ok(Some(batch));
            }
        }
        match found {
            Err(ImportError::Corrupt { path, position, .. }) if files.allows_loss => {
                files.warn(format!(
                    "skipped corrupt records at byte {position} of {}",
                    path.display()
                ));
                self.has_gaps = true;
                Ok(None)
            }
            Ok(batch) => {
                if !std::mem::replace(&mut self.has_gaps, true) {
                    files.warn(format!(
                        "no replica has offset {offset}, although the topic is not compacted"
                    ));
                }
                self.offset = if batch.is_none() { files.files_end() } else { offset };
                Ok(batch)
            }
            Err(error) => Err(error),
        }
    }

    /// Whether a batch of this replica is the next one of the partition.
    fn continues(&self, replica: usize, (header, _): &Batch) -> bool {
        let end = self.files.replicas[replica].trusted_end.min(self.files.files_end());
        header.next_offset() <= end && (self.has_gaps || header.base_offset <= self.offset)
    }
}

impl BatchReader for PartitionReader<'_> {
    fn next_batch(&mut self) -> Result<Option<Bytes>, ImportError> {
        Ok(self.read()?.map(|(_, bytes)| bytes))
    }
}

/// Passes the offset, key and value of each data record from `from` on. An error names its offset.
pub(super) fn for_each_record(
    (header, bytes): &Batch,
    from: i64,
    decompressor: &mut Decompressor,
    mut visit: impl FnMut(i64, &[u8], Option<&[u8]>) -> Result<(), RecordError>,
) -> Result<(), String> {
    let mut visit_all = || -> Result<(), Box<dyn std::error::Error>> {
        let mut records = BatchView::parse(bytes)?.plain_records(decompressor)?;
        while let Some(record) = records.next().transpose()? {
            let offset = records.offset_of(&record);
            if offset >= from && !header.is_control() {
                visit(offset, record.key.unwrap_or_default(), record.value)?;
            }
        }
        Ok(())
    };
    visit_all().map_err(|error| format!("in the batch at offset {}: {error}", header.base_offset))
}
