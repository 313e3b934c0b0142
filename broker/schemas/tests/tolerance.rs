//! Avro and JSON Schemas that break a rule of their specification, but that Confluent's registry
//! accepts.

use schemas::SchemaType::{Avro, Json};

use crate::{parse, quoted, record, try_parse};

const ENUM: &str = "{'type':'enum','name':'E','symbols':['A']}";
const DRAFT_4: &str = "'$schema':'http://json-schema.org/draft-04/schema#'";

fn with_default(field_type: &str, default: &str) -> String {
    record(&format!("{{'name':'a','type':{field_type},'default':{default}}}"))
}

#[test]
fn an_avro_default_needs_only_the_json_type_that_java_checks() {
    let inner = record("{'name':'b','type':'int'}").replace("'R'", "'I'");
    // The type, its default, and the field's value in a record that omits it.
    let cases = [
        (ENUM, "'B'", None),
        ("{'type':'fixed','name':'F','size':2}", "''", None),
        ("'bytes'", "'€'", None),
        (&inner, "{'b':1,'c':2}", Some("{'b':1}")),
        ("['null','string']", "'x'", Some("'x'")),
        ("'double'", "'1.5'", Some("1.5")),
        ("'float'", "' 2f'", Some("2.0")),
        ("'double'", "'NaN'", Some("'NaN'")),
        ("'float'", "1e300", Some("'Infinity'")),
    ];
    for (field_type, default, expected) in cases {
        let schema = parse(Avro, &with_default(field_type, default));
        let filled = schema.encode(1, None, "{}").and_then(|record| schema.decode(&record));
        assert_eq!(filled.ok(), expected.map(|it| quoted(&format!("{{'a':{it}}}"))), "{default}");
    }
    let invalid = [
        ("'string'", "null"),
        ("'int'", "1.0"),
        ("'int'", "2147483648"),
        ("'double'", "'x'"),
        ("['null','double']", "'1.5'"),
        ("{'type':'array','items':'int'}", "[1,'x']"),
        (&inner, "{}"),
    ];
    for (field_type, default) in invalid {
        let error = try_parse(Avro, &with_default(field_type, default), &[]).err();
        assert!(format!("{error:?}").contains("invalid default for field a of R"), "{default}");
    }
}

#[test]
fn an_avro_type_is_stored_with_one_definition_at_its_first_use() {
    let pair =
        |a: &str, b: &str| record(&format!("{{'name':'a','type':{a}}},{{'name':'b','type':{b}}}"));
    for text in [pair("'E'", ENUM), pair(ENUM, ENUM), pair(ENUM, &ENUM.replace('}', ",'doc':'d'}"))]
    {
        assert_eq!(parse(Avro, &text).text(false), quoted(&pair(ENUM, "'E'")));
    }
    assert!(try_parse(Avro, &pair(ENUM, &ENUM.replace("'A'", "'B'")), &[]).is_err());
}

#[test]
fn an_avro_schema_that_java_cannot_read_is_rejected() {
    let cases = [
        (record("{'name':'a','type':'int'},{'name':'a','type':'int'}"), "field a occurs twice"),
        (record("{'name':'','type':'int'}"), "not a valid name"),
        (record("{'name':'a','type':'int','order':'up'}"), "order of a"),
        (ENUM.replace("'A'", "'A','A'"), "symbol A occurs twice"),
        (ENUM.replace("'A'", "'1'"), "not a valid name"),
        (ENUM.replace('}', ",'default':'B'}"), "not one of the symbols"),
        (format!("[{ENUM},'E']"), "branch E occurs twice"),
        ("['int',['long']]".into(), "another union"),
        ("{'type':'fixed','name':'F','size':-1}".into(), "invalid size"),
        ("'int' /*".into(), "line 1 column 7"),
    ];
    for (text, reason) in cases {
        let error = try_parse(Avro, &text, &[]).err().map(|error| error.to_string());
        assert!(error.as_ref().is_some_and(|it| it.contains(reason)), "{text}: {error:?}");
    }
}

#[test]
fn a_json_schema_that_breaks_its_metaschema_harmlessly_still_validates_records() {
    let page = "{'$id':'/fragment/page/1.0.0','definitions':{'t':{'type':'string'}},
        'properties':{'t':{'$ref':'#/definitions/t'}}}";
    let named = |name: &str, path: &str| {
        format!(
            "'definitions':{{'{name}':{{'type':'string'}}}},'items':{{'$ref':'#/{path}/{name}'}}"
        )
    };
    // The keywords, a valid record, and an invalid one.
    let cases = [
        (format!("'items':[{page},{page}]"), "[{},{'t':''}]", "[{},{'t':1}]"),
        (named("Größe", "definitions"), "['']", "[1]"),
        (named("List<a b>", "definitions"), "['']", "[1]"),
        (named("a", "$defs"), "['']", "[1]"),
        (
            named("a", "definitions").replace("'items':{", "'items':{'$id':'i','items':{") + "}",
            "[['']]",
            "[[1]]",
        ),
        (
            format!(
                "{DRAFT_4},'items':[{{'id':'http://a/b','type':'null'}},{{'$ref':'http://a/b'}}]"
            ),
            "[]",
            "[null,1]",
        ),
        (format!("{DRAFT_4},'type':'object','required':[],'dependencies':{{'a':[]}}"), "{}", "1"),
        (format!("{DRAFT_4},'enum':[1,1],'exclusiveMinimum':true"), "1", "2"),
        (
            "'examples':'x','$comment':1,'type':['string','string'],'pattern':'^a'".into(),
            "'a'",
            "'b'",
        ),
        ("'required':['a','a'],'allOf':[],'minLength':-1".into(), "{'a':1}", "{}"),
        ("'items':{'anyOf':[]}".into(), "[]", "[1]"),
        ("'items':[],'additionalItems':false".into(), "[]", "[1]"),
        (
            "'type':'null','definitions':{'unused':{'type':'text','pattern':'('}}".into(),
            "null",
            "1",
        ),
        (
            "'$schema':'http://json-schema.org/schema#','items':[{'type':'null'}]".into(),
            "[]",
            "[1]",
        ),
        ("'examples':1,'type':'array','items':{'$ref':'#'}".into(), "[[[]]]", "[[1]]"),
    ];
    for (keywords, valid, invalid) in cases {
        let schema = parse(Json, &format!("{{{keywords}}}"));
        let verdicts = [valid, invalid].map(|it| schema.encode(1, None, &quoted(it)).is_ok());
        assert_eq!(verdicts, [true, false], "{keywords}");
    }
    let reference = [("r.json", "{'examples':'x','type':'null'}")];
    let schema = try_parse(Json, "{'$ref':'r.json'}", &reference).unwrap();
    assert_eq!(["null", "1"].map(|it| schema.encode(1, None, it).is_ok()), [true, false]);
}

#[test]
fn an_error_in_a_json_schema_names_its_place_and_not_what_is_tolerated() {
    let text =
        "{'examples':1,'definitions':{'a':{'maxLength':'1'}},'not':{'$ref':'#/definitions/a'}}";
    let error = try_parse(Json, text, &[]).err().unwrap().to_string();
    assert!(error.starts_with("at #/definitions/a/maxLength: "), "{error}");
}
