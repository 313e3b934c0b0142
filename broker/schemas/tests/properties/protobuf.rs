//! Random Protobuf files and records, with `protox` and `prost-reflect` as the reference.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::DynamicMessage;
use schemas::{Budget, IndexMatch, Schema, SchemaType};
use serde_json::Value;

use super::random::{Random, SEEDS};
use crate::protobuf::protox_files::{blocks, compile, descriptor, paths, served};

const SCALARS: [&str; 15] = [
    "int32", "sint32", "sfixed32", "uint32", "fixed32", "int64", "sint64", "sfixed64", "uint64",
    "fixed64", "bool", "string", "bytes", "float", "double",
];
/// The types that a map's key can have come first.
const KEY_TYPES: usize = 12;

/// `shape` decides the declarations and values, and `spelling` how options are written.
struct Generator {
    shape: Random,
    spelling: Random,
    is_proto2: bool,
    /// Makes names and field numbers unique.
    count: usize,
    /// The full name of each message, and a record of it with every field.
    records: Vec<(String, String)>,
}

impl Generator {
    fn file(seed: u64, spelling: u64) -> (String, Vec<(String, String)>) {
        let (shape, spelling) = (Random(seed), Random(seed ^ spelling << 32));
        let is_proto2 = seed.is_multiple_of(2);
        let mut it = Generator { shape, spelling, is_proto2, count: 0, records: Vec::new() };
        let messages =
            [0, 1].map(|index| format!("message T{index} {}", it.body(&format!("p.T{index}"), 2)));
        let syntax = if is_proto2 { "proto2" } else { "proto3" };
        let head = format!("syntax = '{syntax}'; package p; import 'confluent/meta.proto';");
        (format!("{head}\n{}", messages.join("\n")), it.records)
    }

    fn body(&mut self, name: &str, depth: usize) -> String {
        let (mut text, mut members) = (String::new(), Vec::new());
        for _ in 0..self.shape.below(7) {
            let (declaration, value) = self.declaration(name, depth);
            text += &format!("{declaration}\n");
            members.extend(value);
        }
        self.records.push((name.to_owned(), format!("{{{}}}", members.join(","))));
        format!("{{\n{text}}}")
    }

    /// A declaration, and the JSON member of its field.
    fn declaration(&mut self, scope: &str, depth: usize) -> (String, Option<String>) {
        self.count += 1;
        let (id, kind) = (self.count, self.shape.pick(&SCALARS));
        // Not in the order of declaration.
        let rest = format!("= {}{}", id * 37 % 1009, self.options());
        let label = if self.is_proto2 || self.shape.below(2) == 0 { "optional" } else { "" };
        let member = |value: String| Some(format!("\"f{id}\":{value}"));
        let last_record = |it: &Generator| it.records.last().unwrap().1.clone();
        match self.shape.below(if depth == 0 { 6 } else { 10 }) {
            0 => (format!("{label} {kind} f{id} {rest};"), member(self.value(kind))),
            1 => {
                let items = format!("[{},{}]", self.value(kind), self.value(kind));
                (format!("repeated {kind} f{id} {rest};"), member(items))
            }
            2 => (format!("oneof o{id} {{ {kind} f{id} {rest}; }}"), member(self.value(kind))),
            3 => {
                let values = format!("enum E{id} {{ A{id} = 0; C{id} = 9; B{id} = -1; }}");
                (format!("{values} {label} E{id} f{id} {rest};"), member(format!("\"B{id}\"")))
            }
            4 | 5 => {
                let key_type = self.shape.pick(&SCALARS[..KEY_TYPES]);
                let key = self.value(key_type);
                let key = if key.starts_with('"') { key } else { format!("\"{key}\"") };
                let entry = format!("{{{key}:{}}}", self.value(kind));
                (format!("map<{key_type}, {kind}> f{id} {rest};"), member(entry))
            }
            6 if self.is_proto2 => {
                let body = self.body(&format!("{scope}.F{id}"), depth - 1);
                (format!("optional group F{id} {rest} {body}"), member(last_record(self)))
            }
            7 => {
                let body = self.body(&format!("{scope}.M{id}"), depth - 1);
                let field = format!("{label} M{id} f{id} {rest};");
                (format!("{field}\nmessage M{id} {body}"), member(last_record(self)))
            }
            _ => {
                let body = self.body(&format!("{scope}.M{id}"), depth - 1);
                (format!("message M{id} {body}"), None)
            }
        }
    }

    fn options(&mut self) -> String {
        if self.shape.below(3) > 0 {
            return String::new();
        }
        let doc: String = self.shape.text().bytes().map(|it| format!("\\{it:03o}")).collect();
        let template = self.spelling.pick(&[
            "(confluent.field_meta) = { doc: 'DOC' tags: 'A' tags: 'B' }",
            "(confluent.field_meta) = { tags: ['A', 'B'], doc: 'DOC' }",
            "(.confluent.field_meta) = { tags: 'A'; doc: '' 'DOC'; tags: ['B'] }",
        ]);
        format!(" [{}]", template.replace("DOC", &format!("x{doc}")))
    }

