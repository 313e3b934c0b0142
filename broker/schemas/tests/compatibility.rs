//! Each case is the writer's schema, the reader's schema, and the violated rule or "".

use schemas::{Budget, Schema, SchemaType};

use crate::{parse, proto3, record, try_parse};

fn violations(reader: &Schema, writer: &Schema) -> String {
    let findings = reader.check_reads(writer, &mut Budget::default()).unwrap();
    findings.iter().map(|finding| finding.kind).collect::<Vec<_>>().join(" ")
}

fn check(schema_type: SchemaType, wrap: fn(&str) -> String, cases: &[(&str, &str, &str)]) {
    for (written, read, expected) in cases {
        let (writer, reader) =
            (parse(schema_type, &wrap(written)), parse(schema_type, &wrap(read)));
        assert_eq!(violations(&reader, &writer), *expected, "{written} read as {read}");
        assert_eq!(violations(&reader, &reader), "", "{read} read as itself");
    }
}

#[test]
fn avro_types_resolve_as_the_specification_says() {
    let ab = "{'type':'enum','name':'E','symbols':['A','B']}";
    let a = "{'type':'enum','name':'E','symbols':['A']}";
    let fixed = "{'type':'fixed','name':'F','size':1}";
    let cases = [
        ("'int'", "'long'", ""),
        ("'long'", "'double'", ""),
        ("'string'", "'bytes'", ""),
        ("'long'", "'int'", "TYPE_MISMATCH"),
        ("'int'", "['null','long']", ""),
        ("['null','int']", "'int'", "TYPE_MISMATCH"),
        ("['null','int']", "['null','string']", "MISSING_UNION_BRANCH"),
        ("'int'", "{'type':'int','logicalType':'date'}", ""),
        ("{'type':'map','values':'long'}", "{'type':'map','values':'int'}", "TYPE_MISMATCH"),
        (a, ab, ""),
        (ab, a, "MISSING_ENUM_SYMBOLS"),
        (ab, "{'type':'enum','name':'E','symbols':['A'],'default':'A'}", ""),
        (fixed, "{'type':'fixed','name':'F','size':2}", "FIXED_SIZE_MISMATCH"),
        (fixed, "{'type':'fixed','name':'G','size':1}", "NAME_MISMATCH"),
        (fixed, "{'type':'fixed','name':'G','size':1,'aliases':['F']}", ""),
        (fixed, "{'type':'fixed','name':'other.F','size':1}", ""),
    ];
    check(SchemaType::Avro, str::to_owned, &cases);
}

#[test]
fn avro_fields_need_a_default_or_a_counterpart() {
    let a = "{'name':'a','type':'int'}";
    let cases = [
        (a, "", ""),
        ("", a, "READER_FIELD_MISSING_DEFAULT_VALUE"),
        ("", "{'name':'a','type':['null','int'],'default':null}", ""),
        (a, "{'name':'b','type':'int','aliases':['a']}", ""),
        ("{'name':'n','type':['null','R']}", "{'name':'n','type':['null','R','int']}", ""),
    ];
    check(SchemaType::Avro, record, &cases);
}

