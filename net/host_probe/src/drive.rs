//! A drive's own speed: small writes give its lowest latency, and large ones its highest rate.

use std::time::{Duration, Instant};
use std::{io, panic, thread};

use crate::ScratchFile;

/// The pace of small writes. Writes without a break would never find the drive idle.
pub const SYNC_INTERVAL: Duration = Duration::from_millis(1);

/// When a probe ends. It performs at least one operation on each file.
#[derive(Clone, Copy, Debug)]
pub enum Limit {
    Operations(u32),
    Time(Duration),
}

impl Limit {
    /// Numbers the operations of a probe that began at `start`.
    fn operations(self, start: Instant) -> impl Iterator<Item = u32> {
        (0..u32::MAX).take_while(move |nth| match self {
            Limit::Operations(count) => *nth < count.max(1),
            Limit::Time(window) => *nth == 0 || start.elapsed() < window,
        })
    }
}

/// The times of one write.
#[derive(Clone, Copy, Debug)]
pub struct SyncedWrite {
    /// From the due time to the start: the wait for earlier writes.
    pub delay: Duration,
    pub duration: Duration,
}

/// Times synced writes, of which one is due each [`SYNC_INTERVAL`].
///
/// The CPU spins between writes, so the only wake-up measured is the one after the drive completes.
pub fn synced_writes(file: &mut ScratchFile, limit: Limit) -> io::Result<Vec<SyncedWrite>> {
    let start = Instant::now();
    let write = |nth: u32| {
        let due = start + SYNC_INTERVAL * nth;
        while Instant::now() < due {
            std::hint::spin_loop();
        }
        let began = Instant::now();
        file.write_next()?;
        Ok(SyncedWrite { delay: began - due, duration: began.elapsed() })
    };
    limit.operations(start).map(write).collect()
}

/// The MB/s that `transfer` reaches on all `files` together, with a thread for each file.
pub fn bandwidth(
    files: &mut [ScratchFile],
    transfer: fn(&mut ScratchFile) -> io::Result<usize>,
    limit: Limit,
) -> io::Result<f64> {
    let start = Instant::now();
    thread::scope(|scope| {
        let (mut threads, mut bytes) = (Vec::new(), 0);
        for file in files {
            let run = move || -> io::Result<usize> {
                limit.operations(start).map(|_| transfer(file)).sum()
            };
            threads.push(thread::Builder::new().spawn_scoped(scope, run)?);
        }
        for thread in threads {
            bytes += thread.join().unwrap_or_else(|payload| panic::resume_unwind(payload))?;
        }
        Ok(bytes as f64 / 1e6 / start.elapsed().as_secs_f64())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_without_time_still_has_a_sample() {
        assert_eq!(Limit::Time(Duration::ZERO).operations(Instant::now()).count(), 1);
        assert_eq!(Limit::Operations(3).operations(Instant::now()).count(), 3);
    }
}
