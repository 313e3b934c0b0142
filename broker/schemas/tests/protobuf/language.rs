//! Files that `protoc` compiles, and files that it rejects.

use schemas::SchemaType::Protobuf;
use schemas::{Dependency, Schema};

use crate::{parse, try_parse};

const ACCEPTED: &[&str] = &[
    "\u{feff}syntax = 'proto3'; message M { ;; oneof o { int32 a = 1; } /* * / */ } // end",
    "syntax = 'proto3'; message map {} message M { map a = 1; map<string, map> b = 2; }",
    "syntax = 'proto3'; message M { int32 foo_bar = 1; int32 foobar = 2; optional int32 _a = 3; }",
    "syntax = 'proto3'; message message { .message message = 1; int32 option = 2; int32 to = 3; }",
    "syntax = 'proto3'; enum E { option allow_alias = true; Z = 0; Y = 0; N = -2147483648;
     reserved -5 to -1, 10 to max; }",
    "syntax = 'proto3'; message stream {} service S { rpc returns (stream stream) returns (.stream)
     { option deprecated = true; }; }",
    "syntax = 'proto3'; import 'google/protobuf/descriptor.proto'; message M {
     google.protobuf.FileDescriptorSet files = 1; google.protobuf.Edition edition = 2; }",
    "message M { optional int32 foo_bar = 1; optional int32 fooBar = 2; reserved 'a b';
     extensions 5 [verification = UNVERIFIED]; }",
    r"message M { optional double a = 1 [default = 1e300]; optional float b = 2 [default = -inf];
     optional bytes c = 3 [default = '\x1\377\n']; optional uint32 d = 4 [default = 017];
     optional string e = 5 [default = '\ud83d\ude00' 'x']; optional double f = 6 [default = nan];
     optional int64 g = 7 [default = -0x8000000000000000]; }",
    "message M { oneof o { group A = 1 {} } message X {} extensions 10 to 20;
     extend M { optional group C = 10 {} } message Y {} optional group D = 4 { message Z {} } }",
    "message S { option message_set_wire_format = true; extensions 4 to max; }
     message M { extend S { optional M x = 2000000000; } }",
    "edition = '2023'; option features.field_presence = IMPLICIT; message M { reserved a, b;
     map<string, string> m = 1 [features.utf8_validation = NONE]; message N {}
     N n = 2 [features.message_encoding = DELIMITED];
     int32 r = 3 [features.field_presence = LEGACY_REQUIRED]; }
     enum E { option features.enum_type = CLOSED; ONE = 1; }",
    "edition = '2023'; message export {} message M { export e = 1 ; }",
    "edition = '2024'; import option 'google/protobuf/cpp_features.proto';
     option features.(pb.cpp).string_type = VIEW; export message M { local enum E { Z = 0; } }",
];

#[test]
fn what_protoc_compiles_is_the_same_schema_in_every_format() {
    for text in ACCEPTED {
        let schema = parse(Protobuf, text);
        let forms = [(schema.text(false), false), (schema.text(true), true)];
        for (form, normalize) in forms.into_iter().chain([(schema.serialized().unwrap(), false)]) {
            let again = Schema::parse(Protobuf, &form, &[]);
            let again = again.unwrap_or_else(|error| panic!("{form}: {error}"));
            assert_eq!(again.identity(normalize), schema.identity(normalize), "{text} as {form}");
        }
    }
}

#[test]
fn javas_print_of_groups_and_control_characters_is_the_same_schema() {
    let cases = [
        (
            "optional group G = 1 {} optional int32 a = 2;",
            "optional int32 a = 2; optional group G = 1 {}",
        ),
        ("oneof o { group G = 1 {} int32 a = 2; }", "oneof o { int32 a = 2; group G = 1 {} }"),
        (r"optional string a = 1 [default = 'x\0y'];", "optional string a = 1 [default = 'x\0y'];"),
    ];
    let identity = |body: &str| parse(Protobuf, &format!("message M {{ {body} }}")).identity(false);
    for (written, printed) in cases {
        assert_eq!(identity(written), identity(printed), "{written}");
    }
}

#[test]
fn what_protoc_rejects_is_rejected_with_the_reason() {
    let cases = [
        ("edition = '2099';", "unknown syntax or edition"),
        ("edition = '2023'; message M { optional int32 a = 1; }", "features.field_presence"),
        ("edition = '2023'; enum E { ONE = 1; }", "must be 0"),
        ("message M {\n  int32 a = 1; }", "line 2:3: a proto2 field needs the label"),
        ("message M { optional int32 a = 0; }", "a number from 1 to 536870911"),
        ("message M { optional int32 a = 1 [default = 'x']; }", "default does not match"),
        ("message M { map<float, int32> a = 1; }", "a map needs an integer, bool or string key"),
        ("message M { oneof o {} }", "has no fields"),
        ("syntax = 'proto3'; message M { int32 a_b = 1; int32 aB = 2; }", "JSON name 'aB'"),
        ("package google.protobuf; message FieldOptions {}", "built in"),
        ("message M {} /* open", "end of the comment"),
    ];
    for (text, reason) in cases {
        let error = try_parse(Protobuf, text, &[]).err().map(|error| error.to_string());
        assert!(error.as_ref().is_some_and(|it| it.contains(reason)), "{text}: {error:?}");
    }
}

#[test]
fn only_public_imports_pass_their_types_on() {
    let with = |kind: &str| {
        let middle = format!("import {kind} 'a';");
        let files = [("a", "message A {}"), ("b", &middle), ("c", "import public 'b';")];
        let files = files.map(|(name, text)| Dependency { name: name.into(), text: text.into() });
        Schema::parse(Protobuf, "import 'c'; message M { optional A a = 1; }", &files).is_ok()
    };
    assert_eq!([with("public"), with("")], [true, false]);
}
