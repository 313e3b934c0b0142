//! Protobuf records as JSON: exact numbers, and the encodings of editions.

use schemas::SchemaType::Protobuf;

use crate::{parse, proto3, quoted};

fn with_field(kind: &str) -> String {
    let imports = ["duration", "struct", "timestamp", "wrappers"];
    let imports = imports.map(|it| format!("import 'google/protobuf/{it}.proto';")).concat();
    proto3(&format!("package google.protobuf.x; {imports} message M {{ {kind} a = 1; }}"))
}

#[test]
fn a_number_keeps_every_digit_or_the_record_is_rejected() {
    let cases = [
        ("int64", "9007199254740993", Some("'9007199254740993'")),
        ("int64", "'-9223372036854775808'", Some("'-9223372036854775808'")),
        ("uint64", "1.8446744073709551615e19", Some("'18446744073709551615'")),
        ("uint64", "18446744073709551616", None),
        ("int32", "1e3", Some("1000")),
        ("int32", "1.0000000000000000001", None),
        ("double", "0.9999999999999999", Some("0.9999999999999999")),
        ("double", "-0.0", Some("-0.0")),
        ("double", "9007199254740993", Some("9007199254740992.0")),
        ("double", "1e400", None),
        ("double", "'-Infinity'", Some("'-Infinity'")),
        ("float", "0.1", Some("0.1")),
        ("float", "16777217", Some("16777216.0")),
        ("float", "1e39", None),
        ("FloatValue", "-122.419416", Some("-122.41942")),
        ("Int64Value", "9007199254740993", Some("'9007199254740993'")),
        ("Value", "[0.1,{'k':null}]", Some("[0.1,{'k':null}]")),
        ("Value", "9007199254740993", Some("9007199254740992.0")),
        ("Duration", "'1.000000001s'", Some("'1.000000001s'")),
        ("Timestamp", "'2020-01-01T00:00:00.0000000001Z'", None),
        ("map<int64, bool>", "{'9007199254740993':true}", Some("{'9007199254740993':true}")),
    ];
    for (kind, value, expected) in cases {
        let (schema, record) = (parse(Protobuf, &with_field(kind)), |it| format!("{{'a':{it}}}"));
        let encoded = schema.encode(1, None, &quoted(&record(value)));
        let decoded = encoded.ok().map(|it| schema.decode(&it).unwrap());
        assert_eq!(decoded, expected.map(|it| quoted(&record(it))), "{value} as {kind}");
    }
}

#[test]
fn features_decide_the_encoding() {
    let cases: [(_, _, _, &[u8]); 6] = [
        ("int32", "field_presence = EXPLICIT", "0", b"\x08\0"),
        ("int32", "field_presence = IMPLICIT", "0", b""),
        ("repeated int32", "repeated_field_encoding = PACKED", "[1,2]", b"\x0a\x02\x01\x02"),
        ("repeated int32", "repeated_field_encoding = EXPANDED", "[1,2]", b"\x08\x01\x08\x02"),
        ("M", "message_encoding = LENGTH_PREFIXED", "{}", b"\x0a\0"),
        ("M", "message_encoding = DELIMITED", "{}", b"\x0b\x0c"),
    ];
    for (kind, feature, value, fields) in cases {
        let on_field = format!("message M {{ {kind} a = 1 [features.{feature}]; }}");
        let on_file = format!("option features.{feature}; message M {{ {kind} a = 1; }}");
        for text in [on_field, on_file] {
            let schema = parse(Protobuf, &format!("edition = '2023'; {text}"));
            let json = quoted(&format!("{{'a':{value}}}"));
            let encoded = schema.encode(1, None, &json).unwrap();
            assert_eq!((&encoded[6..], schema.decode(&encoded)), (fields, Ok(json)), "{text}");
        }
    }
}
