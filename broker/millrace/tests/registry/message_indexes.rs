//! Protobuf schemas that differ only in the indexes of their nested messages.

use serde_json::{Value, json};

use super::rest::{Rest, store_records};
use crate::node::Node;

const MAP: &str = "map<string, string> labels = 1;";
/// The map as Java prints it for a generated class.
const SPELLED: &str = "repeated .Cart.LabelsEntry labels = 1;
    message LabelsEntry { option map_entry = true; string key = 1; string value = 2; }";
const EVENTS: &str = "message Added {} message Removed {}";

fn cart(first: &str, second: &str) -> Value {
    let schema = format!("syntax = 'proto3'; message Cart {{ {first} {second} }}");
    json!({"schemaType": "PROTOBUF", "schema": schema})
}

fn look_up(rest: &Rest, subject: &str, body: &Value) -> Result<Value, i64> {
    rest.call(&format!("POST /subjects/{subject}"), body).map(|it| it["id"].clone())
}

#[test]
fn an_id_is_shared_only_by_schemas_whose_records_name_the_same_types() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    let (file, class) = (cart(MAP, EVENTS), cart(SPELLED, EVENTS));
    // Release 0.2 stored this text for every order of the declarations.
    let key = json!({"keytype": "SCHEMA", "subject": "old", "version": 1, "magic": 1});
    let value = json!({"subject": "old", "version": 1, "id": 1, "schemaType": "PROTOBUF",
        "schema": file["schema"]});
    store_records(&node, [(key.to_string().into(), Some(value.to_string().into()))]);
    let rest = Rest::of(&node);

    assert_eq!(look_up(&rest, "old", &class), Ok(json!(1)));
    assert_eq!(rest.register("old", &cart(EVENTS, MAP)), Ok(1));
    assert_eq!(rest.register("old", &class), Ok(2));
    assert_eq!(look_up(&rest, "old", &class), Ok(json!(2)));
    assert_eq!(rest.get("/schemas/ids/1").unwrap()["schema"], file["schema"]);
    let served = rest.get("/schemas/ids/2").unwrap()["schema"].to_string();
    assert!(served.find("message LabelsEntry").unwrap() < served.find("message Added").unwrap());

    // The same text has the same id, but in this subject its order is known.
    assert_eq!(rest.register("new", &file), Ok(1));
    node.kill();
    let node = Node::start(data.path(), 1, &[]);
    let rest = Rest::of(&node);
    assert_eq!(look_up(&rest, "new", &class), Err(40403));
    assert_eq!(look_up(&rest, "new?normalize=true", &class), Ok(json!(1)));
    assert_eq!(rest.register("new", &cart(EVENTS, MAP)), Ok(3));
    let normalized = rest.call("POST /subjects/new/versions?normalize=true", &class);
    assert_eq!(normalized.unwrap()["id"], 3);
    assert_eq!(rest.register("new", &class), Ok(2));
    assert_eq!(rest.register("new", &file), Ok(1));
}