    /// A value as a decoded record has it.
    fn value(&mut self, kind: &str) -> String {
        let bits = self.shape.bits();
        let bits = self.shape.pick(&[bits, bits, 0, u64::MAX, 1 << 63 | 1 << 31]);
        let float = Some(f32::from_bits(bits as u32)).filter(|it| it.is_finite()).unwrap_or(0.1);
        match kind {
            "int32" | "sint32" | "sfixed32" => (bits as i32).to_string(),
            "uint32" | "fixed32" => (bits as u32).to_string(),
            "int64" | "sint64" | "sfixed64" => format!("\"{}\"", bits as i64),
            "uint64" | "fixed64" => format!("\"{bits}\""),
            "bool" => (bits & 1 == 1).to_string(),
            "string" => Value::from(self.shape.text()).to_string(),
            "bytes" => format!("\"{}\"", STANDARD.encode(self.shape.text())),
            "float" => serde_json::to_string(&float).unwrap(),
            _ => Value::from(self.shape.double()).to_string(),
        }
    }
}

fn parse(text: &str) -> Schema {
    let parsed = Schema::parse(SchemaType::Protobuf, text, &[]);
    parsed.unwrap_or_else(|error| panic!("{text}: {error}"))
}

/// Each seed compiles `descriptor.proto` several times.
fn seeds() -> impl Iterator<Item = u64> {
    0..SEEDS / 10
}

#[test]
fn every_spelling_and_every_print_of_a_file_has_its_identity_and_its_indexes() {
    for (seed, normalize) in seeds().zip([false, false, true].into_iter().cycle()) {
        let text = Generator::file(seed, 1).0;
        let (identity, indexes) = (parse(&text).identity(normalize), paths(&compile(&text)));
        for form in [Generator::file(seed, 2).0, descriptor(&text)] {
            let submitted = parse(&form);
            let printed = submitted.text(normalize);
            let stored = parse(&printed);
            assert_eq!(submitted.identity(normalize), identity, "{text}");
            assert_eq!(stored.identity(normalize), identity, "{text}");
            assert_eq!(stored.text(normalize), printed);
            assert_eq!(paths(&served(&stored)), indexes, "{text}");
            assert_eq!(submitted.index_match(&stored, true), IndexMatch::Exact, "{text}");
            assert_eq!(stored.check_reads(&submitted, &mut Budget::default()), Ok(Vec::new()));
        }
    }
}

#[test]
fn the_print_of_a_source_file_has_its_indexes_for_protoc_and_for_java() {
    for (seed, normalize) in seeds().zip([false, false, true].into_iter().cycle()) {
        let text = Generator::file(seed, 1).0;
        let printed = parse(&text).text(normalize);
        assert_eq!(paths(&compile(&printed)), paths(&compile(&text)), "{text}");
        assert_eq!(blocks(&printed), blocks(&text), "{text}");
    }
}

#[test]
fn a_record_decodes_to_the_value_that_it_was_encoded_from() {
    let read = |json: &str| serde_json::from_str::<Value>(json).unwrap();
    for seed in seeds() {
        let (text, records) = Generator::file(seed, 1);
        let (schema, file) = (parse(&text), compile(&text));
        for (name, json) in records {
            let record = schema.encode(1, Some(&name), &json).unwrap();
            assert_eq!(read(&schema.decode(&record).unwrap()), read(&json), "{name} of {text}");
            let message = file.parent_pool().get_message_by_name(&name).unwrap();
            // A count and the indexes, of one byte each.
            let fields = &record[5 + 1 + usize::from(record[5] / 2)..];
            let decoded = DynamicMessage::decode(message, fields).unwrap();
            assert_eq!(decoded.unknown_fields().count(), 0, "{name} of {text}");
        }
    }
}

#[test]
fn a_damaged_file_is_rejected_or_can_be_stored_and_served() {
    let mut accepted = 0;
    for seed in seeds() {
        let text = Generator::file(seed, 1).0.replace("import 'confluent/meta.proto';", "");
        let (bytes, mut random) =
            (STANDARD.decode(parse(&text).serialized().unwrap()).unwrap(), Random(seed));
        for _ in 0..10 {
            let (mut words, mut bytes) = (text.split(' ').collect::<Vec<_>>(), bytes.clone());
            let (word, byte) = (random.below(words.len()), random.below(bytes.len()));
            words[word] = random.pick(&words);
            bytes[byte] ^= 1 << random.below(8);
            for damaged in [words.join(" "), STANDARD.encode(bytes)] {
                let Ok(schema) = Schema::parse(SchemaType::Protobuf, &damaged, &[]) else {
                    continue;
                };
                assert_eq!(parse(&schema.text(false)).identity(false), schema.identity(false));
                assert!(schema.serialized().is_some());
                accepted += 1;
            }
        }
    }
    assert!(accepted > 50, "{accepted}");
}