#[test]
fn protobuf_fields_keep_their_encoding() {
    let pair = "int32 a = 1; int32 b = 2;";
    let oneof = "oneof o { int32 a = 1; int32 b = 2; }";
    let cases = [
        ("int32 a = 1;", "uint64 renamed = 1; string b = 2;", ""),
        (pair, "", ""),
        ("int32 a = 1;", "E a = 1; enum E { Z = 0; }", ""),
        ("int32 a = 1;", "optional int32 a = 1;", ""),
        ("int32 a = 1;", "sint32 a = 1;", "FIELD_SCALAR_KIND_CHANGED"),
        ("string a = 1;", "repeated bytes a = 1;", ""),
        ("int32 a = 1;", "repeated int32 a = 1;", ""),
        ("repeated int32 a = 1;", "int32 a = 1;", "FIELD_NUMERIC_LABEL_CHANGED"),
        ("optional int32 a = 1;", "repeated int32 a = 1;", "FIELD_NUMERIC_LABEL_CHANGED"),
        ("string a = 1;", "M a = 1;", "FIELD_KIND_CHANGED"),
        ("M a = 1;", "N a = 1; message N {}", "FIELD_NAMED_TYPE_CHANGED"),
        ("message N {}", "", "MESSAGE_REMOVED"),
        ("map<string, int32> a = 1;", "map<string, int64> b = 1;", ""),
        ("map<string, int32> a = 1;", "map<string, float> a = 1;", "FIELD_SCALAR_KIND_CHANGED"),
        ("int32 a = 1;", oneof, ""),
        (pair, oneof, "MULTIPLE_FIELDS_MOVED_TO_ONEOF"),
        ("oneof o { int32 a = 1; } int32 b = 2;", oneof, "FIELD_MOVED_TO_EXISTING_ONEOF"),
        (oneof, "oneof o { int32 a = 1; }", "ONEOF_FIELD_REMOVED"),
        (oneof, "oneof p { int32 a = 1; }", "ONEOF_FIELD_REMOVED"),
        (oneof, "int32 a = 1;", ""),
        (oneof, "", ""),
    ];
    check(SchemaType::Protobuf, |body| proto3(&format!("message M {{ {body} }}")), &cases);
    let required = "message M { required int32 a = 1; }";
    let (plain, nested) = (proto3("message M { int32 a = 1; }"), "message M { M m = 1; }");
    let edition = |text: &str| format!("edition = '2023'; {text}");
    let delimited = edition(&format!("option features.message_encoding = DELIMITED; {nested}"));
    let files = [
        (required, &plain[..], ""),
        (&plain, required, "FIELD_NUMERIC_LABEL_CHANGED"),
        (&plain, &edition("message M { int32 a = 1; }"), ""),
        (&proto3(nested), &delimited, "FIELD_KIND_CHANGED"),
        ("message M {}", required, "REQUIRED_FIELD_ADDED"),
        (required, "message M {}", "REQUIRED_FIELD_REMOVED"),
        ("package a; message M {}", "package b; message M {}", "PACKAGE_CHANGED"),
    ];
    check(SchemaType::Protobuf, str::to_owned, &files);
}

#[test]
fn a_json_reader_may_only_relax_constraints() {
    let cases = [
        ("'type':'integer'", "'type':'number'", ""),
        ("'type':'number'", "'type':'integer'", "TYPE_NARROWED"),
        ("'type':'string'", "'type':'integer'", "TYPE_CHANGED"),
        ("'type':'string'", "", ""),
        ("'type':'string'", "'type':['string','null']", ""),
        ("'type':['string','null']", "'type':'string'", "SUM_TYPE_NARROWED"),
        ("'type':['string','null']", "'oneOf':[{'type':'null'},{'type':'string'}]", ""),
        ("'maxLength':5", "'maxLength':6", ""),
        ("'maxLength':5", "'maxLength':4,'minLength':1", "MAX_LENGTH_DECREASED MIN_LENGTH_ADDED"),
        ("'minimum':0", "'minimum':1", "MINIMUM_INCREASED"),
        ("'multipleOf':0.3", "'multipleOf':0.1", ""),
        ("'multipleOf':2", "'multipleOf':4", "MULTIPLE_OF_EXPANDED"),
        ("'pattern':'a'", "'pattern':'(?!b)'", "PATTERN_CHANGED"),
        ("'type':'string','enum':['a']", "'type':'string','enum':['b','a']", ""),
        ("'type':'string','enum':['a']", "'type':'string'", ""),
        ("'type':'string','enum':['a','b']", "'type':'string','enum':['a']", "ENUM_ARRAY_NARROWED"),
        ("'not':{'type':'number'}", "'not':{'type':'integer'}", ""),
        ("'not':{'type':'integer'}", "'not':{'type':'number'}", "NOT_TYPE_EXTENDED"),
        ("'items':{'type':'number'}", "'items':{'type':'integer'}", "TYPE_NARROWED"),
        ("'type':'array'", "'items':[{'type':'null'}]", "ITEM_ADDED_TO_OPEN_CONTENT_MODEL"),
        ("'type':'array'", "'uniqueItems':true", "UNIQUE_ITEMS_ADDED"),
        ("'type':'array'", "'type':'array','contains':{'const':1}", "KEYWORD_CHANGED"),
        ("'items':{'$ref':'#'},'maxItems':1", "'items':{'$ref':'#'}", ""),
    ];
    check(SchemaType::Json, |keywords| format!("{{{keywords}}}"), &cases);
}

