//! Drives and backups.

use client::RemoteStore;
use serde_json::{Value, json};

use super::rights::Operators;
use crate::node::cluster::Cluster;
use crate::node::console::Console;
use crate::node::eventually;
use crate::node::records::{create, write};

#[test]
fn backups_show_what_the_bucket_lacks_of_the_topics_that_the_user_may_describe() {
    let store = tempfile::tempdir().unwrap();
    let url = format!("millrace.remote.url=file://{}/bucket", store.path().display());
    let site = Operators::start(&[&url, "remote.log.manager.task.interval.ms=50"]);
    create(&site.node, "plain", 1, &[]);
    create(&site.node, "t", 1, &[(config::BACKUP_KEY, "3600000")]);
    let wait_for = |lacking: i64| {
        eventually("the lag of the backup", || {
            Some(site.ada.get("backups")).filter(|it| it["topics"][1]["lackingOffsets"] == lacking)
        })
    };
    // Only the first record is uploaded before the interval has passed.
    write(&site.node, "t", 0, 1, 10);
    wait_for(0);
    write(&site.node, "t", 1, 4, 10);
    let backups = wait_for(3);
    assert_eq!([&backups["topics"][0]["mode"], &backups["topics"][1]["mode"]], ["none", "backup"]);
    let node = &backups["nodes"][0];
    assert!(node["partitions"] == 1 && node["lackingOffsets"] == 3, "{node}");
    assert!(node["behind"] == false && backups["topics"][1]["behind"] == false, "{backups}");
    let kept = json!({ "keptMs": 86_400_000, "uploadsFirst": true });
    assert_eq!(site.ada.get("topics/t")["afterDeletion"], kept);
    assert_eq!(site.ada.get("topics/plain")["afterDeletion"], Value::Null);
    eventually("a restore point", || {
        RemoteStore::of(&mut site.node.client()).make_restore_point(1, true).ok()
    });
    let points = site.ada.get("backups/points")["points"].take();
    assert!(points.as_array().unwrap().iter().any(|it| it["requested"] == true), "{points}");
    assert_eq!(site.bob.send("GET /api/backups/points", "").status, 403);

    site.grant("Describe", "Cluster", "kafka-cluster");
    site.grant("DescribeConfigs", "Cluster", "kafka-cluster");
    assert_eq!(site.bob.get("backups")["topics"], json!([]));
}

#[test]
fn pages_show_the_other_nodes_while_one_is_down() {
    let mut cluster = Cluster::start_with(|_| "millrace.console.listen=127.0.0.1:0\n".to_owned());
    let console = Console::at(cluster.running[0].as_ref().unwrap().http_url("console").unwrap());
    cluster.create("t", 2);
    let column = |rows: &Value, name: &str| -> Value {
        rows.as_array().unwrap().iter().map(|row| row[name].clone()).collect()
    };
    eventually("every node has its replicas", || {
        (column(&console.get("drives")["drives"], "replicas") == json!([2, 2, 2])).then_some(())
    });
    let third = console.get("drives/3");
    assert_eq!(column(&third["replicas"], "topic"), json!(["t", "t"]));
    assert_eq!(column(&third["drives"], "state"), json!(["online"]));
    // One for each shard.
    assert_eq!(column(&third["others"], "kind"), json!(["walCopy", "walCopy"]));
    let configs = console.get("configs/3");
    let id = configs.as_array().unwrap().iter().find(|it| it["name"] == "node.id").unwrap();
    assert_eq!(id["value"], "3");
    let _open = cluster.connect(2);
    assert_eq!(console.get("clients/3:0")["clients"][0]["node"], 3);
    assert_eq!(console.get("clients/4:0")["clients"], json!([]));

    cluster.kill(2);
    for route in ["drives", "backups", "transactions", "clients", "latency"] {
        eventually(route, || {
            (column(&console.get(route)["failures"], "node") == json!([3])).then_some(())
        });
    }
    assert_eq!(column(&console.get("drives")["drives"], "node"), json!([1, 2]));
    assert_eq!(column(&console.get("configs")["nodes"], "online"), json!([true, true, false]));
    for request in ["GET /api/drives/3", "GET /api/configs/3", "PATCH /api/configs/3"] {
        let reply = console.send(request, "{}");
        assert!(reply.status == 503 && reply.json["error"] == "node 3 is down", "{request}");
    }
}
