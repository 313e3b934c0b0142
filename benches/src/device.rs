//! Raw device performance, measured before each round while no broker runs. It bounds every synced
//! durability level on this machine at this time: small writes give the lowest possible latency,
//! large writes the highest possible throughput.

use std::path::Path;

use anyhow::Result;
use hdrhistogram::Histogram;
use host_probe::{Limit, ScratchFile};

/// The size of the file for small writes.
const PAGES: usize = 4096;
/// Size of a large write, matching the WAL's.
const LARGE_BYTES: usize = 8 << 20;
const LARGE_WRITES: u32 = 64;

/// MB/s of large synced writes to a new file in `dir`, one at a time.
pub fn large_writes(dir: &Path) -> Result<f64> {
    let mut files = [ScratchFile::growing(dir, LARGE_BYTES, LARGE_WRITES.into())?];
    Ok(host_probe::bandwidth(&mut files, ScratchFile::write_next, Limit::Operations(LARGE_WRITES))?)
}

/// Latencies in microseconds of synced 4 KiB overwrites, one due each millisecond. Like all
/// latencies here, they count from the intended start time.
pub fn synced_writes(dir: &Path, count: u32) -> Result<Histogram<u64>> {
    let (mut file, mut latencies) = (ScratchFile::filled(dir, PAGES)?, Histogram::new(3)?);
    for write in host_probe::synced_writes(&mut file, Limit::Operations(count))? {
        latencies.record((write.delay + write.duration).as_micros() as u64)?;
    }
    Ok(latencies)
}

/// Returns a function that durably overwrites the next block of a temporary file in `dir`.
pub fn block_writer(dir: &Path) -> Result<impl FnMut() -> Result<()> + use<>> {
    let mut file = ScratchFile::filled(dir, PAGES)?;
    Ok(move || Ok(file.write_next().map(drop)?))
}
