//! The load that every stack runs: records at a fixed rate, timed from their due time to a
//! consumer.

use std::path::Path;

use hdrhistogram::Histogram;

use super::stack::Stack;
use crate::host::{Snapshot, Usage};
use crate::results::Sample;
use crate::stage::Settings;
use crate::systems::{Durability, Place};

const RATES: [u32; 2] = [1_000, 100_000];
/// Several nodes share the CPU of one.
const CLUSTER_RATES: [u32; 2] = [350, 1_000];
const LATENCY_NS_MAX: u64 = 300_000_000_000;

/// The load of one point.
#[derive(Clone, Copy)]
pub struct Load<'a> {
    pub stack: Stack,
    pub durability: Durability,
    pub per_second: u32,
    /// Records that are due in this first part are not measured.
    pub lead_in_ns: u64,
    pub window_ns: u64,
    /// The processes on the broker's CPUs.
    pub brokers: &'a [u32],
    pub data: &'a Path,
}

impl<'a> Load<'a> {
    /// One for each stack and rate.
    pub fn all(
        stacks: &[Stack],
        durability: Durability,
        brokers: &'a [u32],
        (place, settings): (&'a Place, &Settings),
    ) -> Vec<Load<'a>> {
        let rates = settings.rates(if place.is_crowded() { &CLUSTER_RATES } else { &RATES });
        let [lead_in_ns, window_ns] =
            [settings.lead_in, settings.seconds].map(|it| (it * 1e9) as u64);
        let data = &place.dir;
        let load = |stack, per_second| Load {
            stack,
            durability,
            per_second,
            lead_in_ns,
            window_ns,
            brokers,
            data,
        };
        rates.iter().flat_map(|rate| stacks.iter().map(|stack| load(*stack, *rate))).collect()
    }

    pub fn snapshot(self) -> Snapshot {
        Snapshot::take(self.brokers, self.data)
    }

    pub fn sample(self, latencies_ns: &Histogram<u64>, usage: Usage) -> Sample {
        let mut sample = self.stack.sample(self.durability, Some(self.per_second));
        sample.latencies("end-to-end", latencies_ns);
        sample.check_overload(None);
        Sample { usage, window_seconds: self.window_ns as f64 / 1e9, ..sample }
    }
}

/// Resolves single nanoseconds, unlike that of the load generator.
pub fn histogram() -> Histogram<u64> {
    Histogram::new_with_max(LATENCY_NS_MAX, 3).expect("the bounds are valid")
}
