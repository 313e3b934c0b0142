//! Which texts are the same Avro or JSON Schema, and which text is stored.

use schemas::SchemaType::{self, Avro, Json};

use crate::{parse, quoted, record, try_parse};

fn field(rest: &str) -> String {
    record(&format!("{{'name':'a','type':{rest}}}"))
}

fn is_same(schema_type: SchemaType, first: &str, second: &str, normalize: bool) -> bool {
    parse(schema_type, first).identity(normalize) == parse(schema_type, second).identity(normalize)
}

#[test]
fn an_avro_schema_is_the_same_as_javas_print_of_it() {
    let cases = [
        ("'int','order':'ascending'", "'int'"),
        ("'int','order':'IGNORE'", "'int','order':'ignore'"),
        ("'int','doc':null", "'int'"),
        ("'int','doc':['a']", "'int'"),
        ("'int','aliases':['c','b','c']", "'int','aliases':['b','c']"),
        ("'int','doc':'caf\\u00e9\\/'", "'int','doc':'café/'"),
        ("'int' /* why */ // not\n", "'int'"),
        ("{'type':'array','items':'int','doc':'x','name':'n'}", "{'type':'array','items':'int'}"),
        ("{'type':'string','size':3,'namespace':'n','aliases':['b']}", "'string'"),
        ("'double','default':1e-08", "'double','default':1.0E-8"),
        ("'double','default':0.10000000000000001", "'double','default':0.1"),
        ("'double','default':'1.5'", "'double','default':1.5"),
        (
            "{'type':'enum','name':'E','symbols':[],'default':null,'doc':1}",
            "{'type':'enum','name':'E','symbols':[]}",
        ),
    ];
    for (written, printed) in cases {
        assert!(is_same(Avro, &field(written), &field(printed), false), "{written}");
    }
}

#[test]
fn what_java_keeps_tells_avro_schemas_apart() {
    let fields = [
        "'int'",
        "'int','doc':''",
        "'int','order':'ignore'",
        "'int','aliases':['b']",
        "'int','x':null",
        "'int','size':1",
        "{'type':'int','x':null}",
        "['int']",
        "{'type':'fixed','name':'F','size':1}",
        "{'type':'fixed','name':'F','size':1,'doc':'d'}",
        "{'type':'fixed','name':'F','size':1,'aliases':['G']}",
        "{'type':'fixed','name':'n.F','size':1}",
        "'long','default':9007199254740992",
        "'long','default':9007199254740993",
        "'double','default':0.0",
        "'double','default':-0.0",
        "'double','default':0.9435702537977212",
        "'double','default':0.9435702537977213",
    ];
    let identities = fields.map(|it| parse(Avro, &field(it)).identity(false));
    for (index, identity) in identities.iter().enumerate() {
        assert!(!identities[..index].contains(identity), "{}", fields[index]);
    }
    let (long, short) =
        (field("'float','default':3.14159265359"), field("'float','default':3.1415927"));
    assert_eq!(
        [false, true].map(|normalize| is_same(Avro, &long, &short, normalize)),
        [false, true]
    );
}

#[test]
fn an_avro_schema_is_the_same_with_its_references_in_place() {
    let inner = "{'type':'fixed','name':'I','size':1}";
    let outer = |inner: &str| field(inner).replace("'R'", "'O'");
    let both = |outer: &str, inner: &str| format!("[{outer},{inner}]");
    let inlined = parse(Avro, &both(&outer(inner), "'I'"));
    let (by_name, in_place) = (outer("'I'"), outer(inner));
    let separate = [("I", inner), ("O", &by_name[..])];
    let nested = [("O", &in_place[..])];
    // Confluent's registry repeats a type that is nested in a reference.
    for (second, references) in [("'I'", &separate[..]), ("'I'", &nested), (inner, &nested)] {
        let schema = try_parse(Avro, &both("'O'", second), references).unwrap();
        assert_eq!(schema.identity(false), inlined.identity(false));
        assert_eq!(schema.resolved(), Ok(Some(inlined.text(false))));
    }
    let redefined = ["2", "3"].map(|size| both("'O'", &inner.replace('1', size)));
    let [two, three] = redefined.map(|text| try_parse(Avro, &text, &nested).unwrap());
    assert_ne!(two.identity(false), three.identity(false));
    assert!(two.resolved().is_err());
}

