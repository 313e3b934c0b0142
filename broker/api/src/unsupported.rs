//! Logs requests for an API or version that this node does not serve.
//!
//! The client only sees its connection close, and usually retries at once. Shard 0 keeps the log's
//! state for the whole node: each combination of client id, API and version is logged once per
//! [`WINDOW`], and no more than [`LINES_MAX`] combinations are.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use context::Sharded;
use metadata::METADATA_SHARD;
use protocol::{ApiKey, RequestHeader};
use runtime::time::Instant;

use crate::shard::ApiShard;

const WINDOW: Duration = Duration::from_secs(60);
const LINES_MAX: usize = 32;
/// A client id may have 32 KiB.
const CLIENT_ID_CHARS_MAX: usize = 256;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Unsupported {
    client_id: String,
    api_key: i16,
    version: i16,
}

/// The requests logged in the current window.
#[derive(Default)]
pub(crate) struct UnsupportedLog {
    window_start: Option<Instant>,
    logged: BTreeSet<Unsupported>,
}

impl UnsupportedLog {
    /// Whether `request` should be logged now.
    fn admit(&mut self, request: &Unsupported, now: Instant) -> bool {
        if self.window_start.is_none_or(|start| now - start >= WINDOW) {
            self.window_start = Some(now);
            self.logged.clear();
        }
        self.logged.len() < LINES_MAX && self.logged.insert(request.clone())
    }
}

/// Reports that the connection from `peer` is closed because of the request with this header.
pub(super) fn report(shard: &Rc<ApiShard>, peer: SocketAddr, header: &RequestHeader) {
    let client_id = header.client_id().chars().take(CLIENT_ID_CHARS_MAX).collect();
    let request = Unsupported { client_id, api_key: header.api_key, version: header.api_version };
    shard.send_to(METADATA_SHARD, move |there| {
        if there.unsupported.borrow_mut().admit(&request, Instant::now()) {
            let Unsupported { client_id, api_key, version } = request;
            // As a string field the client id is quoted and escaped, so it cannot forge a line.
            let client_id = client_id.as_str();
            tracing::warn!(%peer, client_id, api_key, version, "{}", describe(api_key, version));
        }
    });
}

fn describe(api_key: i16, version: i16) -> String {
    let api = ApiKey::try_from(api_key).map_or(format!("API {api_key}"), |api| format!("{api:?}"));
    let reason = match protocol::served_range(api_key) {
        Some(range) => format!(
            "this broker supports versions {} to {}; upgrade the client or change the Kafka \
             version that it is configured for",
            range.min, range.max
        ),
        None => "this broker does not implement that API".to_owned(),
    };
    format!("closed a connection for an unsupported request, {api} v{version}: {reason}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_combination_is_logged_once_per_window_up_to_a_bound() {
        let request =
            |client: usize| Unsupported { client_id: client.to_string(), api_key: 1, version: 3 };
        let (mut log, start) = (UnsupportedLog::default(), Instant::from_nanos(1));
        assert!(log.admit(&request(0), start));
        assert!(!log.admit(&request(0), start + WINDOW / 2));
        assert!(log.admit(&Unsupported { version: 2, ..request(0) }, start));
        let admitted = (1..1000).filter(|client| log.admit(&request(*client), start)).count();
        assert_eq!(admitted, LINES_MAX - 2);
        assert!(log.admit(&request(0), start + WINDOW));
    }
}
