//! The metrics of one Kafka API on one shard, and their sum over shards.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::{Counter, HistogramBuckets, HistogramCounters};

/// Counters that are exported with the label `api`. Only the owning shard writes them.
#[derive(Debug, Default)]
pub struct ApiMetrics {
    /// Kafka's name of the API.
    pub name: &'static str,
    latency: HistogramCounters,
    throttle_us: Counter,
    /// Access checks that failed.
    pub denials: Counter,
    /// Responses by the name of an error code. Only a failed request takes the lock.
    errors: Mutex<BTreeMap<&'static str, u64>>,
}

/// The metrics of one API, summed over shards.
#[derive(Clone, Debug, Default)]
pub struct ApiStats {
    /// Kafka's name of the API.
    pub name: &'static str,
    /// Requests completed.
    pub requests: u64,
    /// The responses that had each error code, by its name.
    pub errors: Vec<(String, u64)>,
    /// Time from receiving a request to its response.
    pub latency: HistogramBuckets,
    /// Throttle time imposed on clients.
    pub throttled: Duration,
    /// Access checks that failed.
    pub denials: u64,
}

impl ApiMetrics {
    /// Zeroed counters for the API of this name.
    pub fn new(name: &'static str) -> ApiMetrics {
        ApiMetrics { name, ..ApiMetrics::default() }
    }

    /// Counts a request that took this long.
    pub fn completed(&self, took: Duration) {
        self.latency.record(took);
    }

    /// Adds the throttle time of a response.
    pub fn throttled(&self, time: Duration) {
        self.throttle_us.add(time.as_micros() as u64);
    }

    /// Counts a response with the error code of this name.
    pub fn failed(&self, error: &'static str) {
        *self.errors().entry(error).or_default() += 1;
    }

    fn errors(&self) -> MutexGuard<'_, BTreeMap<&'static str, u64>> {
        self.errors.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ApiStats {
    /// Sums the metrics that the shards have for one API.
    pub(crate) fn sum<'a>(shards: impl Iterator<Item = &'a ApiMetrics>) -> ApiStats {
        let (mut sum, mut errors) = (ApiStats::default(), BTreeMap::new());
        for api in shards {
            sum.name = api.name;
            sum.latency = sum.latency.merged(&api.latency.get());
            sum.throttled += Duration::from_micros(api.throttle_us.get());
            sum.denials += api.denials.get();
            for (error, count) in api.errors().iter() {
                *errors.entry(*error).or_default() += count;
            }
        }
        let errors = errors.into_iter().map(|(error, count)| (error.to_owned(), count)).collect();
        ApiStats { requests: sum.latency.count(), errors, ..sum }
    }
}
