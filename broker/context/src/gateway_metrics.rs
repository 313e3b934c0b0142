//! The counters of the HTTP gateway, which its threads write and the metrics port reads.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;

/// What the gateway of this node has done and is doing.
#[derive(Debug, Default)]
pub struct GatewayMetrics {
    /// Responses with a status below 400.
    pub succeeded: AtomicU64,
    /// Responses with a 4xx status other than 429.
    pub rejected: AtomicU64,
    /// Responses with status 429 or 503.
    pub deferred: AtomicU64,
    /// Responses with any other 5xx status.
    pub failed: AtomicU64,
    /// Admitted requests without a response.
    pub requests: AtomicU64,
    /// Open event streams.
    pub streams: AtomicU64,
    /// Consumer instances of the REST Proxy's API.
    pub consumers: AtomicU64,
    /// The bytes in use of the gateway's memory budget.
    pub memory_bytes: AtomicU64,
    /// Requests that have waited long for that memory, or were rejected for lack of it.
    pub memory_shortages: AtomicU64,
    /// Failed requests and records, by topic and reason. The gateway bounds the entries.
    pub rejections: Mutex<BTreeMap<(String, &'static str), u64>>,
}
