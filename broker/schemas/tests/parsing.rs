//! Parsing, formatting and limits of the three schema languages.

use schemas::SchemaType::{Avro, Json, Protobuf};

use crate::protobuf::protox_files::{descriptor, served};
use crate::{parse, proto3, quoted, record, try_parse};

#[test]
fn bad_schemas_are_rejected_with_the_reason() {
    let doubling = (0..30).map(|n| format!("'d{n}':{{'allOf':[{0},{0}]}}", reference(n + 1)));
    let doubling = doubling.collect::<Vec<_>>().join(",");
    let cases = [
        (Avro, " ".into(), "empty"),
        (Avro, "{".into(), "not valid JSON"),
        (Avro, "'integer'".into(), "integer is not defined"),
        (Avro, "['int','int']".into(), "nion"),
        (Avro, record("{'name':'a-b','type':'int'}"), "a-b"),
        (Avro, record("{'name':'a','type':'int','default':'x'}"), "invalid default"),
        (Avro, record("{'name':'a','type':'R','default':{}}"), "nesting depth"),
        (Avro, record(&format!("{{'name':'a','type':{}}}", record(""))), "defined twice"),
        (Avro, "[".repeat(100_000), "nesting depth exceeds the limit of 100"),
        (Avro, "x".repeat(1_000_001), "the limit is 1000000"),
        (Json, "3".into(), "an object or a boolean"),
        (Json, "{'type':'text'}".into(), "#/type"),
        (Json, "{'pattern':'('}".into(), "pattern"),
        (Json, "{'$ref':'#'}".into(), "circular"),
        (Json, "{'$ref':'file:///missing.json'}".into(), "nor in its references"),
        (Json, format!("{{'$ref':'#/$defs/d0','$defs':{{{doubling},'d30':{{}}}}}}"), "limit"),
        (Json, format!("{{'allOf':[{}{{}}]}}", "{},".repeat(10_000)), "number of subschemas"),
        (Protobuf, "message M {".into(), "expected"),
        (Protobuf, "AAAA".into(), "neither"),
        (Protobuf, proto3("message M { N n = 1; }"), "'N'"),
        (Protobuf, proto3("message M { int32 a = 1; int32 b = 1; }"), "'1'"),
        (Protobuf, proto3("import 'Cargo.toml';"), "not a reference"),
        (Protobuf, proto3("import 'default';"), "imports itself"),
        (Protobuf, proto3("message M { reserved 1 to 5, 3; }"), "overlap"),
        (Protobuf, "message M {".repeat(50_000), "nesting depth exceeds the limit of 32"),
        (Protobuf, "message M { option x = { > ] };".repeat(30_000), "nesting depth exceeds"),
        (Protobuf, format!("option a{} = 1;", " . a".repeat(50_000)), "length of a name"),
    ];
    for (schema_type, text, reason) in cases {
        let error = try_parse(schema_type, &text, &[]).err().map(|error| error.to_string());
        assert!(error.as_ref().is_some_and(|it| it.contains(reason)), "{text:.80}: {error:?}");
    }
}

#[test]
fn an_avro_namespace_may_contain_a_hyphen_but_a_name_may_not() {
    let text = "{'type':'record','name':'R','namespace':'my-db.pub','fields':[{'name':'a',
        'type':['null','R',{'type':'fixed','name':'my_db.pub.R','size':1}]}]}";
    assert!(parse(Avro, text).text(false).contains("my-db.pub"));
    assert!(try_parse(Avro, "{'type':'fixed','name':'my-db.a-b','size':1}", &[]).is_err());
}

fn reference(n: usize) -> String {
    format!("{{'$ref':'#/$defs/d{n}'}}")
}

#[test]
fn avro_text_has_the_key_order_of_the_java_library_and_loses_no_attribute() {
    let written = "{'fields':[{'default':null,'x':1,'type':['null','a.R',{'type':'int'},
        {'size':1,'type':'fixed','name':'F','namespace':''}],'name':'f','aliases':['z','y']}],
        'doc':'d','name':'a.R','type':'record'}";
    let expected = "{'type':'record','name':'R','namespace':'a','doc':'d','fields':[{'name':'f',\
        'type':['null','R','int',{'type':'fixed','name':'F','namespace':'','size':1}],\
        'default':null,'x':1,'aliases':['z','y']}]}";
    assert_eq!(parse(Avro, written).text(false), quoted(expected));
    assert!(parse(Avro, written).text(true).contains(r#"["y","z"]"#));
}

#[test]
fn json_keys_are_sorted_only_when_normalizing() {
    let schema = parse(Json, "{ 'type': 'number', 'title': 'a b' }");
    assert_eq!(schema.text(false), quoted("{'type':'number','title':'a b'}"));
    assert_eq!(schema.text(true), quoted("{'title':'a b','type':'number'}"));
}

const PROTO: &str = r#"syntax = "proto2";
package shop;

import "google/protobuf/descriptor.proto";

option java_package = "a\"b";

message Order {
  reserved 8 to 10;
  reserved "old";

  optional string note = 2 [default = "x\n", json_name = "n", (tag) = 7];
  map<string, Line> lines_by_id = 1;
  repeated int32 sizes = 3 [packed = true];
  optional group Extra = 4 {
    required bytes raw = 1 [default = "\001"];
  }

  oneof kind {
    State state = 5 [default = OPEN];
  }
  extensions 100 to max;

  message Line {}
}
enum State {
  option allow_alias = true;
  OPEN = 0;
  NEW = 0 [deprecated = true];
}

extend google.protobuf.FieldOptions {
  optional int32 tag = 5000;
}

service Shop {
  rpc Put (stream Order) returns (Order);
}
"#;

#[test]
fn protobuf_text_in_canonical_form_is_unchanged() {
    assert_eq!(parse(Protobuf, PROTO).text(false), PROTO);
    let normalized = parse(Protobuf, PROTO).text(true);
    assert!(
        normalized.contains("map<string, .shop.Order.Line> lines_by_id = 1;\n  optional string")
    );
    assert_eq!(parse(Protobuf, &normalized).text(true), normalized);
}

#[test]
fn a_descriptor_is_the_same_schema_as_its_text() {
    let expected = parse(Protobuf, &PROTO.replace("(tag)", "(shop.tag)"));
    assert_eq!(parse(Protobuf, &descriptor(PROTO)).identity(false), expected.identity(false));
    let order = served(&expected).messages().next().unwrap();
    assert_eq!(order.descriptor_proto().field[4].type_name(), ".shop.State");
}

#[test]
fn common_protobuf_imports_need_no_reference() {
    let google = "calendar_period color date datetime dayofweek decimal expr fraction interval \
        latlng localized_text money month phone_number postal_address quaternion timeofday";
    let google = google.split(' ').map(|name| format!("google/type/{name}"));
    let confluent = ["meta", "type/decimal", "type/variant"].map(|it| format!("confluent/{it}"));
    let imports: String =
        google.chain(confluent).map(|it| format!("import '{it}.proto';")).collect();
    let field = "google.type.Money m = 1 [(confluent.field_meta) = { tags: ['PII'] }];";
    let schema = parse(Protobuf, &proto3(&format!("{imports} message M {{ {field} }}")));
    assert!(parse(Protobuf, &schema.text(false)).text(false).contains("PII"));
}
