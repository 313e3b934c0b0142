//! Copies partitions: each worker thread takes a few at a time and sends their batches to the
//! leaders.
//!
//! Every append names the log end offset that it expects. After a lost response or a failover the
//! leader reports its actual end, and the partition is read again from there. A partition is done
//! only when an append that reaches the source's end is committed.
//!
//! Memory: a worker holds [`ROUND_BYTES`] of batches, plus at most one batch per partition.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use client::{Copies, CopyEnd, CopyPart};

use crate::error::ImportError;
use crate::import::{Options, Progress};
use crate::retry::Outage;
use crate::source::{BatchReader, Source, SourcePartition};

/// The most partitions that a worker copies at a time. Small ones then share a commit.
const PARTITIONS_MAX: usize = 32;
/// The bytes that a worker sends to all leaders in one round.
const ROUND_BYTES: usize = 4 << 20;
/// The largest entry of a Raft log.
const BATCH_BYTES_MAX: usize = 32 << 20;
/// No log ends here, so an append that expects it only reports the log end offset.
const UNKNOWN: i64 = -1;

/// A partition to copy.
#[derive(Clone, Copy)]
pub(crate) struct Job {
    pub topic: usize,
    pub partition: usize,
    /// An earlier run may have copied some of it.
    pub is_resumed: bool,
}

/// The state that the workers share.
pub(crate) struct Transfer<'a> {
    pub source: &'a dyn Source,
    pub options: &'a Options,
    pub progress: &'a dyn Progress,
    /// Taken from the back.
    pub jobs: Mutex<Vec<Job>>,
    pub has_failed: AtomicBool,
}

/// A partition that a worker is copying.
struct Cursor<'a> {
    job: Job,
    name: &'a str,
    bounds: SourcePartition,
    /// Where the target's log ends, or [`UNKNOWN`].
    target_end: i64,
    reader: Option<Box<dyn BatchReader + 'a>>,
    /// Read and not yet committed.
    batches: Vec<Bytes>,
    is_exhausted: bool,
    is_done: bool,
    reported_bytes: u64,
}

impl<'a> Transfer<'a> {
    /// Copies partitions until none is left or another worker has failed.
    pub fn run_worker(&self, copies: &mut Copies) -> Result<(), ImportError> {
        let (mut cursors, mut outage) = (Vec::new(), Outage::new(self.options.timeout));
        while !self.has_failed.load(Ordering::Relaxed) {
            self.take_jobs(&mut cursors);
            if cursors.is_empty() {
                break;
            }
            let bytes_max = ROUND_BYTES / cursors.len();
            cursors.iter_mut().try_for_each(|cursor| cursor.read(self.source, bytes_max))?;
            let (has_advanced, error) = self.send_round(copies, &mut cursors)?;
            cursors.retain(|cursor| !cursor.is_done);
            if has_advanced {
                outage.end();
            }
            if let Some(error) = error {
                outage.pause(copies, error)?;
            }
        }
        Ok(())
    }

    /// Leaves the other workers their share, so that a few large partitions run in parallel.
    fn take_jobs(&self, cursors: &mut Vec<Cursor<'a>>) {
        let mut jobs = self.jobs.lock().expect("no worker panics");
        let wanted = (jobs.len() / self.options.workers).clamp(1, PARTITIONS_MAX);
        while cursors.len() < wanted
            && let Some(job) = jobs.pop()
        {
            cursors.push(Cursor::new(self.source, job));
        }
    }

