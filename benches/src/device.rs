//! What the device does by itself, measured before each block with no broker alive: no durability that syncs is
//! quicker than its small writes or takes more bytes than its large ones, on this machine and in this hour.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use hdrhistogram::Histogram;
use rustix::fs::OFlags;

use crate::load::Payload;

/// A block of the device, and what an `O_DIRECT` buffer is aligned to.
const BLOCK: usize = 4096;
/// The file is written in place, as a WAL is, over so many blocks.
const BLOCKS: usize = 4096;
const INTERVAL: Duration = Duration::from_millis(1);
/// Large writes: as large as the WAL's, and so many of them.
const LARGE: usize = 8 << 20;
const LARGE_WRITES: usize = 64;

/// MB/s of large synced writes to a new file.
///
/// # Errors
/// Those of the file below `dir`, which is gone afterwards.
pub fn large_writes(dir: &Path) -> Result<f64> {
    let named = tempfile::NamedTempFile::new_in(dir)?;
    let file = open_synced(named.path())?;
    let space = Payload::new(1).bytes(LARGE + BLOCK);
    let start = Instant::now();
    for nth in 0..LARGE_WRITES {
        file.write_all_at(aligned(&space), (nth * LARGE) as u64)?;
    }
    Ok((LARGE * LARGE_WRITES) as f64 / 1e6 / start.elapsed().as_secs_f64())
}

/// Latencies in microseconds of synced 4 KiB overwrites, one due each millisecond.
///
/// The CPU polls between them, so that nothing has to wake up but what waits for the device.
/// They count from when they were due, as all latencies here.
///
/// # Errors
/// Those of the file below `dir`, which is gone afterwards.
pub fn synced_writes(dir: &Path, count: u32) -> Result<Histogram<u64>> {
    let path = dir.join("device-probe");
    let found = write_and_time(&path, count);
    let _ = std::fs::remove_file(&path);
    found
}

/// One line for the report.
pub fn describe(latencies: &Histogram<u64>, rates: &[f64]) -> String {
    let at = |quantile| latencies.value_at_quantile(quantile);
    format!(
        "a synced 4 KiB overwrite each millisecond takes p50 {}, p99 {}, p99.9 {} us ({} writes); \
         synced writes of 8 MiB to a new file make {:.0} to {:.0} MB/s",
        at(0.5),
        at(0.99),
        at(0.999),
        latencies.len(),
        rates.iter().copied().fold(f64::INFINITY, f64::min),
        rates.iter().copied().fold(0.0, f64::max),
    )
}

fn write_and_time(path: &Path, count: u32) -> Result<Histogram<u64>> {
    std::fs::write(path, vec![1; BLOCK * BLOCKS])?;
    File::open(path)?.sync_all()?;
    let file = open_synced(path)?;
    let space = vec![2; 2 * BLOCK];
    let block = aligned(&space);
    let mut latencies = Histogram::new(3)?;
    let start = Instant::now();
    for nth in 0..count {
        let due = start + INTERVAL * nth;
        while Instant::now() < due {
            std::hint::spin_loop();
        }
        file.write_all_at(block, (nth as usize % BLOCKS * BLOCK) as u64)?;
        latencies.saturating_record(due.elapsed().as_micros() as u64);
    }
    Ok(latencies)
}

fn open_synced(path: &Path) -> Result<File> {
    let flags = (OFlags::DIRECT | OFlags::DSYNC).bits().cast_signed();
    Ok(OpenOptions::new().write(true).custom_flags(flags).open(path)?)
}

/// The part of `space` that begins at a block and is one block shorter.
fn aligned(space: &[u8]) -> &[u8] {
    &space[space.as_ptr().align_offset(BLOCK)..][..space.len() - BLOCK]
}
