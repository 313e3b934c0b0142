//! Learns the latency of a small commit on the idle drive, by the number of commits beside it.
//!
//! A drive that syncs one commit after the other is slower when many shards commit at once. No
//! budget changes that, so such commits are compared with their own kind.
//!
//! Invariant: a floor rises only on an idle drive, or through [`Floors::raise`]. Otherwise a larger
//! budget would raise its own goal.

use std::time::Duration;

/// Below this floor, as on tmpfs, the latency says nothing about a drive.
const FLOOR_MIN: Duration = Duration::from_micros(25);
/// One floor each for 1, 2 to 3, 4 to 7 commits at once, and so on.
const FLOORS: usize = 6;

#[derive(Default)]
pub(super) struct Floors([Option<Duration>; FLOORS]);

impl Floors {
    /// The lowest floor; `None` before the first commit.
    pub fn lowest(&self) -> Option<Duration> {
        self.0.iter().flatten().min().copied()
    }

    /// Learns from one of `commits` that overlapped, and returns their floor.
    pub fn observe(&mut self, latency: Duration, commits: u64, is_drive_idle: bool) -> Duration {
        let initial = self.lowest().unwrap_or(latency);
        let floor = self.0[index(commits)].get_or_insert(initial);

        if latency < *floor {
            *floor -= (*floor - latency) / 4;
        } else if is_drive_idle {
            // One stalled write must not move the floor far.
            *floor += (latency - *floor).min(*floor) / 16;
        }

        *floor = FLOOR_MIN.max(*floor);
        *floor
    }

    /// Raises the floor of that many commits, which are slow even beside the least other work.
    pub fn raise(&mut self, commits: u64) {
        if let Some(floor) = &mut self.0[index(commits)] {
            *floor += *floor / 16;
        }
    }
}

fn index(commits: u64) -> usize {
    (commits.max(1).ilog2() as usize).min(FLOORS - 1)
}