#[test]
fn json_conditions_and_nested_choices_are_compared_by_what_they_allow() {
    let when = |condition: &str, branches: &str| format!("'if':{{{condition}}},{branches}");
    let (a, b) = ("'required':['a']", "'required':['b']");
    let short = &when(a, "'then':{'maxProperties':5}");
    let nested = "'oneOf':[{'type':['string','null']},{'type':'object'}]";
    let cases: [(&str, &str, &str); 15] = [
        (short, &when(a, "'then':{'maxProperties':5,'description':'d'}"), ""),
        (short, &when(&format!("{a},'title':'t'"), "'then':{'maxProperties':9}"), ""),
        (short, &when(a, "'then':{'maxProperties':4}"), "MAX_PROPERTIES_DECREASED"),
        (short, &when("'required':['a','b']", "'then':{'maxProperties':5}"), ""),
        (short, &when(b, "'then':{'maxProperties':5}"), "KEYWORD_CHANGED"),
        (short, &format!("{short},'else':{{'type':'null'}}"), "TYPE_CHANGED"),
        (
            &when(a, "'else':false"),
            &when("'required':['a','b']", "'else':false"),
            "KEYWORD_CHANGED",
        ),
        ("", short, "KEYWORD_CHANGED"),
        ("'maxProperties':3", short, ""),
        ("'contains':{'maximum':1}", "'contains':{'maximum':2,'title':'t'}", ""),
        (
            "'contains':{'maximum':1},'maxContains':1",
            "'contains':{'maximum':2},'maxContains':1",
            "KEYWORD_CHANGED",
        ),
        (
            "'propertyNames':{'maxLength':2}",
            "'propertyNames':{'maxLength':1}",
            "MAX_LENGTH_DECREASED",
        ),
        (nested, &format!("{nested},'title':'t'"), ""),
        ("'enum':[1.0]", "'enum':[1]", ""),
        ("'type':'string','connect.type':'bytes'", "'type':'number','connect.type':'bytes'", ""),
    ];
    check(SchemaType::Json, |keywords| format!("{{{keywords}}}"), &cases);
}

#[test]
fn json_properties_follow_the_content_model() {
    let (open, closed) = ("'title':'t'", "'additionalProperties':false");
    let a = "'properties':{'a':{'type':'string'}}";
    let closed_a = &format!("{a},{closed}");
    let required_a = &format!("{closed_a},'required':['a']");
    let defaulted = &required_a.replace("'string'", "'string','default':''");
    let cases = [
        (open, a, "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL"),
        (a, open, ""),
        (closed, closed_a, ""),
        (closed_a, closed, "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL"),
        (closed, required_a, "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL"),
        (closed, defaulted, ""),
        (closed_a, required_a, "REQUIRED_ATTRIBUTE_ADDED"),
        (open, closed, "ADDITIONAL_PROPERTIES_REMOVED"),
        ("'patternProperties':{'^a':{'type':'string'}}", a, ""),
        (
            "'additionalProperties':{'type':'null'}",
            a,
            "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
        ),
        (open, "'dependencies':{'a':['b']}", "DEPENDENCY_ARRAY_ADDED"),
    ];
    check(SchemaType::Json, |keywords| format!("{{'type':'object',{keywords}}}"), &cases);
}

#[test]
fn a_change_inside_a_reference_is_found() {
    let avro = "{'type':'record','name':'n.D','fields':[{'name':'a','type':'TYPE'}]}";
    let cases = [
        (SchemaType::Avro, record("{'name':'d','type':'n.D'}"), avro.to_owned(), "boolean"),
        (
            SchemaType::Json,
            "{'$ref':'d#/items'}".into(),
            "{'items':{'type':'TYPE'}}".into(),
            "null",
        ),
        (
            SchemaType::Protobuf,
            proto3("import 'd'; message M { D d = 1; }"),
            proto3("message D { TYPE a = 1; }"),
            "bool",
        ),
    ];
    for (schema_type, root, reference, other) in cases {
        let with = |name| try_parse(schema_type, &root, &[("d", &reference.replace("TYPE", name))]);
        let (before, after) = (with("string").unwrap(), with(other).unwrap());
        assert_ne!(violations(&after, &before), "", "{root}");
    }
}

#[test]
fn schemas_of_different_types_are_incompatible() {
    let (avro, json) = (parse(SchemaType::Avro, "'string'"), parse(SchemaType::Json, "{}"));
    assert_eq!(violations(&avro, &json), "SCHEMA_TYPE_CHANGED");
}
