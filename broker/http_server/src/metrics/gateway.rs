//! The families of `/metrics` about the HTTP gateway.

use std::sync::PoisonError;
use std::sync::atomic::Ordering::Relaxed;

use context::GatewayMetrics;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

pub(super) fn register(registry: &mut Registry, metrics: &GatewayMetrics) {
    let GatewayMetrics {
        succeeded,
        rejected,
        deferred,
        failed,
        requests,
        streams,
        consumers,
        memory_bytes,
        rejections,
        memory_shortages: _,
    } = metrics;
    let responses = Family::<[(&str, &str); 1], Counter>::default();
    for (outcome, count) in [
        ("succeeded", succeeded),
        ("rejected", rejected),
        ("deferred", deferred),
        ("failed", failed),
    ] {
        responses.get_or_create(&[("outcome", outcome)]).inc_by(count.load(Relaxed));
    }
    let help = "Responses of the HTTP gateway: succeeded, deferred (429 and 503), rejected (other \
                4xx) or failed (other 5xx)";
    registry.register("gateway_responses", help, responses);
    let by_cause = Family::<[(&str, String); 2], Counter>::default();
    for ((topic, reason), count) in &*rejections.lock().unwrap_or_else(PoisonError::into_inner) {
        let labels = [("topic", topic.clone()), ("reason", (*reason).to_owned())];
        by_cause.get_or_create(&labels).inc_by(*count);
    }
    let help = "Requests that the HTTP gateway has failed in whole or in part, or items with the \
                reason skipped; the topic is empty if it does not exist, and beyond 1,000 series";
    registry.register("gateway_rejections", help, by_cause);
    for (name, help, value) in [
        ("gateway_requests", "Requests that the HTTP gateway is serving", requests),
        ("gateway_streams", "Open event streams of the HTTP gateway", streams),
        ("gateway_consumers", "Consumer instances of the HTTP gateway", consumers),
        ("gateway_memory_bytes", "Memory in use of the HTTP gateway's budget", memory_bytes),
    ] {
        registry.register(name, help, ConstGauge::new(value.load(Relaxed) as i64));
    }
}
