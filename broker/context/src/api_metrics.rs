//! The metrics of one Kafka API on one shard.

use std::time::Duration;

use crate::Counter;

/// Counters that are exported with the label `api`. Only the owning shard writes them.
#[derive(Debug, Default)]
pub struct ApiMetrics {
    /// Kafka's name of the API.
    pub name: &'static str,
    requests: Counter,
    request_us: Counter,
    throttle_us: Counter,
    /// Access checks that failed.
    pub denials: Counter,
}

impl ApiMetrics {
    /// Name, without the prefix `millrace_`, and help text of each of [`ApiMetrics::values`].
    pub const COUNTERS: [(&str, &str); 4] = [
        ("api_requests", "Requests completed, by API"),
        ("api_request_seconds", "Time from receiving requests to their responses, by API"),
        ("api_throttle_seconds", "Throttle time that responses imposed on clients, by API"),
        ("api_denials", "Operations that were not authorized, by API"),
    ];

    /// Zeroed counters for the API of this name.
    pub fn new(name: &'static str) -> ApiMetrics {
        ApiMetrics { name, ..ApiMetrics::default() }
    }

    /// Counts a request that took this long.
    pub fn completed(&self, took: Duration) {
        self.requests.add(1);
        self.request_us.add(took.as_micros() as u64);
    }

    /// Adds the throttle time of a response.
    pub fn throttled(&self, time: Duration) {
        self.throttle_us.add(time.as_micros() as u64);
    }

    /// The current values, in the order of [`ApiMetrics::COUNTERS`].
    pub fn values(&self) -> [f64; Self::COUNTERS.len()] {
        let seconds = |us: &Counter| us.get() as f64 / 1e6;
        let count = |counter: &Counter| counter.get() as f64;
        [
            count(&self.requests),
            seconds(&self.request_us),
            seconds(&self.throttle_us),
            count(&self.denials),
        ]
    }
}
