//! Rate-limits the log of rejected requests on one shard.
//!
//! Each kind, an API with an error code, has its own limit, so a client that retries in a loop hides
//! neither another problem nor, up to a point, another client.

use std::collections::BTreeMap;
use std::time::Duration;

use limiter::LogLimiter;
use protocol::ErrorCode;
use runtime::time::Instant;

const WINDOW: Duration = Duration::from_secs(60);
/// Clients that get a line for one kind in one window.
const CLIENTS_MAX: u64 = 3;

/// The lines of the current windows, by row of the API table and error code.
#[derive(Default)]
pub(crate) struct RejectionLimiter(BTreeMap<(usize, ErrorCode), Window>);

#[derive(Default)]
struct Window {
    lines: LogLimiter,
    client_ids: Vec<String>,
}

impl RejectionLimiter {
    /// If this rejection gets a line, returns how many of its kind got none since the last one.
    pub(super) fn admit(
        &mut self,
        kind: (usize, ErrorCode),
        client_id: &str,
        now: Instant,
    ) -> Option<u64> {
        let Window { lines, client_ids } = self.0.entry(kind).or_default();
        let now = now.since_origin();
        if lines.has_ended(WINDOW, now) {
            client_ids.clear();
        }
        let lines_max = if client_ids.iter().any(|id| id == client_id) { 0 } else { CLIENTS_MAX };
        lines.admit(lines_max, WINDOW, now).inspect(|_| client_ids.push(client_id.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_gets_a_line_for_a_few_clients_per_window_and_the_rest_are_counted() {
        let (mut limiter, start) = (RejectionLimiter::default(), Instant::from_nanos(0));
        let kind = (0, ErrorCode::MessageTooLarge);
        let lines = ["a", "a", "b", "c", "d", "a"].map(|id| limiter.admit(kind, id, start));
        assert_eq!(lines, [Some(0), None, Some(1), Some(0), None, None]);
        assert_eq!(limiter.admit((0, ErrorCode::CorruptMessage), "a", start), Some(0));
        assert_eq!(limiter.admit((1, kind.1), "a", start), Some(0));
        assert_eq!(limiter.admit(kind, "a", start + WINDOW), Some(2));
    }
}
