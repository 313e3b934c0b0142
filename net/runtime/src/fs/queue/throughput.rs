//! Measures how fast a drive completes its queued work.
//!
//! Only the time in which a piece is in flight counts, so light work does not lower the result.
//! Whatever else delays a piece does, such as its sync or a busy CPU. The result errs on the low side.

use std::time::Duration;

use crate::time::Instant;

/// The weight of older pieces halves whenever the busy time has grown to this.
const WINDOW: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct Throughput {
    /// The end of the time that is counted in `busy`; `None` while no piece is in flight.
    counted_until: Option<Instant>,
    busy: Duration,
    bytes: u64,
}

impl Throughput {
    /// Records that a piece is in flight at `now`.
    pub fn piece_began(&mut self, now: Instant) {
        self.counted_until.get_or_insert(now);
    }

    /// Records the end of a piece of `bytes`, and whether it was the last in flight.
    pub fn piece_ended(&mut self, now: Instant, bytes: u64, is_idle: bool) {
        let Some(counted_until) = self.counted_until else { return };
        self.busy += now - counted_until.min(now);
        self.bytes += bytes;
        self.counted_until = if is_idle { None } else { Some(now) };

        while self.busy > WINDOW {
            self.busy /= 2;
            self.bytes /= 2;
        }
    }

    /// The bytes that the drive completes in `time`.
    pub fn bytes_in(&self, time: Duration) -> u64 {
        let bytes = u128::from(self.bytes) * time.as_nanos();
        bytes.checked_div(self.busy.as_nanos()).unwrap_or(0) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Completes a piece of `bytes` in 1 ms, every 10 ms for ten seconds from `second`.
    fn run_pieces(throughput: &mut Throughput, second: u32, bytes: u64) {
        for piece in 0..1_000 {
            let began = Instant::from_nanos(0) + MS * (1_000 * second + 10 * piece);
            throughput.piece_began(began);
            throughput.piece_ended(began + MS, bytes, true);
        }
    }

    #[test]
    fn idle_time_does_not_count_and_a_former_speed_is_forgotten() {
        let mut throughput = Throughput::default();
        assert_eq!(throughput.bytes_in(MS), 0);

        run_pieces(&mut throughput, 0, 1 << 20);
        assert_eq!(throughput.bytes_in(MS) >> 10, 1_024);

        run_pieces(&mut throughput, 10, 1 << 16);
        assert_eq!(throughput.bytes_in(MS) >> 10, 64);
    }
}
