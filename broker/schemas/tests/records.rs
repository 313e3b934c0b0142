//! Records in Confluent's wire format, to and from JSON.

use schemas::RecordError;
use schemas::SchemaType::{Avro, Json, Protobuf};

use crate::{parse, proto3, quoted, record};

fn framed(payload: &[u8]) -> Vec<u8> {
    [&[0, 0, 0, 1, 2], payload].concat()
}

#[test]
fn records_have_the_bytes_of_confluents_serializers() {
    let money = "{'type':'bytes','logicalType':'decimal','precision':6,'scale':2}";
    let fields = record("{'name':'z','type':'long'},{'name':'a','type':['null','string']}");
    let messages = proto3("message A { int32 n = 1; } message B { message C { string s = 1; } }");
    let cases: [(_, &str, _, &str, &[u8]); 10] = [
        (Avro, &fields, None, "{'z':-65,'a':'hi'}", b"\x81\x01\x02\x04hi"),
        (Avro, "{'type':'map','values':'boolean'}", None, "{'k':true}", b"\x02\x02k\x01\0"),
        (Avro, "{'type':'array','items':'float'}", None, "[1.5]", b"\x02\0\0\xc0\x3f\0"),
        (Avro, "{'type':'enum','name':'E','symbols':['A','B']}", None, "'B'", b"\x02"),
        (Avro, "'bytes'", None, "'aÿ'", b"a\xff"),
        (Avro, money, None, "'-0.05'", b"\xfb"),
        (Avro, money, None, "'1.28'", b"\0\x80"),
        (Protobuf, &messages, None, "{'n':3}", b"\0\x08\x03"),
        (Protobuf, &messages, Some("B.C"), "{'s':'x'}", b"\x04\x02\0\x0a\x01x"),
        (Json, "{'required':['a']}", None, "{'b':1,'a':2}", br#"{"b":1,"a":2}"#),
    ];
    for (schema_type, text, message, json, payload) in cases {
        let (schema, json) = (parse(schema_type, text), quoted(json));
        assert_eq!(schema.encode(258, message, &json), Ok(framed(payload)), "{json}");
        assert_eq!(schema.decode(&framed(payload)), Ok(json));
    }
    let without_path = parse(Protobuf, &messages).decode(&framed(b"\x08\x03"));
    assert_eq!(without_path, Ok(quoted("{'n':3}")));
}

#[test]
fn in_avros_json_encoding_a_string_has_the_bytes_of_a_decimal() {
    let money = "{'type':'bytes','logicalType':'decimal','precision':6,'scale':2}";
    let schema = parse(Avro, &format!("['null',{money}]"));
    let encode = |json| schema.encode_standard(258, &quoted(json));
    for json in [r"{'bytes':'\u0007Ï'}", "{'bytes':19.99}", "19.99"] {
        assert_eq!(encode(json), Ok(framed(b"\x02\x04\x07\xcf")), "{json}");
    }
    assert_eq!(encode("{'bytes':'12'}"), Ok(framed(b"\x02\x0412")));
    for json in ["'19.99'", "''", "'€'"] {
        assert!(encode(json).unwrap_err().to_string().contains("without quotes"), "{json}");
    }
}

#[test]
fn a_fraction_in_quotes_is_never_taken_for_the_bytes_of_a_decimal() {
    for (scale, json) in [(2, "'12.50'"), (0, "'-1.5'")] {
        let text =
            format!("{{'type':'bytes','logicalType':'decimal','precision':18,'scale':{scale}}}");
        let error = parse(Avro, &text).encode_standard(258, &quoted(json)).unwrap_err();
        assert!(error.to_string().contains("without quotes"), "{json}: {error}");
    }
}

#[test]
fn record_names_are_those_of_confluents_subject_strategy() {
    let cases = [
        (Avro, "{'type':'record','name':'R','namespace':'a.b','fields':[]}", Some("a.b.R")),
        (Avro, "{'type':'enum','name':'E','symbols':['A']}", None),
        (Protobuf, &proto3("package p; message B {} message A {}"), Some("p.B")),
        (Json, "{'title':'Quote'}", Some("Quote")),
        (Json, "true", None),
    ];
    for (schema_type, text, name) in cases {
        assert_eq!(parse(schema_type, text).record_name().as_deref(), name, "{text}");
    }
}

#[test]
fn a_header_has_the_indexes_of_the_message() {
    let text = proto3("message A { int32 a = 1; } message B { message C { int32 c = 1; } }");
    let decode = |indexes: &[u8]| parse(Protobuf, &text).decode_payload(Some(indexes), b"\x08\x03");
    let (first, nested) = (Some(quoted("{'a':3}")), Some(quoted("{'c':3}")));
    let decoded = [&[][..], &[0], &[4, 2, 0], &[2, 8], &[4, 2]].map(|it| decode(it).ok());
    assert_eq!(decoded, [first.clone(), first, nested, None, None]);
}

#[test]
fn avro_input_may_wrap_unions_and_omit_defaults() {
    let fields = "{'name':'a','type':['int','long']},{'name':'b','type':'int','default':1}";
    let encoded = parse(Avro, &record(fields)).encode(258, None, r#"{"a":{"long":2}}"#);
    assert_eq!(encoded, Ok(framed(&[2, 4, 2])));
}

#[test]
fn json_that_does_not_match_is_rejected() {
    let avro = record("{'name':'a','type':'int'}");
    let money = "{'type':'bytes','logicalType':'decimal','precision':5,'scale':2}";
    assert!(parse(Avro, money).encode(1, None, "\"-999.99\"").is_ok());
    let cases = [
        (Avro, &avro[..], "{}", "field a is missing"),
        (Avro, &avro, "{'a':4294967296}", "field a needs a value of type int"),
        (Avro, &avro, "{'a':1,'b':1}", "no field b"),
        (Avro, &avro, "{", "not valid JSON"),
        (Avro, money, "'1000.00'", "a decimal with precision 5 and scale 2"),
        (Avro, money, "'1.234'", "a decimal with precision 5 and scale 2"),
        (Avro, "'float'", "1e300", "a number within the range of type float"),
        (Protobuf, "message M {}", "{'a':1}", "'a'"),
        (Json, "{'properties':{'a':{'pattern':'^x'}}}", "{'a':'y'}", "#/a"),
    ];
    for (schema_type, text, json, reason) in cases {
        let error = parse(schema_type, text).encode(1, None, &quoted(json)).unwrap_err();
        assert!(error.to_string().contains(reason), "{json}: {error}");
    }
}

#[test]
fn corrupt_avro_records_are_errors() {
    let decode = |text: &str, payload: &[u8]| parse(Avro, text).decode(&framed(payload));
    assert_eq!(decode("'string'", b"\xfe\xff\xff\x7f"), Err(RecordError::Truncated));
    let endless = decode(&record("{'name':'r','type':'R'}"), b"");
    assert!(matches!(endless, Err(RecordError::Limit { .. })), "{endless:?}");
    let field = format!("{{'name':'{}','type':'null'}}", "n".repeat(1000));
    let empty_items = format!("{{'type':'array','items':{}}}", record(&field));
    let huge = decode(&empty_items, b"\xfe\xff\xff\xff\xff\x7f");
    assert!(matches!(huge, Err(RecordError::Limit { .. })));
}

#[test]
fn a_record_whose_validation_doubles_with_each_level_is_rejected() {
    let (items, member) = ("{'items':{'$ref':'#'}}", "{'properties':{'a':{'$ref':'#'}}}");
    for keyword in ["anyOf", "allOf", "oneOf"] {
        for (branch, open, close) in [(items, "[", "]"), (member, "{\"a\":", "}")] {
            let schema = parse(Json, &format!("{{'{keyword}':[{branch},{branch}]}}"));
            let record = open.repeat(40) + "0" + &close.repeat(40);
            let error = schema.encode(1, None, &record).unwrap_err();
            assert!(error.to_string().contains("validation steps"), "{keyword} {branch}: {error}");
        }
    }
    let tree = parse(Json, "{'anyOf':[{'type':'integer'},{'type':'array','items':{'$ref':'#'}}]}");
    assert!(tree.encode(1, None, &("[".repeat(10) + "0" + &"]".repeat(10))).is_ok());
}
