//! The HTTP routes of a node: `/metrics` (OpenMetrics text), `/health` (the process responds) and
//! `/ready` (the node serves and has caught up).
//!
//! Runs on the side thread, never on a shard. It only reads values that the shards
//! publish.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use crate::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE};
use crate::{Handler, Limits, Request, Response, StatusCode};
use authentication::CertificateExpiry;
use context::ApiMetrics;
use context::{NodeContext, NodeMetrics};
use hdrhistogram::Histogram;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::{Registry, Unit};
use tokio_rustls::rustls::ServerConfig;

use crate::latency_buckets::LatencyBuckets;
use crate::readiness;
use crate::replica_health::ReplicaHealth;

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const BACKLOG: i32 = 1024;
const PLAIN_TEXT: &str = "text/plain; charset=utf-8";

/// Serves until the process exits.
///
/// # Errors
/// A message with the address and the remedy.
pub fn serve_node(address: SocketAddr, node: Arc<NodeContext>) -> Result<(), String> {
    let listener = runtime::net::listen_exclusively(address, BACKLOG).map_err(|e| {
        format!(
            "cannot listen on {address} for metrics ({e}); set millrace.metrics.listen to a free \
             address"
        )
    })?;
    crate::serve(listener, Limits::default(), Routes { node })
        .map_err(|e| format!("cannot start the HTTP thread: {e}"))
}

struct Routes {
    node: Arc<NodeContext>,
}

impl Handler for Routes {
    async fn respond(&self, request: Request) -> Response {
        let text = |status, body: &str| response(status, PLAIN_TEXT, body.to_owned());
        let not_ready = || readiness::reasons(self.node.is_ready(), &self.node.metrics);
        let authentication = self.node.authentication();
        let credentials = request.headers().get(AUTHORIZATION).map(HeaderValue::as_bytes);
        let is_probe = matches!(request.uri().path(), "/health" | "/ready");
        if !is_probe && !authentication.allows_http(credentials) {
            let mut response =
                text(StatusCode::UNAUTHORIZED, "log in as one of millrace.http.users\n");
            let challenge = HeaderValue::from_static("Basic realm=\"millrace\"");
            response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
            return response;
        }
        match request.uri().path() {
            "/metrics" => {
                let all =
                    render(&self.node.metrics, not_ready().is_empty(), &authentication.expiries());
                response(StatusCode::OK, OPEN_METRICS, all)
            }
            "/health" => text(StatusCode::OK, "ok\n"),
            "/ready" => match &not_ready()[..] {
                [] => text(StatusCode::OK, "ready\n"),
                reasons => text(StatusCode::SERVICE_UNAVAILABLE, &readiness::explain(reasons)),
            },
            _ => text(StatusCode::NOT_FOUND, "try /metrics, /health or /ready\n"),
        }
    }

    fn tls(&self) -> Option<Arc<ServerConfig>> {
        self.node.authentication().http_tls()
    }
}

fn response(status: StatusCode, content_type: &'static str, body: String) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// Renders OpenMetrics text: counters, gauges and latencies summed over shards, and replica health.
fn render(metrics: &NodeMetrics, is_ready: bool, expiries: &[CertificateExpiry]) -> String {
    let mut registry = Registry::with_prefix("millrace");
    let Some(first) = metrics.shards.first() else {
        return String::new();
    };
    for (at, metric) in first.counters().into_iter().enumerate() {
        let total = metrics.shards.iter().map(|s| s.counters()[at].value).sum::<u64>();
        registry.register(metric.name, metric.help, ConstCounter::new(total));
    }
    for (at, metric) in first.gauges().into_iter().enumerate() {
        let values = metrics.shards.iter().map(|s| s.gauges()[at].value);
        let total =
            if metric.name.ends_with("_max") { values.max().unwrap_or(0) } else { values.sum() };
        registry.register(metric.name, metric.help, ConstGauge::new(total as i64));
    }
    register_apis(&mut registry, metrics);
    let health = metrics.image().map(|image| ReplicaHealth::of(&image)).unwrap_or_default();
    for (name, help, count) in health.gauges() {
        registry.register(name, help, ConstGauge::new(count as i64));
    }
    registry.register("ready", "1 while /ready responds 200", ConstGauge::new(i64::from(is_ready)));
    for (at, metric) in first.latencies().into_iter().enumerate() {
        let mut all = Histogram::<u32>::new_with_bounds(1, 60_000_000, 2).expect("valid bounds");
        for shard in metrics.shards.iter() {
            shard.latencies()[at].value.merge_into(&mut all);
        }
        let buckets = LatencyBuckets::of(&all);
        registry.register_with_unit(metric.name, metric.help, Unit::Seconds, buckets);
    }
    let family = Family::<[(&str, String); 2], Gauge>::default();
    for CertificateExpiry { listener, store, unix_seconds } in expiries {
        let labels = [("listener", listener.clone()), ("store", (*store).to_owned())];
        family.get_or_create(&labels).set(*unix_seconds);
    }
    if !expiries.is_empty() {
        let help = "When the first certificate of a key store or trust store expires";
        registry.register_with_unit(
            "tls_certificate_expiry_timestamp",
            help,
            Unit::Seconds,
            family,
        );
    }
    let mut out = String::new();
    metrics.client_series.render(runtime::time::wall_clock_ms(), &mut out);
    let _ = encode(&mut out, &registry);
    out
}

/// Registers the per-API counters, summed over shards.
fn register_apis(registry: &mut Registry, metrics: &NodeMetrics) {
    for (at, (name, help)) in ApiMetrics::COUNTERS.into_iter().enumerate() {
        let family = Family::<[(&str, &str); 1], Counter<f64, AtomicU64>>::default();
        for api in metrics.shards.iter().filter_map(|shard| shard.apis.get()).flat_map(|it| &**it) {
            family.get_or_create(&[("api", api.name)]).inc_by(api.values()[at]);
        }
        registry.register(name, help, family);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_of_all_shards_are_summed_and_maxima_are_not() {
        let metrics = NodeMetrics::new(2);
        metrics.shards[0].produce_requests.add(3);
        metrics.shards[1].produce_requests.add(4);
        for shard in metrics.shards.iter() {
            let apis = shard.apis.get_or_init(|| [ApiMetrics::new("Fetch")].into());
            apis[0].completed(std::time::Duration::from_millis(250));
        }
        metrics.shards.iter().for_each(|shard| shard.last_stable_offset_lag_max.set(5));
        let text = render(&metrics, true, &[]);
        assert!(text.contains("millrace_api_request_seconds_total{api=\"Fetch\"} 0.5"), "{text}");
        assert!(text.contains("millrace_produce_requests_total 7"), "{text}");
        assert!(text.contains("millrace_last_stable_offset_lag_max 5\n"), "{text}");
        assert!(text.ends_with("# EOF\n"));
    }
}