    /// Sends each partition's batches once. Returns whether any were committed, and the last
    /// transient error.
    fn send_round(
        &self,
        copies: &mut Copies,
        cursors: &mut [Cursor<'a>],
    ) -> Result<(bool, Option<ImportError>), ImportError> {
        let (mut has_advanced, mut errors) = (false, Vec::new());
        // A partition with a large batch gets a request of its own, which bounds a request's size.
        let mut requests: BTreeMap<(i32, Option<usize>), Vec<&mut Cursor<'a>>> = BTreeMap::new();
        for (at, cursor) in cursors.iter_mut().enumerate() {
            let alone = cursor.batches.iter().any(|it| it.len() > ROUND_BYTES / 4).then_some(at);
            match copies.leader(cursor.name, cursor.job.partition as i32) {
                Ok(leader) => requests.entry((leader, alone)).or_default().push(cursor),
                Err(error) => errors.push(error),
            }
        }
        for ((leader, _), cursors) in requests {
            let parts: Vec<_> = cursors.iter().map(|cursor| cursor.part()).collect();
            let results = copies.append(leader, &parts).unwrap_or_else(|error| vec![Err(error)]);
            for (cursor, result) in cursors.into_iter().zip(results) {
                match result {
                    Ok(end) => {
                        has_advanced |= end.is_committed;
                        cursor.accept(end)?;
                        self.progress.advance(cursor.new_bytes());
                    }
                    Err(error) => errors.push(error),
                }
            }
        }
        match errors.into_iter().min_by_key(client::ClientError::is_transient) {
            Some(error) if !error.is_transient() => Err(error.into()),
            error => Ok((has_advanced, error.map(ImportError::from))),
        }
    }
}

impl<'a> Cursor<'a> {
    fn new(source: &'a dyn Source, job: Job) -> Cursor<'a> {
        let topic = &source.inventory().topics[job.topic];
        Cursor {
            job,
            name: &topic.name,
            bounds: topic.partitions[job.partition],
            target_end: if job.is_resumed { UNKNOWN } else { 0 },
            reader: None,
            batches: Vec::new(),
            is_exhausted: false,
            is_done: false,
            reported_bytes: 0,
        }
    }

    fn partition_name(&self) -> String {
        format!("{}-{}", self.name, self.job.partition)
    }

    /// Reads the next batches, unless the last ones have to be sent again.
    fn read(&mut self, source: &'a dyn Source, bytes_max: usize) -> Result<(), ImportError> {
        if self.target_end == UNKNOWN || self.is_exhausted || !self.batches.is_empty() {
            return Ok(());
        }
        let offset = self.target_end.max(self.bounds.log_start);
        let mut reader = match self.reader.take() {
            Some(reader) => reader,
            None => source.open(self.job.topic, self.job.partition, offset)?,
        };
        let mut bytes = 0;
        while bytes < bytes_max {
            let Some(batch) = reader.next_batch()? else {
                self.is_exhausted = true;
                return Ok(());
            };
            if batch.len() > BATCH_BYTES_MAX {
                let (partition, bytes) = (self.partition_name(), batch.len());
                return Err(ImportError::BatchTooLarge {
                    partition,
                    bytes,
                    bytes_max: BATCH_BYTES_MAX,
                });
            }
            bytes += batch.len();
            self.batches.push(batch);
        }
        self.reader = Some(reader);
        Ok(())
    }

    fn part(&self) -> CopyPart<'_> {
        CopyPart {
            topic: self.name,
            partition: self.job.partition as i32,
            expected_end: self.target_end,
            log_start: self.bounds.log_start,
            end: if self.is_exhausted { self.bounds.end } else { 0 },
            batches: &self.batches,
        }
    }

    fn accept(&mut self, end: CopyEnd) -> Result<(), ImportError> {
        let (target_end, source_end) = (end.offset, self.bounds.end);
        if target_end > source_end {
            return Err(ImportError::TargetAhead {
                partition: self.partition_name(),
                target_end,
                source_end,
            });
        }
        self.target_end = target_end;
        self.batches.clear();
        self.is_done = end.is_committed && self.is_exhausted;
        if !end.is_committed {
            (self.reader, self.is_exhausted) = (None, false);
        }
        Ok(())
    }

    /// The bytes copied since the last call, estimated from offsets so that resuming reads nothing.
    fn new_bytes(&mut self) -> u64 {
        let SourcePartition { log_start, end, bytes, .. } = self.bounds;
        let fraction = (self.target_end - log_start) as f64 / (end - log_start).max(1) as f64;
        let copied = if self.is_done { bytes } else { (bytes as f64 * fraction) as u64 };
        let new = copied.saturating_sub(self.reported_bytes);
        self.reported_bytes += new;
        new
    }
}
