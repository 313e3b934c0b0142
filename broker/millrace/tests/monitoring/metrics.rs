//! The labelled metrics of a single node.

use protocol::ErrorCode;
use protocol::messages::{DeleteGroupsRequest, GroupId};

use super::observed::{KEEP_FOR_EVER, Observed, Page, append, commit};
use crate::node::eventually;
use crate::node::records::{create, read_all, write};
use crate::node::requests::{alter_broker, batch, delete_records, produce, text};

#[test]
fn topics_apis_and_shards_count_what_was_served_and_a_deleted_topic_disappears() {
    let it = Observed::start(&[]);
    create(&it.node, "t", 4, &[]);
    write(&it.node, "t", 0, 100, 100);
    read_all(&it.node, "t");
    produce(&mut it.node.connect(), "t", [7, 8], &batch(1, None));
    let page = it.metrics();
    let topic = |name| page.get(&format!("topic_{name}{{topic=\"t\"}}")).unwrap();
    let counts = ["records_in_total", "records_out_total", "end_offset", "partitions_led"];
    assert_eq!(counts.map(topic), [100.0, 100.0, 100.0, 4.0]);
    let bytes = page.get("produce_bytes_total").unwrap();
    assert_eq!(["bytes_in_total", "bytes_out_total"].map(topic), [bytes; 2]);
    assert!(bytes > 10_000.0 && topic("size_bytes") >= bytes);

    let error = "api_errors_total{api=\"Produce\",error=\"UNKNOWN_TOPIC_OR_PARTITION\"}";
    assert_eq!(page.get(error), Some(1.0));
    let requests = page.get("produce_requests_total");
    assert_eq!(page.get("api_latency_seconds_bucket{api=\"Produce\",le=\"+Inf\"}"), requests);
    assert_eq!(page.sum("shard_partitions{"), 4.0);
    for name in
        ["shard_busy_seconds_total{shard=\"1\"}", "shard_wal_sync_seconds_count{", "build_info{"]
    {
        assert!(page.sum(name) > 0.0, "{name}");
    }
    assert!(page.sum("process_cpu_seconds_total") > 0.0 && !page.mentions("partition=\""));

    it.node.client().delete_topic("t").unwrap();
    assert!(!it.metrics().mentions("topic=\"t\""));
    create(&it.node, "t", 1, &[]);
    assert_eq!(it.metrics().get("topic_records_in_total{topic=\"t\"}"), Some(0.0));
}

#[test]
fn lag_is_the_same_from_segments_after_a_restart_and_ends_with_its_group() {
    let it = Observed::start(&[]);
    create(&it.node, "t", 2, &[KEEP_FOR_EVER]);
    let nodes = &mut [it.node.connect()];
    for (partition, offset) in [(0, 7), (1, 4)] {
        append(nodes, "t", partition, 10);
        commit(nodes, "g", ("t", partition), offset);
        commit(nodes, "done", ("t", partition), 10);
    }
    let page = it.metrics();
    assert_eq!(page.lag("g"), Some((9.0, 4)));
    assert_eq!(page.get("group_topic_lag_records{group=\"g\",topic=\"t\"}"), Some(9.0));
    assert_eq!(page.get("group_lag_seconds{group=\"done\"}"), Some(0.0));
    assert_eq!(page.get("group_state{group=\"g\",type=\"classic\",state=\"Empty\"}"), Some(1.0));

    assert!(it.node.stop().success());
    let it = Observed::start_on(it.data, &[]);
    assert_eq!(eventually("the lag", || it.metrics().lag("g").filter(|lag| lag.1 == 4)).0, 9.0);
    let mut connection = it.node.connect();
    delete_records(&mut connection, "t", [1], 6, 30_000);
    eventually("the first remaining record", || it.metrics().lag("g").filter(|it| *it == (7.0, 6)));
    let mut client = it.node.client();
    let mut admin = client::GroupAdmin::of(&mut client);
    let group = admin.describe("g").unwrap();
    assert_eq!(Vec::from_iter(admin.lags(&group).unwrap().into_values()), [3, 4]);

    let delete = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text("g"))]);
    assert_eq!(connection.call(&delete).unwrap().results[0].error_code, 0);
    assert!(!it.metrics().mentions("group=\"g\""));
}

#[test]
fn limits_keep_the_largest_and_partitions_are_opt_in() {
    let it = Observed::start(&["millrace.metrics.topics.max=1", "millrace.metrics.groups.max=1"]);
    let nodes = &mut [it.node.connect()];
    for (name, records) in [("a", 2), ("b", 9), ("c", 3)] {
        create(&it.node, name, 1, &[KEEP_FOR_EVER]);
        append(nodes, name, 0, records);
        commit(nodes, name, (name, 0), 1);
    }
    let enabled = alter_broker(&it.node, "", "millrace.metrics.partitions.enable", "true");
    assert_eq!(enabled, ErrorCode::None);
    let page = it.metrics();
    assert!(!page.mentions("\"a\"") && !page.mentions("\"c\""));
    assert_eq!(page.get("series_omitted{kind=\"topic\"}"), Some(2.0));
    assert_eq!(page.get("series_omitted{kind=\"group\"}"), Some(2.0));
    assert_eq!(page.get("partition_end_offset{topic=\"b\",partition=\"0\"}"), Some(9.0));
    let lag = "group_partition_lag_records{group=\"b\",topic=\"b\",partition=\"0\"}";
    assert_eq!(page.get(lag), Some(8.0));
}

#[test]
fn the_kafka_route_has_the_names_of_both_exporters() {
    let it = Observed::start(&[]);
    create(&it.node, "t", 1, &[KEEP_FOR_EVER]);
    let nodes = &mut [it.node.connect()];
    append(nodes, "t", 0, 10);
    commit(nodes, "g\"\n", ("t", 0), 4);
    let page = Page::parse(&it.text("/metrics/kafka"));
    for (series, value) in [
        ("kafka_server_brokertopicmetrics_messagesin_total{topic=\"t\"}", 10.0),
        ("kafka_server_replicamanager_underreplicatedpartitions", 0.0),
        ("kafka_controller_kafkacontroller_activecontrollercount", 1.0),
        ("kafka_controller_kafkacontroller_globalpartitioncount", 3.0),
        ("kafka_brokers", 1.0),
        ("kafka_topic_partition_current_offset{topic=\"t\",partition=\"0\"}", 10.0),
        ("kafka_topic_partition_leader{topic=\"t\",partition=\"0\"}", 1.0),
        (r#"kafka_consumergroup_lag{consumergroup="g\"\n",topic="t",partition="0"}"#, 6.0),
    ] {
        assert_eq!(page.get(series), Some(value), "{series}");
    }
    let p99 = "kafka_network_requestmetrics_totaltimems{request=\"Produce\",quantile=\"0.99\"}";
    assert!(page.get(p99).unwrap() > 0.0);
}
