//! Options in a schema's identity and in its descriptor.

use prost_reflect::DynamicMessage;
use schemas::SchemaType::Protobuf;

use super::protox_files::{compile, descriptor, served};
use crate::{parse, proto3, quoted, try_parse};

fn with_field_options(options: &str) -> String {
    proto3(&format!(
        "package p; import 'confluent/meta.proto'; import 'google/protobuf/descriptor.proto';
        extend google.protobuf.FieldOptions {{ repeated double d = 5000; uint32 u = 5001; }}
        message M {{ string a = 1 [{options}]; }}"
    ))
}

fn options_of(file: &prost_reflect::FileDescriptor) -> DynamicMessage {
    file.messages().next().unwrap().get_field(1).unwrap().options()
}

#[test]
fn an_option_counts_by_its_value() {
    let meta = |body: &str| format!("(confluent.field_meta) = {{ {body} }}");
    let cases = [
        (meta("doc: 'x' tags: 'A'"), meta("doc: 'x', tags: 'A'"), true),
        (meta("doc: 'x'; tags: 'A'"), meta("tags: ['A'], doc: 'x'"), true),
        (meta("tags: 'A' tags: 'B'"), meta("tags: ['A', 'B']"), true),
        (meta("tags: ['A', 'B']"), meta("tags: ['B', 'A']"), false),
        (meta("tags: 'A'"), "(confluent.field_meta).tags = 'A'".into(), true),
        (meta("doc: 'caf\\303\\251'"), meta("doc: 'cafÃ©'"), true),
        (meta("params <key: 'k' value: 'v'>"), meta("params: [{value: 'v', key: 'k'}]"), true),
        ("(d) = 1e3, deprecated = true".into(), "deprecated = true, (.p.d) = 1000".into(), true),
        ("(d) = 1, (.p.d) = 2".into(), "(p.d) = 1, (p.d) = 2".into(), true),
        ("(d) = 1, (.p.d) = 2".into(), "(p.d) = 2, (p.d) = 1".into(), false),
        ("(u) = 0xffffffff".into(), "(u) = -1".into(), true),
        ("(x) = { a: 1 b: 2 }, (y) = 1".into(), "(y) = 1, (x) = { b: 2, a: 1 }".into(), true),
        ("(x) = { a: 1 }".into(), "(x) = { a: 2 }".into(), false),
    ];
    for (one, other, is_same) in cases {
        let identity = |options| parse(Protobuf, &with_field_options(options)).identity(false);
        assert_eq!(identity(&one) == identity(&other), is_same, "{one} and {other}");
    }
}

#[test]
fn options_survive_every_format() {
    let text = with_field_options(
        "(confluent.field_meta) = { tags: ['PII', 'é'] params { key: 'k' value: 'v' } },
        (d) = -0.5, (d) = 2, (u) = 7, deprecated = true",
    );
    let expected = options_of(&compile(&quoted(&text))).to_string();
    assert!(expected.contains("PII"), "{expected}");
    for submitted in [text.clone(), descriptor(&text)] {
        for normalize in [false, true] {
            let stored = parse(Protobuf, &submitted).text(normalize);
            assert_eq!(options_of(&compile(&stored)).to_string(), expected);
            assert_eq!(options_of(&served(&parse(Protobuf, &stored))).to_string(), expected);
        }
    }
}

#[test]
fn an_unknown_key_does_not_hide_the_tags_next_to_it() {
    let text = with_field_options("(confluent.field_meta) = { later: 1, tags: 'PII' }");
    let schema = parse(Protobuf, &text);
    let reread = parse(Protobuf, &schema.serialized().unwrap());
    assert_eq!(reread.identity(false), schema.identity(false));
    assert!(reread.text(false).contains(&quoted("{ tags : [ 'PII' ] }")), "{}", reread.text(false));
}

#[test]
fn a_descriptor_with_an_option_that_nothing_defines_is_rejected() {
    let defined = "import 'google/protobuf/descriptor.proto';
        extend google.protobuf.FileOptions { optional int32 o = 5000; }";
    let using = try_parse(Protobuf, "import 'o'; option (o) = 1;", &[("o", defined)]).unwrap();
    let error = try_parse(Protobuf, &using.serialized().unwrap(), &[("o", "message M {}")]).err();
    assert!(error.unwrap().to_string().contains("option number 5000"));
}
