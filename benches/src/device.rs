//! Raw device performance, measured before each block while no broker runs. It bounds every synced
//! durability level on this machine at this time: small writes give the lowest possible latency,
//! large writes the highest possible throughput.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use hdrhistogram::Histogram;
use rustix::fs::OFlags;

use crate::load::Payload;

/// The device's block size, and the alignment of an `O_DIRECT` buffer.
const BLOCK: usize = 4096;
/// File size in blocks. The file is overwritten in place, like a WAL.
const BLOCKS: usize = 4096;
const INTERVAL: Duration = Duration::from_millis(1);
/// Size of a large write, matching the WAL's.
const LARGE: usize = 8 << 20;
const LARGE_WRITES: usize = 64;

/// MB/s of large synced writes to a new file.
///
/// # Errors
/// Any I/O error on the temporary file in `dir`, which is removed afterwards.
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
/// The CPU spins between writes, so the only wake-up measured is the one after the device
/// completes. Like all latencies here, they count from the intended start time.
///
/// # Errors
/// Any I/O error on the temporary file in `dir`, which is removed afterwards.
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
         synced writes of 8 MiB to a new file reach {:.0} to {:.0} MB/s",
        at(0.5),
        at(0.99),
        at(0.999),
        latencies.len(),
        rates.iter().copied().fold(f64::INFINITY, f64::min),
        rates.iter().copied().fold(0.0, f64::max),
    )
}

/// Creates a file, and returns a function that overwrites its next block durably.
pub fn block_writer(path: &Path) -> Result<impl FnMut() -> Result<()> + use<>> {
    std::fs::write(path, vec![1; BLOCK * BLOCKS])?;
    File::open(path)?.sync_all()?;
    let file = open_synced(path)?;
    let (space, mut nth) = (vec![2; 2 * BLOCK], 0);
    Ok(move || {
        nth = (nth + 1) % BLOCKS;
        Ok(file.write_all_at(aligned(&space), (nth * BLOCK) as u64)?)
    })
}

fn write_and_time(path: &Path, count: u32) -> Result<Histogram<u64>> {
    let mut write = block_writer(path)?;
    let mut latencies = Histogram::new(3)?;
    let start = Instant::now();
    for nth in 0..count {
        let due = start + INTERVAL * nth;
        while Instant::now() < due {
            std::hint::spin_loop();
        }
        write()?;
        latencies.record(due.elapsed().as_micros() as u64)?;
    }
    Ok(latencies)
}

fn open_synced(path: &Path) -> Result<File> {
    let flags = (OFlags::DIRECT | OFlags::DSYNC).bits().cast_signed();
    Ok(OpenOptions::new().write(true).custom_flags(flags).open(path)?)
}

/// The block-aligned part of `space`, which is one block shorter than `space`.
fn aligned(space: &[u8]) -> &[u8] {
    &space[space.as_ptr().align_offset(BLOCK)..][..space.len() - BLOCK]
}
