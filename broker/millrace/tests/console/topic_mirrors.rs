//! Links and their mirror topics.

use serde_json::{Value, json};

use super::rights::Operators;
use crate::node::records::{create, write};
use crate::node::{Node, eventually};

#[test]
fn a_link_shows_its_progress_and_no_lag_while_its_source_is_down() {
    let data = tempfile::tempdir().unwrap();
    let source = Node::start(data.path(), 1, &[]);
    create(&source, "t", 1, &[]);
    write(&source, "t", 0, 3, 10);
    let site = Operators::start(&[]);
    let settings = [("bootstrap.servers", source.address.as_str()), ("topics", "t")];
    let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned()));
    client::Links::of(&mut site.node.client()).create("dc1", &settings.into()).unwrap();

    site.grant("DescribeConfigs", "Cluster", "kafka-cluster");
    let copied =
        json!([{ "partition": 0, "endOffset": 3, "sourceEndOffset": 3, "lag": 0, "error": null }]);
    eventually("the records are copied", || {
        (site.bob.get("links/dc1")["topics"][0]["partitions"] == copied).then_some(())
    });
    let link = site.bob.get("links")[0].take();
    assert!(link["state"] == "active" && link["lag"] == 0 && link["topics"] == 1, "{link}");
    assert_eq!(site.ada.get("topics/t")["topic"]["readOnly"], true);
    assert_eq!(link["source"], source.address.as_str());
    assert_eq!(site.bob.send("POST /api/links/dc1/retry", "").status, 403);
    site.ada.call("POST /api/links/dc1/retry", "");
    assert_eq!(site.ada.get("links/dc1")["settings"]["topics"], "t");

    source.kill();
    let link = eventually("the mirror is interrupted", || {
        Some(site.bob.get("links")[0].take()).filter(|link| link["interrupted"] == 1)
    });
    assert!(link["lag"] == Value::Null && link["error"].is_string(), "{link}");
}
