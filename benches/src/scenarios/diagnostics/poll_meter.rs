//! Polls a client, and records the thread's CPU time for each poll.
//!
//! That clock stops while the thread is preempted, but counts the kernel's work on its behalf: page
//! faults, and on loopback the receiver's half of TCP.

use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use millrace_client::{Client, Event, Outcome};
use rustix::time::{ClockId, clock_gettime};

pub const POLL_TIMEOUT: Duration = Duration::from_secs(120);
const TARGET_US: u64 = 200;

pub struct PollMeter {
    pub client: Client,
    began: Instant,
    /// Of each poll. Short ones that moved no bytes are left out, or they would be the percentiles.
    times_us: Vec<u64>,
}

fn cpu_ns() -> u64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}

impl PollMeter {
    /// Ends the client's start-up.
    pub fn start(mut client: Client) -> Result<PollMeter> {
        client.wait_until_ready(POLL_TIMEOUT)?;
        Ok(PollMeter { client, began: Instant::now(), times_us: Vec::new() })
    }

    /// Polls once, and takes the deliveries and the events.
    pub fn poll(&mut self) -> Result<()> {
        ensure!(self.began.elapsed() < POLL_TIMEOUT, "the load has not ended in {POLL_TIMEOUT:?}");
        let (statistics, before_ns) = (self.client.statistics(), cpu_ns());
        self.client.poll()?;
        let time_us = (cpu_ns() - before_ns) / 1000;
        if self.client.statistics() != statistics || time_us > TARGET_US / 10 {
            self.times_us.push(time_us);
        }
        let mut producer = self.client.producer();
        while let Some(delivery) = producer.next_delivery() {
            ensure!(matches!(delivery.outcome, Outcome::Written { .. }), "{delivery:?}");
        }
        while let Some(event) = self.client.next_event() {
            if !matches!(event, Event::Assigned { .. } | Event::TransactionCommitted) {
                bail!("unexpected {event:?}");
            }
        }
        Ok(())
    }

    pub fn finish(mut self) -> Result<PollTimes> {
        while !self.client.producer().is_idle() {
            self.poll()?;
        }
        ensure!(!self.times_us.is_empty(), "no poll has moved any bytes");
        self.times_us.sort_unstable();
        Ok(PollTimes(self.times_us))
    }
}

/// In microseconds, ascending and not empty.
pub struct PollTimes(pub Vec<u64>);

impl fmt::Display for PollTimes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = self.0.len();
        let [p50, p99, p999, max] = [500, 990, 999, 1000].map(|it| self.0[(count - 1) * it / 1000]);
        let over = count - self.0.partition_point(|time| *time <= TARGET_US);
        write!(f, "p50 {p50:3}, p99 {p99:3}, p99.9 {p999:4}, max {max:4} us; ")?;
        write!(f, "{over} of {count} busy polls above {TARGET_US} us")
    }
}
