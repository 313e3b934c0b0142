//! Warns in health about the limits that have rejected or delayed clients in the last minute.
//!
//! Lives on: shard 0. It watches counters, so that no request writes to the list of warnings.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use context::NodeContext;
use context::pools::LIMIT_REACHED_KIND;
use runtime::time::Instant;
use server::{CloseReason, Counters};

const WARNING_TIME: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct ReachedLimits {
    /// The counter of each limit at the previous check.
    counts: BTreeMap<&'static str, u64>,
    /// When each warning ends, and its message.
    warnings: BTreeMap<&'static str, (Instant, String)>,
}

impl ReachedLimits {
    pub fn check(&mut self, node: &NodeContext, now: Instant) {
        let until = now + WARNING_TIME;
        for rejection in node.connections.take_rejections() {
            let message = format!("new connections are rejected: {rejection}");
            self.warnings.insert(rejection.limit_name(), (until, message));
        }
        for (limit, count, message) in counted_limits(node) {
            if self.counts.insert(limit, count).unwrap_or(0) < count {
                self.warnings.insert(limit, (until, message.to_owned()));
            }
        }
        self.warnings.retain(|_, (until, _)| now < *until);
        let all =
            self.warnings.iter().map(|(limit, (_, text))| ((*limit).to_owned(), text.clone()));
        node.warnings.replace(LIMIT_REACHED_KIND, all);
    }
}

/// The name, the counter and the message of each limit.
#[rustfmt::skip]
fn counted_limits(node: &NodeContext) -> [(&'static str, u64, &'static str); 5] {
    let sum = |count: fn(&Counters) -> u64| -> u64 {
        node.metrics.shards.iter().filter_map(|it| it.network.get()).map(|it| count(it)).sum()
    };
    [
        ("max.connection.creation.rate", sum(|it| it.accepts_delayed.get()),
            "new connections wait for max.connection.creation.rate; reuse connections, or raise it"),
        ("request memory", sum(|it| it.request_memory_shortages.get()),
            "large requests wait for millrace.request.memory.bytes; send smaller batches, or raise \
             millrace.memory.bytes"),
        ("response memory", sum(|it| it.response_memory_shortages.get()),
            "slow readers are disconnected to free the memory of their responses; lower their \
             fetch.max.bytes, or raise millrace.memory.bytes"),
        ("login memory", sum(|it| it.closed(&CloseReason::LoginMemory)),
            "large logins are closed for lack of memory; check who connects, or raise \
             millrace.memory.bytes"),
        ("gateway memory", node.metrics.gateway.memory_shortages.load(Relaxed),
            "requests wait or are rejected for lack of the HTTP gateway's memory; send smaller \
             requests, or raise millrace.memory.bytes"),
    ]
}
