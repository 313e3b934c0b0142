//! Connection metrics of a shard. Only that shard writes them (relaxed loads and stores, no
//! contention); the metrics endpoint reads them.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::close_reason::CloseReason;

/// A number that only its shard changes.
#[derive(Debug, Default)]
pub struct Count(AtomicU64);

impl Count {
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn add(&self, n: usize) {
        self.0.store(self.get() + n as u64, Ordering::Relaxed);
    }

    pub(crate) fn subtract(&self, n: usize) {
        let now = self.get();
        assert!(n as u64 <= now, "a gauge at {now} is lowered by {n}");
        self.0.store(now - n as u64, Ordering::Relaxed);
    }
}

/// Counters only increase; gauges go up and down.
#[derive(Debug, Default)]
pub struct Counters {
    pub accepted: Count,
    pub refused_by_node_limit: Count,
    pub refused_by_address_limit: Count,
    pub accept_errors: Count,
    /// Times the accept loop waited because of `accepts_per_second`.
    pub accepts_delayed: Count,
    /// Connections that this shard passed to another one.
    pub moved: Count,
    /// Offers of shared memory on a Unix socket.
    pub shared_memory_accepted: Count,
    pub shared_memory_declined: Count,
    pub requests: Count,
    pub bytes_in: Count,
    pub bytes_out: Count,
    /// Times a connection was muted by a throttled response.
    pub mutes: Count,
    /// Successful logins by certificate or SASL, including re-authentications.
    pub authentications: Count,
    /// Rises while requests wait long for memory. For health, which only compares its values.
    pub request_memory_shortages: Count,
    /// Likewise, for slow readers that are closed to free the memory of their responses.
    pub response_memory_shortages: Count,
    closed: [Count; CloseReason::KINDS],
    /// Gauge: open connections.
    pub connections: Count,
    /// Gauge: requests started and not yet completed.
    pub calls_in_flight: Count,
    /// Gauge: requests in memory, bounded by `request_bytes_max`; see `byte_budget`.
    pub request_bytes: Count,
    /// Gauge: the memory of connections that have not logged in, bounded by `login_bytes_max`.
    pub login_bytes: Count,
    /// Gauge: bytes of responses not yet written to a socket, bounded by `unsent_bytes_shard_max`
    /// plus one response per connection.
    pub unsent_bytes: Count,
}

impl Counters {
    /// Connections closed for a reason of this kind.
    pub fn closed(&self, kind: &CloseReason) -> u64 {
        self.closed[kind.kind()].get()
    }

    /// The counters, with their metric names and help texts.
    pub fn counters(&self) -> Vec<(&'static str, &'static str, u64)> {
        let mut all = vec![
            ("connections_accepted", "Client connections accepted", self.accepted.get()),
            (
                "connections_refused_by_node_limit",
                "Connections rejected by max.connections or the open file limit",
                self.refused_by_node_limit.get(),
            ),
            (
                "connections_refused_by_address_limit",
                "Connections rejected by max.connections.per.ip or its overrides",
                self.refused_by_address_limit.get(),
            ),
            (
                "connections_delayed",
                "Times that a listener paused for max.connection.creation.rate",
                self.accepts_delayed.get(),
            ),
            (
                "connection_moves",
                "Times that a client connection moved to another shard",
                self.moved.get(),
            ),
            (
                "shared_memory_accepted",
                "Connections that switched from a Unix socket to shared memory",
                self.shared_memory_accepted.get(),
            ),
            (
                "shared_memory_declined",
                "Connections that offered shared memory and stayed on the Unix socket",
                self.shared_memory_declined.get(),
            ),
            (
                "accept_errors",
                "Failed attempts to accept a client connection",
                self.accept_errors.get(),
            ),
            (
                "authentications",
                "Successful logins by certificate or SASL",
                self.authentications.get(),
            ),
            ("network_bytes_in", "Bytes read from client connections", self.bytes_in.get()),
            ("network_bytes_out", "Bytes written to client connections", self.bytes_out.get()),
            (
                "connection_mutes",
                "Times that a connection was muted after a throttled response",
                self.mutes.get(),
            ),
        ];
        let closed = CloseReason::METRICS.iter().zip(&self.closed);
        all.extend(closed.map(|(&(name, help), count)| (name, help, count.get())));
        all
    }

    /// The gauges, with their metric names and help texts.
    pub fn gauges(&self) -> Vec<(&'static str, &'static str, u64)> {
        vec![
            ("connections", "Open client connections", self.connections.get()),
            (
                "calls_in_flight",
                "Client requests that have started and not yet completed",
                self.calls_in_flight.get(),
            ),
            (
                "request_bytes",
                "Request bytes in memory, limited per shard by millrace.request.memory.bytes",
                self.request_bytes.get(),
            ),
            (
                "login_bytes",
                "Memory of connections that have not logged in",
                self.login_bytes.get(),
            ),
            ("unsent_bytes", "Response bytes not yet written to a socket", self.unsent_bytes.get()),
        ]
    }

    pub(crate) fn count_closed(&self, reason: &CloseReason) {
        self.closed[reason.kind()].add(1);
    }
}
