//! One node's console serves the whole cluster.

use serde_json::{Value, json};

use crate::node::cluster::Cluster;
use crate::node::console::Console;
use crate::node::eventually;

#[test]
fn a_console_reads_from_other_nodes_drains_one_and_reports_its_loss() {
    let mut cluster = Cluster::start_with(|index| {
        if index == 0 { "millrace.console.listen=127.0.0.1:0\n".to_owned() } else { String::new() }
    });
    let console = Console::at(cluster.running[0].as_ref().unwrap().http_url("console").unwrap());
    let shards =
        |node: usize| console.get("overview")["nodes"][node]["shards"].as_array().map(Vec::len);
    eventually("the other nodes report", || {
        (shards(1) == Some(2) && shards(2) == Some(2)).then_some(())
    });
    console.call("POST /api/topics", json!({ "name": "t", "partitions": 6, "replication": 1 }));
    for partition in 0..6 {
        console.call(
            "POST /api/topics/t/records",
            json!({ "partition": partition, "value": { "text": "v" } }),
        );
    }
    let found = || console.search_all("t", json!({ "filter": { "text": "v" } })).len();
    assert_eq!(found(), 6);
    assert_eq!(console.get("topics/t")["topic"]["records"], 6);

    let plan = console.call("POST /api/reassignments/plan", json!({ "goal": { "drain": 3 } }));
    assert!(!plan.as_array().unwrap().is_empty());
    console.call("POST /api/reassignments", plan);
    eventually("node 3 is drained", || {
        let state = console.get("reassignments");
        (state["nodes"][2]["replicas"] == 0 && state["partitions"] == json!([])).then_some(())
    });
    cluster.kill(2);
    eventually("node 3 is down", || {
        (console.get("overview")["nodes"][2]["online"] == false).then_some(())
    });
    assert_eq!(found(), 6);
}

#[test]
fn a_search_retries_partitions_that_were_unavailable() {
    let mut cluster = Cluster::start_with(|index| {
        if index == 0 { "millrace.console.listen=127.0.0.1:0\n".to_owned() } else { String::new() }
    });
    let console = Console::at(cluster.running[0].as_ref().unwrap().http_url("console").unwrap());
    cluster.create_with("t", 6, 1);
    for partition in 0..6 {
        console.call(
            "POST /api/topics/t/records",
            json!({ "partition": partition, "value": { "text": "v" } }),
        );
    }
    let search = |query: Value, is_degraded: bool| {
        eventually("the search sees the state of node 3", || {
            let reply = console.send("POST /api/topics/t/search", &query);
            let has_unavailable = !reply.json["unavailable"].as_array()?.is_empty();
            (has_unavailable == is_degraded).then_some(reply.json)
        })
    };
    let count = |page: &Value| page["records"].as_array().unwrap().len();
    let after = |page: &Value| json!({ "filter": { "text": "v" }, "cursor": page["cursor"] });
    let first = search(json!({ "filter": { "text": "v" }, "limit": 1 }), false);

    cluster.kill(2);
    let second = search(after(&first), true);
    assert!(second["cursor"].is_array() && second["remaining"] != 0, "{second}");
    let begun_degraded = search(json!({ "filter": { "text": "v" } }), true);

    cluster.restart(2);
    search(json!({}), false);
    let rest = |page: &Value| console.search_all("t", after(page)).len();
    assert_eq!(count(&first) + count(&second) + rest(&second), 6);
    assert_eq!(count(&begun_degraded) + rest(&begun_degraded), 6);
}
