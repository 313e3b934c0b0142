//! Subscriptions, pacing and the export of pushed metrics.

use std::collections::BTreeMap;
use std::sync::Arc;

use limiter::Pool;
use record::{Codec, Compressor, Levels};
use telemetry::*;

struct Node {
    receiver: Receiver,
    exported: Arc<ExportedSeries>,
}

impl Node {
    fn new(series_max: usize, subscriptions: &[&str]) -> Node {
        let exported = Arc::<ExportedSeries>::default();
        let limits = Limits {
            payload_bytes_max: 4096,
            series: Pool::of_items(series_max),
            instances: Pool::of_items(160),
        };
        let mut node = Node { receiver: Receiver::new(limits, exported.clone()), exported };
        node.subscribe(subscriptions);
        node
    }

    /// Each subscription is a list of `key:value`.
    fn subscribe(&mut self, subscriptions: &[&str]) {
        let parse = |text: &&str| {
            let pairs = text.split(' ').filter_map(|pair| pair.split_once(':'));
            pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
        };
        let configs: Vec<BTreeMap<String, String>> = subscriptions.iter().map(parse).collect();
        self.receiver.subscriptions = Subscriptions::default();
        for rule in configs.iter().filter_map(telemetry::Rule::compile) {
            assert!(self.receiver.subscriptions.add(&rule.into()));
        }
    }

    fn push(&mut self, id: &str, payload: &[u8], now_ms: i64) -> Result<u64, TelemetryError> {
        let subscription = self.receiver.subscription(&client(id), now_ms)?;
        self.receiver.push(&client(id), push(subscription.id, payload), now_ms)
    }

    fn page(&self, now_ms: i64) -> String {
        let mut page = String::new();
        self.exported.render(now_ms, &mut page);
        page
    }
}

fn client(id: &str) -> Client {
    Client {
        instance_id: id.into(),
        user: "u".into(),
        client_id: format!("app-{id}"),
        ..Client::default()
    }
}

fn push(subscription_id: i32, payload: &[u8]) -> Push<'_> {
    Push { subscription_id, is_terminating: false, compression_type: 0, payload }
}

fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    [&[number << 3 | 2, bytes.len() as u8 | 0x80, (bytes.len() >> 7) as u8], bytes].concat()
}

/// `MetricsData` with one gauge or delta sum. Payloads can be concatenated.
fn metric(name: &str, (key, text): (&str, &str), value: f64, is_delta: bool) -> Vec<u8> {
    let attribute = [field(1, key.as_bytes()), field(2, &field(1, text.as_bytes()))].concat();
    let point =
        field(1, &[&field(7, &attribute)[..], &[4 << 3 | 1], &value.to_le_bytes()].concat());
    let data =
        if is_delta { field(7, &[&point[..], &[2 << 3, 1]].concat()) } else { field(5, &point) };
    field(1, &field(2, &field(2, &[field(1, name.as_bytes()), data].concat())))
}

fn gauges(count: usize) -> Vec<u8> {
    (0..count).flat_map(|n| metric("m", ("n", &n.to_string()), 1.0, false)).collect()
}

#[test]
fn a_client_gets_the_union_of_the_subscriptions_that_match_it_entirely() {
    let mut node = Node::new(
        9,
        &[
            "metrics:a.,b. interval.ms:5000",
            "metrics:c. interval.ms:1000 match:client_id=app-\\d+,client_instance_id=1|2",
            "metrics:* match:client_id=app-2",
        ],
    );
    let mut of = |id| {
        let subscription = node.receiver.subscription(&client(id), 0).unwrap();
        (Vec::from_iter(subscription.metrics).join(" "), subscription.interval_ms)
    };
    assert_eq!(of("1"), ("a. b. c.".into(), 1000));
    assert_eq!(of("2"), ("*".into(), 1000));
    assert_eq!(of("12"), ("a. b.".into(), 5000));
}

#[test]
fn requests_are_paced_and_a_changed_subscription_is_fetched_at_once() {
    let (mut node, a) = (Node::new(9, &["metrics:* interval.ms:1000"]), client("a"));
    let id = node.receiver.subscription(&a, 0).unwrap().id;
    assert_eq!(node.receiver.subscription(&a, 1), Err(TelemetryError::Throttled));
    assert_eq!(node.receiver.push(&a, push(id, &[]), 500), Ok(0));
    assert_eq!(node.receiver.push(&a, push(id, &[]), 1499), Err(TelemetryError::Throttled));
    assert_eq!(node.receiver.push(&a, push(id, &[]), 1500), Ok(0));
    node.subscribe(&["metrics:x interval.ms:1000"]);
    let stale = node.receiver.push(&a, push(id, &[]), 2500);
    assert_eq!(stale, Err(TelemetryError::UnknownSubscription));
    let id = node.receiver.subscription(&a, 2501).unwrap().id;
    assert_eq!(node.receiver.push(&a, push(id, &[]), 2502), Ok(0));
    let last = Push { is_terminating: true, ..push(id, &[]) };
    assert_eq!(node.receiver.push(&a, last, 2503), Ok(0));
    assert_eq!(node.receiver.push(&a, last, 9000), Err(TelemetryError::Terminated));
}

