//! The CPU time of one child process, while other threads wait for other children.

use anyhow::Result;
use rustix::io::retry_on_intr;
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use std::process::{Child, ExitStatus};
use std::time::Duration;

/// The unit of times in `/proc`.
const TICK: Duration = Duration::from_millis(10);

/// Waits for the exit. The time includes the descendants that the child has waited for, and is
/// zero without `/proc`.
pub fn wait(mut child: Child) -> Result<(ExitStatus, Duration)> {
    // A process stays in `/proc` until it is reaped.
    let without_reaping = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
    retry_on_intr(|| waitid(WaitId::Pid(Pid::from_child(&child)), without_reaping))?;
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", child.id()));
    let status = child.wait()?;
    Ok((status, stat.ok().as_deref().and_then(parse).unwrap_or_default()))
}

/// Adds `utime`, `stime`, `cutime` and `cstime`, fields 14 to 17. Field 2 is `(name)`.
fn parse(stat: &str) -> Option<Duration> {
    let times = stat.rsplit_once(") ")?.1.split(' ').skip(11).take(4);
    times.map(|ticks| Some(TICK * ticks.parse::<u32>().ok()?)).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_times_of_a_process_and_its_children_are_added_whatever_its_name() {
        let stat = "7 (a) b) Z 1 7 7 0 -1 4227084 90 80 70 60 1000 200 30 4 20 0 1 0";
        assert_eq!(parse(stat), Some(Duration::from_millis(12_340)));
    }
}
