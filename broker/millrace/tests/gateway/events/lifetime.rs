//! What a stream holds, and what ends it.

use security::{QuotaEntity, Resource};

use super::source::Source;
use crate::gateway::consumers::fixture::*;
use crate::gateway::http::{NDJSON, gateway};
use crate::node::address::free_port;
use crate::node::eventually;
use crate::node::records::{self, create};
use crate::node::segments::metric;

#[test]
fn a_stream_ends_with_its_acl_and_with_its_login() {
    let secured = Secured::start();
    let denied = secured.as_user(BOB).send("GET /topics/secret/events", "");
    assert_eq!(denied.json["error_code"], 40301);
    let url = secured.node.http_url("gateway");
    let open = || Source::connect(&url, "", &[("Authorization", &basic(BOB))]).started();
    let (mut source, acl) = (open(), [bob_reads(Resource::topic("t"))]);
    secured.admin().access().delete_acls(&acl).unwrap();
    write(secured.admin(), "t", 0, &["unseen"]);
    assert_eq!(source.expect("failure")["error_code"], 40301);
    assert_eq!(source.line(), None);

    secured.admin().access().create_acls(&acl).unwrap();
    let mut source = open();
    secured.set_password("second");
    write(secured.admin(), "t", 0, &["unseen"]);
    assert_eq!(source.expect("failure")["error_code"], 40101);
    assert_eq!(source.line(), None);
}

#[test]
fn idle_streams_get_comments_take_little_memory_and_leave_room_for_producers() {
    let metrics = format!("127.0.0.1:{}", free_port());
    let (_data, node) =
        start(&[&format!("millrace.metrics.listen={metrics}"), "millrace.memory.bytes=268435456"]);
    create(&node, "t", 1, &[]);
    let (url, mut sources) = (node.http_url("gateway"), Vec::new());
    let rejected = loop {
        let source = Source::connect(&url, "", &[]);
        if !source.head.contains("text/event-stream") {
            break source.head;
        }
        sources.push(source.started());
        assert!(sources.len() <= 512, "there is a limit");
    };
    assert!(sources.len() >= 80, "{}", sources.len());
    assert!(rejected.contains(" 429 ") && rejected.contains("retry-after"), "{rejected}");
    assert_eq!(sources[0].line().unwrap(), ": keep-alive");
    gateway(&node, NDJSON).call("POST /topics/t/records", "7");
    sources.iter_mut().for_each(|source| assert_eq!(source.texts(1), ["7"]));
    drop(sources);
    eventually("the end of the streams", || {
        (metric(&metrics, "gateway_streams") == 0.0).then_some(())
    });
}

#[test]
fn a_client_that_stops_reading_holds_little_memory_and_misses_nothing() {
    let (_data, node, metrics) = start_with_metrics();
    create(&node, "t", 1, &[]);
    let mut source = Source::open(&node, "");
    records::write(&node, "t", 0, 300, 100_000);
    assert!(metric(&metrics, "gateway_memory_bytes") < 3e6);
    let offsets: Vec<_> = source.records(300).iter().map(|it| it["offset"].clone()).collect();
    assert_eq!(offsets, (0..300).collect::<Vec<_>>());
}

#[test]
fn clients_that_stop_reading_do_not_keep_the_memory_that_another_needs() {
    let (_data, node) = start(&["millrace.memory.bytes=268435456"]);
    create(&node, "t", 1, &[]);
    let _stalled: Vec<_> = (0..5).map(|_| Source::open(&node, "")).collect();
    records::write(&node, "t", 0, 20, 900_000);
    assert_eq!(Source::open(&node, "from=beginning").records(20).len(), 20);
}

#[test]
fn a_stream_is_charged_to_the_fetch_quota() {
    let (_data, node) = start(&["quota.window.num=101"]);
    create(&node, "t", 1, &[]);
    let entity = QuotaEntity::from_components([("user", None)]).unwrap();
    node.client().access().alter_quotas(&entity, &[("consumer_byte_rate", Some(100.0))]).unwrap();
    let mut source = Source::open(&node, "");
    records::write(&node, "t", 0, 1, 100_000);
    assert_eq!(source.records(1).len(), 1);
    write(node.client(), "t", 0, &["throttled"]);
    for _ in 0..2 {
        assert_eq!(source.line().unwrap(), ": keep-alive");
    }
    node.client().access().alter_quotas(&entity, &[("consumer_byte_rate", None)]).unwrap();
    assert_eq!(source.texts(1), ["throttled"]);
}
