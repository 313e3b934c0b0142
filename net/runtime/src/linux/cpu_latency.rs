//! Bounds how long the host's CPUs take to wake from an idle state (Linux PM QoS).
//!
//! A synced write waits for two interrupts and a request for one. A halted CPU takes tens of
//! microseconds to wake for each, more on a virtual machine. The kernel keeps all CPUs out of
//! states whose exit latency exceeds the smallest bound that any process requests. A request lasts
//! while the process holds the file open, so nothing persists after a kill.
//!
//! Polling costs power, so by default a node requests the bound only while its shards make at least
//! [`WRITES_MIN`] synced writes per second. The shards only count; the thread that waits for them
//! to exit checks the counts once per [`PERIOD`].

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use crate::shards::{CpuLatency, Options, StartError};

const DEVICE: &str = "/dev/cpu_dma_latency";
/// How often the write counts are checked.
const PERIOD: Duration = Duration::from_secs(1);
/// The number of synced writes per period from which the bound is worth the power.
const WRITES_MIN: u64 = 20;

/// The synced writes of one shard, on a cache line of its own.
#[derive(Clone, Default)]
pub struct SyncedWrites(Arc<CacheLine>);

#[derive(Default)]
#[repr(align(64))]
struct CacheLine(AtomicU64);

impl SyncedWrites {
    pub fn count(&self) {
        self.0.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// The node's latency request; released on drop.
#[must_use]
pub struct LatencyBound {
    device: PathBuf,
    held: Option<File>,
    /// The write counters of the shards; empty unless the bound depends on them.
    shards: Vec<SyncedWrites>,
    seen: u64,
}

impl LatencyBound {
    /// Requests the bound that the options specify. With [`CpuLatency::WhileWriting`] nothing is
    /// requested yet, nor ever if the host does not allow it.
    ///
    /// # Errors
    /// `StartError::CpuLatency`: only root can write to the device, and containers lack it.
    pub fn new(opts: &Options) -> Result<LatencyBound, StartError> {
        let error = |source| StartError::CpuLatency { source };
        LatencyBound::at(DEVICE.into(), opts.cpu_latency, opts.count).map_err(error)
    }

    fn at(device: PathBuf, wanted: CpuLatency, shards: usize) -> io::Result<LatencyBound> {
        let mut bound = LatencyBound { device, held: None, shards: Vec::new(), seen: 0 };
        match wanted {
            CpuLatency::OfHost => {}
            CpuLatency::AtMost(latency) => {
                bound.held = Some(request_bound(&bound.device, latency)?)
            }
            CpuLatency::WhileWriting if writable(&bound.device) => {
                bound.shards.resize_with(shards, SyncedWrites::default);
            }
            CpuLatency::WhileWriting => {}
        }
        Ok(bound)
    }

    /// The counter for this shard's synced writes.
    pub fn writes_of(&self, shard: usize) -> SyncedWrites {
        self.shards.get(shard).cloned().unwrap_or_default()
    }

    /// Tracks the shards' writes until their threads drop their senders of `reports`. All reports
    /// must have been received already.
    pub fn follow_until_ended<T>(&mut self, reports: &Receiver<T>) {
        while self.follows_writes()
            && matches!(reports.recv_timeout(PERIOD), Err(RecvTimeoutError::Timeout))
        {
            self.update();
        }
    }

    /// Whether [`LatencyBound::update`] has anything to do.
    fn follows_writes(&self) -> bool {
        !self.shards.is_empty()
    }

    /// Requests or releases the bound after a period. A failed request is retried after the next.
    fn update(&mut self) {
        let written: u64 = self.shards.iter().map(|s| s.0.0.load(Ordering::Relaxed)).sum();
        let busy = written - self.seen >= WRITES_MIN;
        self.seen = written;
        if !busy {
            self.held = None;
        } else if self.held.is_none() {
            self.held = request_bound(&self.device, Duration::ZERO).ok();
        }
    }
}

fn writable(device: &Path) -> bool {
    OpenOptions::new().write(true).open(device).is_ok()
}

fn request_bound(device: &Path, latency: Duration) -> io::Result<File> {
    let mut file = OpenOptions::new().write(true).open(device)?;
    // The kernel takes a 32-bit number of microseconds in one write.
    let microseconds = i32::try_from(latency.as_micros()).unwrap_or(i32::MAX);
    file.write_all(&microseconds.to_ne_bytes())?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latency_is_written_as_one_number_of_microseconds() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let wanted = CpuLatency::AtMost(Duration::from_micros(70_000));
        let bound = LatencyBound::at(file.path().into(), wanted, 1).unwrap();
        assert_eq!(std::fs::read(file.path()).unwrap(), 70_000i32.to_ne_bytes());
        assert!(bound.held.is_some() && !bound.follows_writes());
    }

    #[test]
    fn a_missing_device_is_an_error_only_for_an_explicit_bound() {
        let dir = tempfile::tempdir().unwrap();
        let nothing = dir.path().join("nothing");
        let wanted = CpuLatency::AtMost(Duration::ZERO);
        let error = LatencyBound::at(nothing.clone(), wanted, 1);
        assert_eq!(error.err().unwrap().kind(), io::ErrorKind::NotFound);
        assert!(!LatencyBound::at(nothing, CpuLatency::WhileWriting, 1).unwrap().follows_writes());
    }

    #[test]
    fn the_bound_is_requested_only_while_the_shards_write_enough_in_total() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut bound = LatencyBound::at(file.path().into(), CpuLatency::WhileWriting, 2).unwrap();
        assert!(bound.follows_writes());
        let write = |bound: &LatencyBound, shard: usize, times: u64| {
            (0..times).for_each(|_| bound.writes_of(shard).count());
        };
        for _ in 0..2 {
            bound.update();
            assert!(bound.held.is_none(), "too few writes");
            write(&bound, 0, WRITES_MIN - 1);
            write(&bound, 1, 1);
            bound.update();
            assert!(bound.held.is_some());
            assert_eq!(std::fs::read(file.path()).unwrap(), 0i32.to_ne_bytes());
            write(&bound, 1, WRITES_MIN);
            bound.update();
            assert!(bound.held.is_some(), "the writes continue");
            write(&bound, 0, WRITES_MIN - 1);
        }
    }

    #[test]
    fn the_host_default_never_requests_a_bound() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut bound = LatencyBound::at(file.path().into(), CpuLatency::OfHost, 1).unwrap();
        (0..WRITES_MIN).for_each(|_| bound.writes_of(0).count());
        bound.update();
        assert!(bound.held.is_none() && std::fs::read(file.path()).unwrap().is_empty());
    }
}
