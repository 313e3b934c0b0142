//! Counts and logs what the gateway rejects. Senders rarely show a response to anyone, so this is
//! often the only trace of lost telemetry.
//!
//! Any client can cause a rejection, so only the names of existing topics become labels.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use context::{GatewayMetrics, excerpt};
use limiter::LogLimiter;
use metadata::Image;
use tokio::time::Instant;

use crate::error::GatewayError;

/// Further topics are counted without their names.
const SERIES_MAX: usize = 1_000;
const LOG_WINDOW: Duration = Duration::from_secs(10);
/// In one window. Each topic and reason has one of them, so a noisy sender hides no other.
const LOG_LINES_MAX: u64 = 20;

/// The topic and the reason.
type Series = (String, &'static str);

/// An extension of a response that reports an error, whatever its status is.
#[derive(Clone)]
pub(crate) struct Rejection(pub GatewayError);

pub(crate) struct Rejections {
    metrics: Arc<GatewayMetrics>,
    began: Instant,
    limiters: Mutex<(LogLimiter, BTreeMap<Series, LogLimiter>)>,
}

impl Rejections {
    pub fn new(metrics: &Arc<GatewayMetrics>) -> Rejections {
        let rejections = Rejections {
            metrics: metrics.clone(),
            began: Instant::now(),
            limiters: Mutex::default(),
        };
        // A family shows its labels only once it has a sample.
        rejections.count("", "invalid", 0);
        rejections
    }

    /// `topic` is the one that the request names, if any.
    pub fn record(
        &self,
        image: Option<Arc<Image>>,
        topic: &str,
        peer: Option<SocketAddr>,
        error: &GatewayError,
    ) {
        self.record_as((reason_of(error), 1), image, topic, peer, error);
    }

    /// Like [`Rejections::record`], for several of one reason. `error` is the first.
    pub fn record_as(
        &self,
        (reason, count): (&'static str, usize),
        image: Option<Arc<Image>>,
        topic: &str,
        peer: Option<SocketAddr>,
        error: &GatewayError,
    ) {
        let exists = image.is_some_and(|image| image.topic(topic).is_some());
        if matches!(error, GatewayError::NoMemory(_)) {
            self.metrics.memory_shortages.fetch_add(1, Relaxed);
        }
        let series = self.count(if exists { topic } else { "" }, reason, count as u64);
        if let Some(suppressed) = self.admit_line(series, self.began.elapsed()) {
            tracing::warn!(
                topic = ?excerpt(topic),
                reason,
                status = error.status().as_u16(),
                peer = peer.map(tracing::field::display),
                error = ?excerpt(&error.to_string()),
                suppressed,
                "the HTTP gateway rejected a request or a part of it"
            );
        }
    }

    fn count(&self, topic: &str, reason: &'static str, count: u64) -> Series {
        let mut all = self.metrics.rejections.lock().unwrap_or_else(PoisonError::into_inner);
        let mut series = (topic.to_owned(), reason);
        if all.len() >= SERIES_MAX && !all.contains_key(&series) {
            series.0.clear();
        }
        *all.entry(series.clone()).or_default() += count;
        series
    }

    /// If a line is due, returns how many of its series were left out before it.
    fn admit_line(&self, series: Series, now: Duration) -> Option<u64> {
        let (all, by_series) = &mut *self.limiters.lock().unwrap_or_else(PoisonError::into_inner);
        let suppressed = by_series.entry(series).or_default().admit(1, LOG_WINDOW, now)?;
        all.admit(LOG_LINES_MAX, LOG_WINDOW, now).map(|_| suppressed)
    }
}

fn reason_of(error: &GatewayError) -> &'static str {
    match (error, error.status().as_u16()) {
        (GatewayError::Throttled { .. }, _) => "quota",
        (GatewayError::NoMemory(_) | GatewayError::Overloaded(_), _) | (_, 429) => "overloaded",
        (_, 401) => "login",
        (_, 403) => "denied",
        (_, 404) => "not_found",
        (_, 413) => "too_large",
        (_, 415) => "media_type",
        (_, ..500) => "invalid",
        (_, 503) => "unavailable",
        (_, 504) => "unacknowledged",
        (_, 500..) => "failed",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_and_log_lines_are_bounded_and_nothing_goes_uncounted() {
        let metrics = Arc::default();
        let rejections = Rejections::new(&metrics);
        let reject = |topic: usize, now| {
            rejections.admit_line(rejections.count(&topic.to_string(), "invalid", 1), now)
        };
        let lines = (0..3000).filter_map(|it| reject(it / 2, Duration::ZERO)).count();
        assert_eq!((lines as u64, reject(0, LOG_WINDOW)), (LOG_LINES_MAX, Some(1)));
        let counted = metrics.rejections.lock().unwrap();
        assert_eq!((counted.len(), counted.values().sum::<u64>()), (SERIES_MAX, 3001));
    }
}
