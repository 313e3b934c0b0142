//! The counts and latencies of a run. The histograms cover only records whose intended time is in
//! the window; throughput covers only records acknowledged in the window.

use std::collections::BTreeMap;
use std::ops::Range;

use hdrhistogram::Histogram;

use crate::clock::now_ns;

#[derive(Clone, Copy, Debug)]
pub struct Window {
    pub start_ns: u64,
    pub end_ns: u64,
}

impl Window {
    /// Opens `lead_in` seconds from now.
    pub fn after(lead_in: f64, seconds: f64) -> Window {
        let start_ns = now_ns() + (lead_in * 1e9) as u64;
        Window { start_ns, end_ns: start_ns + (seconds * 1e9) as u64 }
    }

    pub fn contains(&self, at_ns: u64) -> bool {
        (self.start_ns..self.end_ns).contains(&at_ns)
    }

    pub fn seconds(&self) -> f64 {
        (self.end_ns - self.start_ns) as f64 / 1e9
    }
}

/// Highest latency that the histograms resolve.
const LATENCY_NS_MAX: u64 = 300_000_000_000;

pub struct Recorder {
    pub window: Window,
    pub produce: Histogram<u64>,
    pub end_to_end: Histogram<u64>,
    pub intended_records: u64,
    pub acked_requests: u64,
    /// Acknowledged requests, inside or outside the window.
    pub all_requests: u64,
    /// The window closes early when this many bytes have been acknowledged, inside or before it.
    pub bytes_max: u64,
    all_bytes: u64,
    pub acked_records: u64,
    pub acked_bytes: u64,
    pub consumed_records: u64,
    pub consumed_bytes: u64,
    /// From the first to the last time in the window at which records were consumed.
    pub consumed_span_ns: Option<Range<u64>>,
    /// Count by Kafka error code, at any time.
    pub errors: BTreeMap<i16, u64>,
    /// The generator's longest loop iteration. Latencies up to this value may be caused by the
    /// generator itself.
    pub longest_iteration_ns: u64,
    /// If set, collects the intended time and latency of every record in the window, for scenarios
    /// that only know afterwards which records to report.
    pub timeline: Option<Vec<(u64, u64)>>,
}

impl Recorder {
    pub fn new(window: Window) -> Recorder {
        let histogram =
            || Histogram::new_with_bounds(1_000, LATENCY_NS_MAX, 3).expect("the bounds are valid");
        Recorder {
            window,
            produce: histogram(),
            end_to_end: histogram(),
            intended_records: 0,
            acked_requests: 0,
            all_requests: 0,
            bytes_max: u64::MAX,
            all_bytes: 0,
            acked_records: 0,
            acked_bytes: 0,
            consumed_records: 0,
            consumed_bytes: 0,
            consumed_span_ns: None,
            errors: BTreeMap::new(),
            longest_iteration_ns: 0,
            timeline: None,
        }
    }

    /// One acknowledged request, timed from when it was sent.
    pub fn acked(&mut self, now: u64, sent_ns: u64, records: u64, bytes: u64) {
        self.all_requests += 1;
        if self.window.contains(now) {
            self.acked_requests += 1;
            self.acked_records += records;
            self.acked_bytes += bytes;
        }
        if self.window.contains(sent_ns) {
            self.produce.saturating_record(now - sent_ns);
        }
        self.all_bytes += bytes;
        if self.is_full() {
            self.close(now);
        }
    }

    /// Ends the window early.
    pub fn close(&mut self, now: u64) {
        if now < self.window.end_ns {
            self.window = Window { start_ns: self.window.start_ns.min(now), end_ns: now };
        }
    }

    /// Whether [`Recorder::bytes_max`] is reached.
    pub fn is_full(&self) -> bool {
        self.all_bytes >= self.bytes_max
    }

    pub fn produce_latency(&mut self, now: u64, intended_ns: u64) {
        if self.window.contains(intended_ns) {
            let latency = now.saturating_sub(intended_ns);
            self.produce.saturating_record(latency);
            if let Some(timeline) = &mut self.timeline {
                timeline.push((intended_ns, latency));
            }
        }
    }

    pub fn end_to_end_latency(&mut self, now: u64, intended_ns: u64) {
        if self.window.contains(intended_ns) {
            self.end_to_end.saturating_record(now.saturating_sub(intended_ns));
        }
    }

    pub fn consumed(&mut self, now: u64, records: u64, bytes: u64) {
        if self.window.contains(now) {
            self.consumed_records += records;
            self.consumed_bytes += bytes;
            if records > 0 {
                self.consumed_span_ns.get_or_insert(now..now).end = now;
            }
        }
    }

    pub fn error(&mut self, code: i16) {
        if code != 0 {
            *self.errors.entry(code).or_default() += 1;
        }
    }
}
