//! Charges a request to its client's quotas, and derives its throttle time (KIP-219).
//!
//! A request is served in full; its response carries the time until the client is within its quota
//! again, and the connection is muted for that long. Source: Kafka's `RequestHandlerHelper`.
//!
//! The consumers of an exhausted quota take turns: each gets a small response on credit, and then
//! waits for the debt of all. Serving only while there is no debt was rejected, because the
//! consumers then race for that moment, and the same one can lose every time.

use std::future::poll_fn;
use std::time::Duration;

use limiter::Requester;
use protocol::ApiKey;
use runtime::helper_time;
use runtime::time::Instant;
use security::{Balance, Quota, QuotaKind};
use server::Reply;

use super::RequestContext;
use crate::table::APIS;

/// A new connection that would have to wait longer than this is closed instead (KIP-612).
const CONNECTION_DELAY_MAX: Duration = Duration::from_secs(1);
/// A fetch may return this many seconds of its quota, however little is left.
const FETCH_SECONDS_MIN: f64 = 0.25;
/// A fetch is throttled for at most this multiple of the time that its own bytes take of the quota.
const FETCH_THROTTLE_RATIO_MAX: f64 = 20.0;

impl RequestContext {
    /// The sender of the request, as shared pools count it.
    pub fn requester(&self) -> Requester {
        self.record_requester();
        self.connection.activity.borrow().requester.clone()
    }

    /// The connection's latest requester, in the form that travels with its batches.
    pub fn sender(&self) -> replica::Sender {
        self.connection.activity.borrow().sender
    }

    /// Records the sender of the request in its connection.
    pub fn record_requester(&self) {
        let (user, client_id) = (self.identity.principal.quota_user(), self.header.client_id());
        self.connection.activity.borrow_mut().identify(user, client_id);
    }

    /// Charges `amount` to a quota of this client. Returns the `throttle_time_ms` of the response,
    /// which also covers the request quota. An amount of zero only reads.
    pub fn charge(&self, kind: QuotaKind, amount: usize) -> i32 {
        let throttle = match kind {
            QuotaKind::ConsumerByteRate => self.charge_fetch(amount),
            _ => self.debt(kind, amount as f64),
        };
        let throttle = throttle.max(self.request_throttle());
        i32::try_from(throttle.as_micros().div_ceil(1000)).unwrap_or(i32::MAX)
    }

    /// The `throttle_time_ms` of a response for which the handler has charged no bytes.
    pub fn throttle_time_ms(&self) -> i32 {
        match APIS[self.row].key {
            ApiKey::CreateTopics | ApiKey::CreatePartitions | ApiKey::DeleteTopics => {
                self.charge(QuotaKind::ControllerMutationRate, 0)
            }
            _ => self.charge(QuotaKind::RequestPercentage, 0),
        }
    }

    /// Mutes the connection after `reply` for the throttle time that the reply carries.
    pub fn throttled(&self, reply: Reply, throttle_time_ms: i32) -> Reply {
        let time = Duration::from_millis(throttle_time_ms.max(0) as u64);
        self.shard.api_metrics[self.row].throttled(time);
        reply.then_mute(time)
    }

    /// Whether the client has used more of a quota than it has earned.
    pub fn is_over_quota(&self, kind: QuotaKind) -> bool {
        // The connection's timer and this clock may differ slightly at the end of a throttle.
        self.debt(kind, 0.0) >= Duration::from_millis(1)
    }

    /// The bytes that a fetch may return now, if the client has a quota. At least one, which gets the
    /// first batch.
    pub fn fetch_quota_bytes(&self) -> Option<usize> {
        self.with_quota(QuotaKind::ConsumerByteRate, |quota| {
            let available = self.charge_quota_bucket(quota, 0.0).available;
            (available.max(quota.limit * FETCH_SECONDS_MIN) as usize).max(1)
        })
    }

