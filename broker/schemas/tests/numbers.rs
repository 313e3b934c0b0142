//! Numbers are exact from text to bytes and back, or the record is rejected.

use schemas::SchemaType::{Avro, Json};
use schemas::{RecordError, Schema};

use crate::{parse, quoted, record};

fn decimal(precision: usize, scale: i32) -> String {
    format!("{{'type':'bytes','logicalType':'decimal','precision':{precision},'scale':{scale}}}")
}

fn fixed_decimal(size: usize) -> String {
    decimal(200, 2).replace("'bytes'", &format!("'fixed','name':'F','size':{size}"))
}

fn round_trip(schema: &Schema, json: &str) -> Result<String, RecordError> {
    schema.decode(&schema.encode(1, None, &quoted(json))?)
}

#[test]
fn decimals_of_any_precision_have_the_bytes_of_javas_big_integer() {
    let two_to_the_128 = [&[1][..], &[0; 16]].concat();
    let cases: [(String, &str, &[u8]); 10] = [
        (decimal(64, 2), "'19.99'", &[0x07, 0xcf]),
        (decimal(64, 2), "'0.00'", &[0]),
        (decimal(64, 2), "'-1.28'", &[0x80]),
        (decimal(64, 2), "'-1.29'", &[0xff, 0x7f]),
        (decimal(64, 0), "'340282366920938463463374607431768211456'", &two_to_the_128),
        (decimal(1, 3), "'0.005'", &[5]),
        (decimal(4, -2), "'12E+2'", &[12]),
        ("{'type':'bytes','logicalType':'decimal','scale':'1'}".into(), "'0.5'", &[5]),
        ("{'type':'bytes','logicalType':'big-decimal'}".into(), "'1.20'", &[2, 120, 4]),
        (fixed_decimal(100), "'-0.01'", &[0xff; 100]),
    ];
    for (text, json, payload) in cases {
        let (schema, json) = (parse(Avro, &text), quoted(json));
        let encoded = schema.encode(1, None, &json).unwrap();
        assert_eq!((&encoded[5..], schema.decode(&encoded)), (payload, Ok(json)), "{text}");
    }
}

#[test]
fn a_number_keeps_its_digits() {
    let cases = [
        (decimal(38, 2), "1234567890123456.78", "'1234567890123456.78'"),
        (decimal(64, 2), "1.5e3", "'1500.00'"),
        (decimal(3, 2), "1.2300", "'1.23'"),
        ("'double'".into(), "0.9435702537977213", "0.9435702537977213"),
        ("'double'".into(), "0.10000000000000001", "0.1"),
        ("'double'".into(), "4.9E-324", "5e-324"),
        ("'double'".into(), "-0.0", "-0.0"),
        ("'float'".into(), "0.1", "0.1"),
        ("'float'".into(), "0.10000000149011612", "0.1"),
        ("'float'".into(), "7.038531e-26", "7.038531e-26"),
        ("'float'".into(), "'-Infinity'", "'-Infinity'"),
        ("'long'".into(), "-9223372036854775808", "-9223372036854775808"),
        ("['float','double']".into(), "0.9435702537977213", "0.9435702537977213"),
        ("['double','long']".into(), "9007199254740993", "9007199254740993"),
        ("['double','string']".into(), "'1e999'", "'1e999'"),
    ];
    for (text, json, expected) in cases {
        assert_eq!(round_trip(&parse(Avro, &text), json), Ok(quoted(expected)), "{text}");
    }
    let long = "[0.12345678901234567890123,123456789012345678901234567890]";
    assert_eq!(round_trip(&parse(Json, "{}"), long).as_deref(), Ok(long));
}

#[test]
fn a_float_or_double_takes_the_nearest_value_and_a_union_its_most_exact_branch() {
    for (text, json, expected) in [
        ("'float'", "-122.419416", "-122.41942"),
        ("'float'", "16777217", "16777216.0"),
        ("'double'", "9007199254740993", "9007199254740992.0"),
        ("'double'", "1e-400", "0.0"),
        ("['null','float']", "23.333333333333332", "23.333334"),
        ("['float','double']", "0.12345678901234567890123", "0.12345678901234568"),
        ("['float','double']", "{'float':0.123456789}", "0.12345679"),
        ("['float','int']", "16777217", "16777217"),
    ] {
        assert_eq!(round_trip(&parse(Avro, text), json), Ok(quoted(expected)), "{text}");
    }
}

#[test]
fn a_number_that_would_change_is_rejected() {
    let cases = [
        ("'float'".into(), "1e39", "range of type float"),
        ("'double'".into(), "-1e400", "range of type double"),
        ("'long'".into(), "9223372036854775808", "type long"),
        (format!("[{},'null']", decimal(64, 2)), "19.999", "precision 64 and scale 2"),
        (decimal(64, 2), "'abc'", "precision 64 and scale 2"),
        (decimal(64, 2), "1e2000000000", "precision 64 and scale 2"),
        (fixed_decimal(1), "1.28", "precision 200 and scale 2"),
        (fixed_decimal(2_000_000_000), "1", "encoded size"),
        (decimal(2_000_000_000, 0), "1e1000", "digits of a decimal"),
        (decimal(9, 2_000_000_000), "0", "digits of a decimal"),
    ];
    for (text, json, reason) in cases {
        let error = parse(Avro, &text).encode(1, None, &quoted(json)).unwrap_err();
        assert!(error.to_string().contains(reason), "{json}: {error}");
    }
    for (text, size) in [(decimal(9, 0), 1 << 20), (decimal(9, 2_000_000_000), 1)] {
        let decoded = parse(Avro, &text).decode(&[vec![0; 5], vec![1; size]].concat());
        assert!(matches!(decoded, Err(RecordError::Limit { .. })), "{decoded:?}");
    }
}

#[test]
fn stored_schemas_and_their_defaults_keep_their_digits() {
    let (double, long) = ("0.9435702537977213", "123456789012345678901234567890");
    let text = record(&format!("{{'name':'a','type':'double','default':{double},'x':{long}}}"));
    let schema = parse(Avro, &text);
    assert_eq!(schema.text(false), quoted(&text));
    assert_eq!(round_trip(&schema, "{}"), Ok(format!(r#"{{"a":{double}}}"#)));
    let text = format!("{{'maximum':{long},'minimum':{double}}}");
    assert_eq!(parse(Json, &text).text(true), quoted(&text));
    let rounded = parse(Avro, &record("{'name':'a','type':'float','default':3.14159265359}"));
    assert_eq!(round_trip(&rounded, "{}"), Ok(quoted("{'a':3.1415927}")));
}

#[test]
fn multiple_of_is_decimal_arithmetic() {
    let cents = "{'type':'number','multipleOf':0.01}";
    let nullable = format!("{{'oneOf':[{{'type':'null'}},{cents}]}}");
    for item in [cents, &nullable] {
        let schema = parse(Json, &format!("{{'items':{item},'maxItems':3}}"));
        let verdicts = ["[19.99,0.07,1e30]", "[19.99,19.999]", "[19.99,1,1,1]"];
        assert_eq!(verdicts.map(|it| round_trip(&schema, it).is_ok()), [true, false, false]);
    }
}
