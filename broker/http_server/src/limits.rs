//! Bounds on what HTTP clients can take from the process.

use std::time::Duration;

use context::NodeContext;

/// Bounds of one HTTP listener.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Open connections. One more closes the connection that has been idle longest, so that idle
    /// clients cannot lock out a health probe.
    pub connections_max: usize,
    /// A connection whose request is being handled is not closed for a new one until this long after
    /// its request head arrived. New connections wait in the meantime.
    pub handling_eviction_delay: Duration,
    /// Likewise for one that is sending a request or reading a response. Silent clients delay each
    /// `connections_max` new connections by this much, so keep it short.
    pub transfer_eviction_delay: Duration,
    /// Request line and headers; a larger head gets status 431. At least 8 KiB.
    pub head_bytes_max: usize,
    /// A larger body gets status 413.
    pub body_bytes_max: usize,
    /// About what the large request bodies of all connections may take, besides one more body.
    /// Together with unsent responses they may take twice as much.
    pub bodies_bytes_max: usize,
    /// A large body that has waited this long for its share of that gets status 503.
    pub body_wait_max: Duration,
    /// A connection is closed this long after its accept, its last request head, or the last piece
    /// of a stream or of an upload to the gateway.
    /// That bounds stalled requests and idle connections alike.
    pub connection_timeout: Duration,
    /// Threads that run [`blocking`](crate::blocking) work at once. They start on demand.
    pub workers_max: usize,
}

impl Limits {
    /// These limits, lowered to a node's budgets of memory and descriptors.
    pub(crate) fn within(self, node: &NodeContext) -> Limits {
        let (memory, descriptors) = (&node.memory, node.setup.descriptors.unwrap_or_default());
        Limits {
            connections_max: memory
                .http_connections_max(self.connections_max)
                .min(descriptors.http_port_connections),
            bodies_bytes_max: memory.http_bodies_bytes_max(self.bodies_bytes_max),
            ..self
        }
    }
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            connections_max: 32,
            handling_eviction_delay: Duration::ZERO,
            transfer_eviction_delay: Duration::ZERO,
            head_bytes_max: 16 << 10,
            body_bytes_max: 64 << 10,
            bodies_bytes_max: 64 << 20,
            body_wait_max: Duration::from_secs(60),
            connection_timeout: Duration::from_secs(30),
            workers_max: 16,
        }
    }
}