    /// Whether the client owes so much of its quota that this connection gets no records.
    pub fn is_out_of_fetch_credit(&self) -> bool {
        let is_out = |quota: &Quota<'_>| {
            self.charge_quota_bucket(quota, 0.0).debt > self.fetch_credit(quota)
        };
        self.with_quota(QuotaKind::ConsumerByteRate, is_out).unwrap_or(false)
    }

    /// From half a burst to a whole one. A connection that fetches little has most, so that any
    /// number of backlog readers leave some for it.
    fn fetch_credit(&self, quota: &Quota<'_>) -> Duration {
        let (burst, last) =
            (self.burst_time(quota.kind), self.connection.activity.borrow().fetched_bytes);
        burst - last.map_or(burst, |bytes| fetch_throttle_max(quota, bytes)).min(burst / 2)
    }

    fn charge_fetch(&self, bytes: usize) -> Duration {
        let throttle = self.with_quota(QuotaKind::ConsumerByteRate, |quota| {
            let debt = self.charge_quota_bucket(quota, bytes as f64).debt;
            let is_withheld = bytes == 0 && debt > self.fetch_credit(quota);
            let last = &mut self.connection.activity.borrow_mut().fetched_bytes;
            if is_withheld {
                last.get_or_insert(0);
                return debt;
            }
            *last = Some(bytes);
            debt.min(fetch_throttle_max(quota, bytes))
        });
        throttle.unwrap_or_default()
    }

    /// Counts a new connection against the quota of its address. Returns how long to mute it, or
    /// `None` to close it.
    pub fn admit_connection(&self) -> Option<Duration> {
        if !self.shard.quotas.is_new(&self.connection) {
            return Some(Duration::ZERO);
        }
        let image = self.shard.image();
        let Some(quota) = image.security().quotas().for_address(self.connection.peer.ip()) else {
            return Some(Duration::ZERO);
        };
        let delay = self.charge_quota_bucket(&quota, 1.0).debt;
        if delay > CONNECTION_DELAY_MAX {
            self.charge_quota_bucket(&quota, -1.0);
            return None;
        }
        Some(delay)
    }

    /// A copy of the context for [`RequestContext::measure`], if the client has a request quota.
    pub fn meter(&self) -> Option<Box<RequestContext>> {
        self.with_quota(QuotaKind::RequestPercentage, |_| {
            let mut meter = Box::new(self.clone());
            meter.header.detach();
            meter
        })
    }

    /// Runs a handler and charges the time that it spends on this shard and on helper threads,
    /// without its waits. A job is charged when it ends, because the handler may never finish.
    pub fn measure(
        self: Box<Self>,
        handler: impl Future<Output = Reply>,
    ) -> impl Future<Output = Reply> + Unpin {
        // Boxed, so that requests without a quota do not carry a second copy of the handler.
        let (mut handler, mut busy) = (Box::pin(handler), Duration::ZERO);
        poll_fn(move |cx| {
            let (start, jobs_before) = (Instant::now(), helper_time::total());
            let polled = handler.as_mut().poll(cx);
            let jobs = helper_time::total() - jobs_before;
            busy += start.elapsed() + jobs;
            if polled.is_ready() || !jobs.is_zero() {
                let busy = std::mem::take(&mut busy);
                self.debt(QuotaKind::RequestPercentage, 100.0 * busy.as_secs_f64());
            }
            polled
        })
    }

    fn request_throttle(&self) -> Duration {
        self.debt(QuotaKind::RequestPercentage, 0.0)
    }

    pub(super) fn debt(&self, kind: QuotaKind, amount: f64) -> Duration {
        let debt = self.with_quota(kind, |quota| self.charge_quota_bucket(quota, amount).debt);
        match (kind, debt.unwrap_or_default()) {
            // A pause of the whole process must not silence a client for many times as long.
            (QuotaKind::RequestPercentage, debt) => debt.min(self.config().access.quota_window),
            (_, debt) => debt,
        }
    }

    fn with_quota<T>(&self, kind: QuotaKind, f: impl FnOnce(&Quota<'_>) -> T) -> Option<T> {
        if !self.shard.quotas.has(kind) || self.identity.is_node {
            return None;
        }
        let (user, client_id) = (self.identity.principal.quota_user(), self.header.client_id());
        self.shard.image().security().quotas().for_client(kind, user, client_id).as_ref().map(f)
    }

    fn charge_quota_bucket(&self, quota: &Quota<'_>, amount: f64) -> Balance {
        let now = Duration::from_nanos(Instant::now().as_nanos());
        self.shard.node.quota_buckets.charge(quota, amount, self.burst_time(quota.kind), now)
    }

    fn burst_time(&self, kind: QuotaKind) -> Duration {
        match kind {
            QuotaKind::ControllerMutationRate => self.config().access.mutation_burst,
            _ => self.config().access.quota_burst,
        }
    }
}

fn fetch_throttle_max(quota: &Quota<'_>, bytes: usize) -> Duration {
    let seconds = FETCH_THROTTLE_RATIO_MAX * bytes as f64 / quota.limit;
    Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX)
}
