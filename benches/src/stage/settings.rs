//! Durations, rates and sizes of the scenarios.

use std::time::Duration;

use anyhow::Result;

use crate::clients::Stack;
use crate::host;
use crate::load::Wait;
use crate::results::Sample;
use crate::scenarios::Neighbour;
use crate::systems::{Departure, Durability, Place};

/// How long the I/O of earlier work may take to finish.
const IDLE_DEVICE_TIMEOUT: Duration = Duration::from_secs(15);

/// An empty list stands for a scenario's own values.
#[derive(Clone, Debug)]
pub struct Settings {
    pub durabilities: Vec<Durability>,
    /// Length of one measured window.
    pub seconds: f64,
    /// Load before the window opens, in every point.
    pub lead_in: f64,
    /// Load on a fresh JVM before its first point.
    pub warm_up: f64,
    /// The length of `elections`.
    pub steady_seconds: f64,
    pub load_cpu: usize,
    /// How long the load generator sleeps per iteration.
    pub nap: Duration,
    pub wait: Wait,
    pub rates: Vec<u32>,
    pub total_rate: Option<u32>,
    /// Partitions, or whatever else a scenario scales.
    pub partitions: Vec<i32>,
    pub neighbours: Vec<Neighbour>,
    /// The small records of `busy` do not get `millrace.class=latency` in a cluster.
    pub keeps_standard_class: bool,
    pub departures: Vec<Departure>,
    pub stacks: Vec<Stack>,
    pub backlog_bytes: u64,
    /// Whether new nodes wait for an idle device.
    pub waits_for_device: bool,
    /// Whether the host settles before a light load. Two builds are treated alike without that.
    pub rests: bool,
    /// The count makes every system call of the host slightly slower.
    pub counts_system_calls: bool,
    /// Only the point of a scenario's headline rows.
    pub is_headline: bool,
    /// Whether the scenarios of a new cluster go on to measure the same nodes in use.
    pub measures_nodes_in_use: bool,
    /// Fewer and smaller points.
    pub quick: bool,
}

impl Settings {
    /// For a load that runs [`beside`](crate::load::beside) another one. Neither polls, because two
    /// busy CPUs make some hypervisors suspend the machine.
    pub fn for_side_load(&self) -> Settings {
        Settings { nap: self.nap.max(Duration::from_micros(50)), ..self.for_measured_load() }
    }

    /// For the measured one of two loads. It must sleep, or the other one would never run.
    pub fn for_measured_load(&self) -> Settings {
        Settings { wait: Wait::Sleep, ..self.clone() }
    }

    /// The sizes of `--partitions`, or else the scenario's own.
    pub fn sizes<'a>(&'a self, quick: &'a [i32], full: &'a [i32]) -> &'a [i32] {
        given_or(&self.partitions, if self.quick { quick } else { full })
    }

    /// The values of `--rate`, or else the scenario's own.
    pub fn rates<'a>(&'a self, own: &'a [u32]) -> &'a [u32] {
        given_or(&self.rates, own)
    }

    pub fn for_each_durability(
        &self,
        measure: impl FnMut(Durability) -> Result<Vec<Sample>>,
    ) -> Result<Vec<Sample>> {
        Ok(self.durabilities.iter().copied().map(measure).collect::<Result<Vec<_>>>()?.concat())
    }

    pub fn wait_for_device(&self, place: &Place) {
        if self.waits_for_device && place.remote.is_none() {
            host::wait_for_idle_device(&place.dir, IDLE_DEVICE_TIMEOUT);
        }
    }
}

fn given_or<'a, T>(given: &'a [T], own: &'a [T]) -> &'a [T] {
    if given.is_empty() { own } else { given }
}
