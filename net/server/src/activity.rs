//! What the client of a connection has done lately, for `millrace cluster clients` and for quotas.
//!
//! Part of the connection's information, and moves with it. Recording reads no clock, and allocates
//! only when the user or the client id changes.

use std::time::Duration;

use limiter::{Requester, Sender};
use protocol::{ApiKey, ErrorCode};
use runtime::recorder::ConnectionWaits;
use runtime::time::Instant;

/// Rates cover the current period and the one before it.
const PERIOD_NS: u64 = 5_000_000_000;
const ERRORS_MAX: usize = 3;
const CLIENT_ID_BYTES_MAX: usize = 256;

/// The traffic of a connection within some time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    pub requests: usize,
    pub bytes_in: usize,
    pub bytes_out: usize,
}

/// An error that responses of one API have carried.
#[derive(Clone, Copy, Debug)]
pub struct RecentError {
    pub api: ApiKey,
    pub error: ErrorCode,
    pub count: u32,
    pub last: Instant,
}

/// The recent activity of one connection.
#[derive(Clone, Debug, Default)]
pub struct Activity {
    /// The sender of the last request.
    pub requester: Requester,
    /// The requester, in the form that travels with its batches.
    pub sender: Sender,
    /// The last distinct errors, newest first.
    pub errors: [Option<RecentError>; ERRORS_MAX],
    /// The bytes of the last fetch that was charged to a fetch quota.
    pub fetched_bytes: Option<usize>,
    /// The sum of all mutes, including the rest of the current one.
    pub muted_for: Duration,
    /// No request starts before this time.
    pub muted_until: Option<Instant>,
    /// How long the request that is starting was held back, for the flight recorder.
    pub waits: ConnectionWaits,
    period: u64,
    current: Traffic,
    previous: Traffic,
}

impl Activity {
    /// Records the sender of a request.
    pub fn identify(&mut self, user: &str, client_id: &str) -> &Requester {
        let client_id = &client_id[..client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX)];
        if *self.requester.user != *user || *self.requester.client_id != *client_id {
            self.requester = Requester { user: user.into(), client_id: client_id.into() };
            self.sender = Sender::of(user, client_id);
        }
        &self.requester
    }

    pub fn record_error(&mut self, api: ApiKey, error: ErrorCode, now: Instant) {
        let is_same = |it: &RecentError| (it.api, it.error) == (api, error);
        let at = self.errors.iter().position(|it| it.as_ref().is_some_and(is_same));
        self.errors[..=at.unwrap_or(ERRORS_MAX - 1)].rotate_right(1);
        let count = self.errors[0].filter(is_same).map_or(1, |it| it.count.saturating_add(1));
        self.errors[0] = Some(RecentError { api, error, count, last: now });
    }

    /// The recent traffic, and the time that it covers.
    pub fn recent_traffic(&mut self, now: Instant) -> (Traffic, Duration) {
        let (current, previous) = (*self.traffic_at(now), self.previous);
        let traffic = Traffic {
            requests: current.requests + previous.requests,
            bytes_in: current.bytes_in + previous.bytes_in,
            bytes_out: current.bytes_out + previous.bytes_out,
        };
        (traffic, Duration::from_nanos(PERIOD_NS + now.as_nanos() % PERIOD_NS))
    }

    pub(crate) fn record_request(&mut self, bytes: usize, now: Instant) {
        let traffic = self.traffic_at(now);
        traffic.requests += 1;
        traffic.bytes_in += bytes;
    }

    pub(crate) fn record_sent(&mut self, bytes: usize, now: Instant) {
        self.traffic_at(now).bytes_out += bytes;
    }

    pub(crate) fn mute(&mut self, duration: Duration, now: Instant) {
        let remaining = self.remaining_mute(now);
        self.muted_for += duration.saturating_sub(remaining);
        self.muted_until = Some(now + duration.max(remaining));
    }

    pub(crate) fn unmute(&mut self, now: Instant) {
        self.muted_for = self.muted_for.saturating_sub(self.remaining_mute(now));
        self.muted_until = None;
    }

    pub fn remaining_mute(&self, now: Instant) -> Duration {
        self.muted_until.map_or(Duration::ZERO, |until| until.saturating_duration_since(now))
    }

    fn traffic_at(&mut self, now: Instant) -> &mut Traffic {
        let period = now.as_nanos() / PERIOD_NS;
        if period > self.period {
            let ended = std::mem::take(&mut self.current);
            self.previous = if period == self.period + 1 { ended } else { Traffic::default() };
            self.period = period;
        }
        &mut self.current
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::from_nanos(0) + Duration::from_secs(seconds)
    }

    #[test]
    fn traffic_is_forgotten_after_two_periods() {
        let mut activity = Activity::default();
        (0..12).for_each(|second| activity.record_request(10, at(second)));
        let recent = Traffic { requests: 7, bytes_in: 70, bytes_out: 0 };
        assert_eq!(activity.recent_traffic(at(12)), (recent, Duration::from_secs(7)));
        assert_eq!(activity.recent_traffic(at(20)).0, Traffic::default());
    }

    #[test]
    fn a_repeated_error_is_counted_and_the_oldest_gives_way() {
        use ApiKey::{Fetch, Heartbeat, Metadata, Produce};
        let mut activity = Activity::default();
        for api in [Produce, Fetch, Metadata, Produce, Heartbeat] {
            activity.record_error(api, ErrorCode::InvalidRequest, at(0));
        }
        let errors = activity.errors.map(Option::unwrap).map(|it| (it.api, it.count));
        assert_eq!(errors, [(Heartbeat, 1), (Produce, 2), (Metadata, 1)]);
    }

    #[test]
    fn a_client_id_is_copied_once_however_long_it_is() {
        let (mut activity, id) = (Activity::default(), "€".repeat(999));
        let first = activity.identify("a", &id).client_id.clone();
        assert!(Arc::ptr_eq(&first, &activity.identify("a", &id).client_id));
    }
}
