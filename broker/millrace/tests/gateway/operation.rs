//! What operators and load balancers see of the gateway.

use std::collections::BTreeSet;

use rustix::process::Pid;
use rustix::thread::{CpuSet, sched_getaffinity};

use super::consumers::fixture::{Secured, V2, start};
use super::http::{NDJSON, gateway};
use crate::node::Node;
use crate::node::address::free_port;
use crate::node::records::create;
use crate::node::segments::metric;

#[test]
fn rejections_are_counted_and_logged_with_their_topic_and_reason() {
    let (data, metrics) = (tempfile::tempdir().unwrap(), format!("127.0.0.1:{}", free_port()));
    let listen = format!("millrace.metrics.listen={metrics}");
    let (node, log) = Node::start_listening(data.path(), 1, &[&listen]);
    create(&node, "sensors", 1, &[]);
    let http = gateway(&node, NDJSON);
    for number in 0..3 {
        assert_eq!(http.send("POST /topics/sensors/records", "{").status, 400);
        assert_eq!(http.send(&format!("POST /topics/{number}%0Aforged/records"), "{").status, 400);
    }
    assert_eq!(http.with("millrace-logs-topic", "sensors").send("POST /v1/logs", "").status, 415);
    let count = |topic: &str, reason: &str| {
        metric(
            &metrics,
            &format!(r#"gateway_rejections_total{{topic="{topic}",reason="{reason}"}}"#),
        )
    };
    let counts =
        [count("sensors", "invalid"), count("", "invalid"), count("sensors", "media_type")];
    assert_eq!(counts, [3.0, 3.0, 1.0]);
    http.call("POST /topics/sensors/records?invalid=skip", "a\n1\nb");
    assert_eq!([count("sensors", "skipped"), count("sensors", "invalid")], [2.0, 3.0]);
    log.wait_for("media_type");
    let log = log.so_far();
    assert!(log.lines().any(|it| it.contains("sensors") && it.contains("line 1: EOF")), "{log}");
    assert!(log.contains("forged") && !log.contains("\nforged"), "{log}");
}

#[test]
fn a_load_balancer_needs_no_login_to_ask_whether_the_gateway_is_ready() {
    let secured = Secured::start();
    let probe = gateway(&secured.node, NDJSON);
    assert_eq!(
        ["GET /ready", "HEAD /ready", "GET /"].map(|it| probe.send(it, "").status),
        [200, 200, 401]
    );
}

#[test]
fn the_base_uri_is_that_of_the_proxy_unless_the_node_has_a_url_of_its_own() {
    let base_uri = |settings: &[&str]| {
        let (_data, node) = start(settings);
        let http = gateway(&node, V2).with("X-Forwarded-Proto", "https");
        let created =
            http.with("X-Forwarded-Host", "lb").call("POST /consumers/g", r#"{"name":"c"}"#);
        created["base_uri"].clone()
    };
    assert_eq!(base_uri(&[]), "https://lb/consumers/g/instances/c");
    let own = base_uri(&["millrace.gateway.advertised.url=https://lb/one/"]);
    assert_eq!(own, "https://lb/one/consumers/g/instances/c");
    let data = tempfile::tempdir().unwrap();
    let error = Node::startup_error(data.path(), 1, &["millrace.gateway.advertised.url=lb:80"]);
    assert!(error.contains("is not a URL"), "{error}");
}

#[test]
fn side_threads_and_helpers_keep_off_the_cpu_of_a_polling_shard() {
    if sched_getaffinity(None).unwrap().count() < 2 {
        return testkit::skip("it needs two CPUs");
    }
    let data = tempfile::tempdir().unwrap();
    let node =
        Node::start(data.path(), 1, &["millrace.shards.pin=true", "millrace.shards.spin.us=50"]);
    gateway(&node, NDJSON).call("POST /topics/t/records", "1");
    let cpus_of = |prefix: &str| -> Vec<BTreeSet<usize>> {
        let ids = node.thread_status(prefix, "Pid:");
        ids.iter()
            .filter_map(|id| sched_getaffinity(Pid::from_raw(id.parse().unwrap())).ok())
            .map(|set| (0..CpuSet::MAX_CPU).filter(|cpu| set.is_set(*cpu)).collect())
            .collect()
    };
    // glommio's blocking pool inherits its shard's name, and is younger.
    let mut named = cpus_of("shard-");
    let shard = named.remove(0);
    assert!(shard.len() == 1 && named.iter().all(|it| it.is_disjoint(&shard)), "{shard:?}");
    for name in ["http", "log", "millrace", "commit", "helper"] {
        let cpus = BTreeSet::from_iter(cpus_of(name).into_iter().flatten());
        assert!(!cpus.is_empty() && cpus.is_disjoint(&shard), "{shard:?}, {name} on {cpus:?}");
    }
}
