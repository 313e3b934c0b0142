//! Subscriptions reach matching clients, and what those push appears on the metrics port.

use std::time::Duration;

use protocol::ErrorCode;
use protocol::messages::*;

use crate::node::Node;
use crate::node::address::free_port;
use crate::node::records::create;
use crate::node::requests::{alter, known, text};

const CLIENT_METRICS: i8 = 16;

/// OpenTelemetry's `MetricsData` with a gauge of value 7 that has a one-letter name.
fn gauge(name: u8) -> Vec<u8> {
    let wrap = |field: u8, bytes: &[u8]| [&[field << 3 | 2, bytes.len() as u8], bytes].concat();
    let point = wrap(1, &[&[6 << 3 | 1][..], &7_i64.to_le_bytes()].concat());
    wrap(1, &wrap(2, &wrap(2, &[wrap(1, &[name]), wrap(5, &point)].concat())))
}

#[test]
fn pushed_metrics_are_exported_up_to_the_cap() {
    let (data, listen) = (tempfile::tempdir().unwrap(), format!("127.0.0.1:{}", free_port()));
    let settings =
        [&format!("millrace.metrics.listen={listen}"), "millrace.telemetry.series.max=1"];
    let node = Node::start(data.path(), 2, &settings);
    let mut client = node.connect();
    for (name, key, value) in [
        ("mine", "metrics", "a,b"),
        ("mine", "match", "client_software_name=millrace.*,client_source_address=127\\..*"),
        ("other", "metrics", "c"),
        ("other", "match", "client_id=other"),
    ] {
        assert_eq!(alter(&mut client, CLIENT_METRICS, name, key, Some(value)), ErrorCode::None);
    }
    // Only a connection that is opened after the first subscription sees the telemetry APIs.
    let mut client = node.connect();
    let subscription = client.call(&GetTelemetrySubscriptionsRequest::default()).unwrap();
    assert_eq!(subscription.requested_metrics, [text("a"), text("b")]);
    let push = PushTelemetryRequest::default()
        .with_client_instance_id(subscription.client_instance_id)
        .with_subscription_id(subscription.subscription_id)
        .with_metrics(b"cab".map(gauge).concat().into());
    for expected in [ErrorCode::None, ErrorCode::ThrottlingQuotaExceeded] {
        assert_eq!(known(node.connect().call(&push).unwrap().error_code), expected);
    }
    let timeout = Duration::from_secs(30);
    let (_, page) = testkit::http::get(listen.parse().unwrap(), "/metrics", timeout).unwrap();
    let series: Vec<&str> = page.lines().filter(|it| it.starts_with("kafka_client_")).collect();
    assert!(matches!(series[..], [a] if a.starts_with("kafka_client_a{") && a.ends_with("} 7")));
    assert!(page.contains("\nmillrace_telemetry_points_dropped_total 1\n"), "{page}");

    create(&node, "t", 1, &[]);
    let mut list = |types: &[i8]| {
        let request = ListConfigResourcesRequest::default().with_resource_types(types.to_vec());
        let response = client.call(&request).unwrap();
        let names = response.config_resources.iter().map(|it| it.resource_name.to_string());
        (known(response.error_code), names.collect::<Vec<_>>().join(" "))
    };
    assert_eq!(list(&[CLIENT_METRICS]), (ErrorCode::None, "mine other".into()));
    assert_eq!(list(&[]), (ErrorCode::None, "mine other 1 1 t".into()));
    assert_eq!(list(&[3]), (ErrorCode::UnsupportedVersion, "".into()));
}