#[test]
fn subscribed_metrics_are_exported_with_deltas_summed_and_text_escaped() {
    let mut node = Node::new(9, &["metrics:org.apache.kafka. interval.ms:1000"]);
    let payload = [
        metric("org.apache.kafka.sent.total", ("client.id", "forged"), 2.0, true),
        metric("org.apache.kafka.a b\n", ("to pic", "x\"}\n\\"), 0.5, false),
        metric("org.apache.kafka.avg", ("k", "v"), f64::NAN, false),
        metric("unsubscribed", ("k", "v"), 1.0, false),
    ];
    for now_ms in [0, 1000] {
        assert_eq!(node.push("a", &payload.concat(), now_ms), Ok(0));
    }
    let expected = r#"# TYPE kafka_client_a_b_ unknown
kafka_client_a_b_{client_id="app-a",client_instance_id="a",to_pic="x\"}\n\\"} 0.5
# TYPE kafka_client_sent_total unknown
kafka_client_sent_total{client_id="app-a",client_instance_id="a"} 4
"#;
    assert_eq!(node.page(60_999), expected);
    assert_eq!(node.page(61_000), "");
}

#[test]
fn series_beyond_the_cap_are_dropped_until_another_client_expires() {
    let mut node = Node::new(5, &["metrics:* interval.ms:1000"]);
    assert_eq!(node.push("a", &gauges(3), 0), Ok(0));
    assert_eq!(node.push("b", &gauges(4), 0), Ok(2));
    assert_eq!(node.push("b", &gauges(4), 59_000), Ok(2));
    assert_eq!(node.page(59_000).lines().count(), 1 + 5);
    assert_eq!(node.push("b", &gauges(4), 60_000), Ok(0));
    assert_eq!(node.push("c", &metric("m", ("k", &"v".repeat(1024)), 1.0, false), 60_000), Ok(1));
}

#[test]
fn a_flood_of_instances_evicts_none_and_leaves_room_for_other_clients_and_users() {
    let mut node = Node::new(5, &["metrics:*"]);
    node.push("first", &gauges(1), 0).unwrap();
    let mut subscribe = |client| node.receiver.subscription(&client, 1).map(drop);
    assert_eq!((0..200).filter(|n| subscribe(client(&n.to_string())).is_ok()).count(), 159);
    assert_eq!(subscribe(client("200")), Err(TelemetryError::TooManyInstances));
    assert_eq!(subscribe(client("other")), Ok(()));
    assert_eq!(subscribe(Client { user: "other".into(), ..client("200") }), Ok(()));
    assert!(!node.page(1).is_empty());
    assert!(node.receiver.subscription(&client("201"), 1_000_000).is_ok());
}

#[test]
fn payloads_are_decompressed_within_the_limit_and_bad_ones_are_rejected() {
    let mut node = Node::new(1000, &["metrics:*"]);
    let mut now_ms = 0;
    let mut send = |compression_type, payload: &[u8]| {
        now_ms += 300_000;
        let id = node.receiver.subscription(&client("a"), now_ms).unwrap().id;
        node.receiver.push(&client("a"), Push { compression_type, ..push(id, payload) }, now_ms)
    };
    for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
        for (count, expected) in [(2, Ok(0)), (200, Err(TelemetryError::TooLarge))] {
            let mut packed = Vec::new();
            Compressor::new(Levels::default())
                .compress(codec, &gauges(count), &mut packed)
                .unwrap();
            assert_eq!(send(codec.id() as i8, &packed), expected, "{codec:?}");
        }
        assert_eq!(send(codec.id() as i8, &[7; 40]), Err(TelemetryError::InvalidPayload));
    }
    assert_eq!(send(0, &gauges(200)), Err(TelemetryError::TooLarge));
    assert_eq!(send(9, &gauges(1)), Err(TelemetryError::UnsupportedCompression));
    for length in 1..gauges(1).len() {
        assert_eq!(send(0, &gauges(1)[..length]), Err(TelemetryError::InvalidPayload));
    }
}
