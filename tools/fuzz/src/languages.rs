//! Targets for the schema languages. An input has up to four parts, separated by the byte 0xff,
//! which no text contains: a schema, another version of it, a record as JSON, and a binary record.

use schemas::{Budget, Schema, SchemaType};

const SEPARATOR: u8 = 0xff;

pub fn run(schema_type: SchemaType, input: &[u8]) -> bool {
    let mut parts = input.splitn(4, |byte| *byte == SEPARATOR);
    let [text, other, json] =
        [(); 3].map(|()| String::from_utf8_lossy(parts.next().unwrap_or_default()));
    let Ok(schema) = Schema::parse(schema_type, &text, &[]) else { return false };
    let is_valid = schema.validate().is_ok();
    for normalize in [false, true] {
        let _ = Schema::parse(schema_type, &schema.text(normalize), &[]);
        let _ = (schema.identity(normalize), schema_type.with_rounded_numbers(&text, normalize));
    }
    let _ = (schema.resolved(), schema.serialized());
    if let Ok(other) = Schema::parse(schema_type, &other, &[]) {
        let _ = schema.check_reads(&other, &mut Budget::default());
        let _ =
            (other.check_reads(&schema, &mut Budget::default()), schema.index_match(&other, false));
    }
    if let Ok(record) = schema.encode(1, None, &json) {
        let _ = schema.decode(&record);
    }
    let _ = schema.decode_payload(None, parts.next().unwrap_or_default());
    let _ = schema.renumbered(&[]);
    is_valid
}

/// The other version differs in one word. The texts write `'` for `"`.
fn seed(schema: &str, (old, new): (&str, &str), json: &str, record: &[u8]) -> Vec<u8> {
    let texts = [schema, schema.replace(old, new).as_str(), json].map(|it| it.replace('\'', "\""));
    let parts: Vec<&[u8]> = texts.iter().map(String::as_bytes).chain([record]).collect();
    parts.join(&SEPARATOR)
}

pub fn avro_seeds() -> Vec<Vec<u8>> {
    let list = "{'type':'record','name':'R','namespace':'n','aliases':['Q'],'fields':[\
        {'name':'a','type':'int','default':1},{'name':'next','type':['null','R']},\
        {'name':'e','type':{'type':'enum','name':'E','symbols':['A','B'],'default':'A'}}]}";
    let decimals = "{'type':'map','values':{'type':'array','items':\
        {'type':'fixed','name':'F','size':2,'logicalType':'decimal','precision':4,'scale':2}}}";
    vec![
        seed(list, ("int", "long"), "{'a':1,'next':null,'e':'B'}", b"\x02\0\x02"),
        seed(decimals, ("map", "array"), "{'k':['1.28']}", b"\x02\x02k\x02\0\x80\0\0"),
    ]
}

pub fn protobuf_seeds() -> Vec<Vec<u8>> {
    let three = "syntax = 'proto3'; package p; message M { int32 n = 1; map<string, M> m = 2; \
        oneof o { E e = 3; bytes b = 4; } reserved 5 to 9, 'r'; message N {} enum E { A = 0; } } \
        service S { rpc R (M) returns (stream M); }";
    let two = "syntax = 'proto2'; option java_package = 'j'; message M { required sint64 n = 1 \
        [default = -1]; repeated group G = 2 { optional float f = 3; } extensions 10 to max; } \
        extend M { optional string s = 10; }";
    let edition = "edition = '2023'; import 'google/protobuf/timestamp.proto'; message M { \
        google.protobuf.Timestamp t = 1; int32 n = 2 [features.field_presence = IMPLICIT]; }";
    vec![
        seed(three, ("int32", "string"), "{'n':3,'m':{'k':{'e':'A'}}}", b"\0\x08\x03"),
        seed(two, ("required", "optional"), "{'n':'4'}", b"\0\x08\x08\x13\x14"),
        seed(edition, ("int32", "bool"), "{'t':'2020-01-01T00:00:00Z'}", b"\0\x0a\x02\x08\x01"),
    ]
}

pub fn json_seeds() -> Vec<Vec<u8>> {
    let object = "{'type':'object','properties':{'a':{'type':'number','multipleOf':0.5,'maximum':9},\
        'b':{'$ref':'#/definitions/b'}},'required':['a'],'patternProperties':{'^x':{'enum':[1]}},\
        'additionalProperties':false,'definitions':{'b':{'type':'string','pattern':'^[a-z]+$'}}}";
    let tree = "{'$schema':'https://json-schema.org/draft/2020-12/schema','$id':'t','anyOf':[\
        {'const':1},{'prefixItems':[true],'items':{'$ref':'#'},'contains':{'not':{'type':'null'}}}],\
        'if':{'minItems':2},'then':{'uniqueItems':true}}";
    vec![
        seed(object, ("number", "integer"), "{'a':1.5,'b':'c','x':1}", b"{\"a\": 1}"),
        seed(tree, ("anyOf", "oneOf"), "[0,[2,1]]", b"[1e3]"),
    ]
}
