//! Scheduling pauses: the times in which a thread that never sleeps does not run.

use std::io;
use std::time::{Duration, Instant};

use rustix::thread::{CpuSet, sched_setaffinity};

/// Interrupts are shorter, so a gap of this length means that the thread lost its CPU.
const PAUSE_MIN: Duration = Duration::from_micros(250);

/// The long gaps between the iterations of a polling loop.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pauses {
    /// The sum of all gaps, short ones included.
    pub observed: Duration,
    pub total: Duration,
    pub longest: Duration,
}

impl Pauses {
    /// Polls the clock on this thread for `window`.
    pub fn measure(window: Duration) -> Pauses {
        let (mut pauses, mut previous) = (Pauses::default(), Instant::now());
        while pauses.observed < window {
            let now = Instant::now();
            pauses.record(now - std::mem::replace(&mut previous, now));
        }
        pauses
    }

    /// Records the time between two iterations.
    #[inline]
    pub fn record(&mut self, gap: Duration) {
        self.observed += gap;
        if gap >= PAUSE_MIN {
            self.total += gap;
            self.longest = self.longest.max(gap);
        }
    }

    /// The fraction of the time that passed in pauses.
    pub fn share(&self) -> f64 {
        self.total.div_duration_f64(self.observed.max(PAUSE_MIN))
    }
}

/// Pins the calling thread, and with it the threads and processes that it starts.
pub fn pin_to(cpus: &[usize]) -> io::Result<()> {
    let mut set = CpuSet::new();
    cpus.iter().for_each(|cpu| set.set(*cpu));
    Ok(sched_setaffinity(None, &set)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_gaps_are_pauses() {
        let mut pauses = Pauses::default();
        assert_eq!(pauses.share(), 0.0);
        for us in [249, 500, 1, 250] {
            pauses.record(Duration::from_micros(us));
        }
        assert_eq!((pauses.share(), pauses.longest.as_micros()), (0.75, 500));
    }
}