#[test]
fn a_long_chain_of_names_is_not_printed_in_place() {
    let link =
        |n: usize, next: usize| field(&format!("'T{next}'")).replace("'R'", &format!("'T{n}'"));
    let chain = |next: fn(usize) -> usize| {
        let links = (0..5_000).map(|n| format!("{{'name':'f{n}','type':{}}}", link(n, next(n))));
        record(&links.collect::<Vec<_>>().join(","))
    };
    let schema = try_parse(Avro, "'T4999'", &[("R", &chain(|n| n.saturating_sub(1)))]).unwrap();
    assert_eq!(schema.identity(false).lines().count(), 5_001);
    let errors = [schema.resolved().err(), try_parse(Avro, &chain(|n| (n + 1) % 5_000), &[]).err()];
    assert!(errors.iter().all(|it| format!("{it:?}").contains("nesting depth")), "{errors:?}");
}

#[test]
fn a_json_schema_does_not_depend_on_escapes_or_the_spelling_of_numbers() {
    let cases = [
        ("{'title':'caf\\u00e9 \\/ \\ud83d\\ude00'}", "{'title':'café / 😀'}", true),
        ("{'multipleOf':1e-08}", "{'multipleOf':1E-8}", true),
        ("{'maximum':1e2}", "{'maximum':100.0}", true),
        ("{'title':'a','type':'null','title':'b'}", "{'title':'b','type':'null'}", true),
        ("{'maximum':0.10000000000000001}", "{'maximum':0.1}", false),
        ("{'const':'1'}", "{'const':1}", false),
        ("{'title':'a','type':'null'}", "{'type':'null','title':'a'}", false),
    ];
    for (first, second, expected) in cases {
        assert_eq!(is_same(Json, first, second, false), expected, "{first}");
    }
}

/// During a rolling upgrade, a node of the earlier release compares these texts with its own.
#[test]
fn the_stored_text_is_that_of_earlier_releases() {
    let cases = [
        (Avro, false, field("'int','doc':null,'order':'ascending'"), None),
        (
            Avro,
            false,
            field("'int','x':[1.50,1e-08,1E2,-7]"),
            Some(field("'int','x':[1.5,1e-8,100.0,-7]")),
        ),
        (
            Avro,
            false,
            field("'int','z':{'b':1,'a':2},'y':3"),
            Some(field("'int','y':3,'z':{'a':2,'b':1}")),
        ),
        (Json, false, "{'title':'\\u00e9','maximum':1e-08}".into(), None),
        (
            Json,
            true,
            "{'title':'\\u00e9','maximum':1e-08}".into(),
            Some("{'maximum':1e-8,'title':'é'}".into()),
        ),
    ];
    for (schema_type, normalize, text, stored) in cases {
        let stored = quoted(stored.as_ref().unwrap_or(&text));
        assert_eq!(parse(schema_type, &text).text(normalize), stored);
    }
}

#[test]
fn the_text_that_an_earlier_release_rounded_can_be_derived() {
    let text = |number: &str| quoted(&format!("{{'type':'int','x':{number}}}"));
    let rounded = Avro.with_rounded_numbers(&text("0.9435702537977213"), false);
    assert_eq!(rounded, Some(text("0.9435702537977212")));
    assert_eq!(Avro.with_rounded_numbers(&text("1.50"), false), None);
    assert_eq!(Json.with_rounded_numbers(&text("0.9435702537977213"), false), None);
}
