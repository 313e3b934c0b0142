//! Writes a file as the descriptor that `protoc` produces for it. The field numbers are those of
//! `descriptor.proto`; the types of `prost` have no room for custom options or editions.

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};

use crate::protobuf::ast::{
    Constant, Enum, Field, File, ImportKind, Message, Service, Setting, Syntax, Visibility, qualify,
};
use crate::protobuf::compile::ROOT;
use crate::protobuf::options::Interpreter;
use crate::protobuf::slot::Wire;
use crate::protobuf::text::c_escape;

/// The type names of `file` are fully qualified.
pub(in crate::protobuf) fn to_base64(file: &File, options: &Interpreter<'_>) -> String {
    let (writer, scope) = (Writer { syntax: file.syntax, options }, &file.package);
    let mut out = Fields::named(ROOT);
    out.nonempty(2, scope);
    let (for_options, imports): (Vec<_>, Vec<_>) =
        file.imports.iter().partition(|(kind, _)| *kind == ImportKind::Options);
    imports.iter().for_each(|(_, name)| out.bytes(3, name.clone()));
    file.root.messages.iter().for_each(|it| out.bytes(4, writer.message(scope, it, &[])));
    file.root.enums.iter().for_each(|it| out.bytes(5, writer.enumeration(scope, it)));
    file.services.iter().for_each(|it| out.bytes(6, writer.service(scope, it)));
    file.root.extensions.iter().for_each(|it| out.bytes(7, writer.field(scope, it)));
    writer.options(&mut out, 8, "File", scope, &file.root.options);
    for (number, kind) in [(10, ImportKind::Public), (11, ImportKind::Weak)] {
        let indexes = (0..).zip(&imports).filter(|(_, it)| it.0 == kind);
        indexes.for_each(|(index, _)| out.integer(number, index));
    }
    match file.syntax {
        Syntax::Proto2 => {}
        Syntax::Proto3 => out.bytes(12, "proto3"),
        Syntax::Edition(_, number) => {
            out.bytes(12, "editions");
            out.integer(14, number);
        }
    }
    for_options.iter().for_each(|(_, name)| out.bytes(15, name.clone()));
    STANDARD.encode(out.0)
}

/// The fields of one message of `descriptor.proto`.
#[derive(Default)]
struct Fields(Vec<u8>);

impl Fields {
    fn named(name: &str) -> Fields {
        let mut fields = Fields::default();
        fields.bytes(1, name);
        fields
    }

    fn range(start: i32, end: i32) -> Fields {
        let mut fields = Fields::default();
        fields.integer(1, start);
        fields.integer(2, end);
        fields
    }

    fn bytes(&mut self, number: u32, value: impl Into<Vec<u8>>) {
        Wire::Bytes(value.into()).write(number, &mut self.0);
    }

    fn nonempty(&mut self, number: u32, text: &str) {
        if !text.is_empty() {
            self.bytes(number, text);
        }
    }

    fn integer(&mut self, number: u32, value: i32) {
        Wire::Varint(i64::from(value) as u64).write(number, &mut self.0);
    }

    fn visibility(&mut self, number: u32, visibility: Visibility) {
        if visibility != Visibility::Unset {
            self.integer(number, visibility as i32);
        }
    }
}

struct Writer<'a> {
    syntax: Syntax,
    options: &'a Interpreter<'a>,
}

impl Writer<'_> {
    fn options(&self, out: &mut Fields, number: u32, element: &str, scope: &str, all: &[Setting]) {
        if !all.is_empty() {
            out.bytes(number, self.options.encode(element, scope, all));
        }
    }

    /// The fields of a map's entry type repeat the `features` of the map field.
    fn message(&self, outer: &str, it: &Message, features: &[Setting]) -> Vec<u8> {
        let (mut out, scope) = (Fields::named(&it.name), &qualify(outer, &it.name));
        let mut oneof_count = it.oneofs.len();
        for field in &it.fields {
            let mut field = field.clone();
            field.options.extend_from_slice(features);
            if self.is_proto3_optional(&field) {
                (field.oneof, oneof_count) = (Some(oneof_count), oneof_count + 1);
            }
            out.bytes(2, self.field(scope, &field));
        }
        let mut inherited = vec![Vec::new(); it.messages.len()];
        for field in it.fields.iter().filter(|field| field.kind != Some(Type::Group)) {
            let features = field.options.iter().filter(|it| it.path[0] == "features");
            field.declares.inspect(|index| inherited[*index] = features.cloned().collect());
        }
        for (nested, features) in it.messages.iter().zip(&inherited) {
            out.bytes(3, self.message(scope, nested, features));
        }
        it.enums.iter().for_each(|it| out.bytes(4, self.enumeration(scope, it)));
        for ((first, last), options) in &it.extension_ranges {
            let mut range = Fields::range(*first, last + 1);
            self.options(&mut range, 3, "ExtensionRange", outer, options);
            out.bytes(5, range.0);
        }
        it.extensions.iter().for_each(|it| out.bytes(6, self.field(scope, it)));
        let mut options = it.options.clone();
        if it.form.is_map() {
            let value = Constant::Word("true".to_owned());
            options.push(Setting { path: vec!["map_entry".to_owned()], value });
        }
        self.options(&mut out, 7, "Message", scope, &options);
        for oneof in &it.oneofs {
            let mut fields = Fields::named(&oneof.name);
            self.options(&mut fields, 2, "Oneof", scope, &oneof.options);
            out.bytes(8, fields.0);
        }
        self.synthetic_oneofs(it).iter().for_each(|name| out.bytes(8, Fields::named(name).0));
        for (first, last) in &it.reserved.ranges {
            out.bytes(9, Fields::range(*first, last + 1).0);
        }
        it.reserved.names.iter().for_each(|name| out.bytes(10, name.clone()));
        out.visibility(11, it.visibility);
        out.0
    }

    fn is_proto3_optional(&self, field: &Field) -> bool {
        self.syntax == Syntax::Proto3 && field.label == Some(Label::Optional)
    }

    /// The name of the oneof of each optional proto3 field.
    fn synthetic_oneofs(&self, message: &Message) -> Vec<String> {
        let names = message.fields.iter().map(|it| &it.name);
        let mut taken: BTreeSet<_> =
            names.chain(message.oneofs.iter().map(|it| &it.name)).cloned().collect();
        let names = message.fields.iter().filter(|it| self.is_proto3_optional(it)).map(|field| {
            let mut name = format!("_{}", field.name.strip_prefix('_').unwrap_or(&field.name));
            while !taken.insert(name.clone()) {
                name.insert(0, 'X');
            }
            name
        });
        names.collect()
    }

    fn field(&self, scope: &str, it: &Field) -> Vec<u8> {
        let mut out = Fields::named(&it.name);
        out.nonempty(2, &it.extendee);
        out.integer(3, it.number);
        out.integer(4, it.label.unwrap_or(Label::Optional).into());
        out.integer(5, it.kind.unwrap_or(Type::Message).into());
        out.nonempty(6, &it.type_name);
        match &it.default {
            Some(Constant::Text(bytes)) if it.kind == Some(Type::Bytes) => {
                out.bytes(7, c_escape(bytes));
            }
            Some(Constant::Text(bytes)) => out.bytes(7, bytes.clone()),
            Some(Constant::Word(word)) => out.bytes(7, word.clone()),
            Some(Constant::Aggregate(_)) | None => {}
        }
        self.options(&mut out, 8, "Field", scope, &it.options);
        it.oneof.inspect(|index| out.integer(9, *index as i32));
        out.bytes(10, it.json_name());
        if self.is_proto3_optional(it) {
            out.integer(17, 1);
        }
        out.0
    }

    fn enumeration(&self, scope: &str, it: &Enum) -> Vec<u8> {
        let mut out = Fields::named(&it.name);
        for value in &it.values {
            let mut fields = Fields::named(&value.name);
            fields.integer(2, value.number);
            self.options(&mut fields, 3, "EnumValue", scope, &value.options);
            out.bytes(2, fields.0);
        }
        self.options(&mut out, 3, "Enum", scope, &it.options);
        it.reserved.ranges.iter().for_each(|it| out.bytes(4, Fields::range(it.0, it.1).0));
        it.reserved.names.iter().for_each(|name| out.bytes(5, name.clone()));
        out.visibility(6, it.visibility);
        out.0
    }

    fn service(&self, scope: &str, it: &Service) -> Vec<u8> {
        let mut out = Fields::named(&it.name);
        for method in &it.methods {
            let mut fields = Fields::named(&method.name);
            (2..).zip(&method.types).for_each(|(number, it)| fields.bytes(number, it.0.clone()));
            self.options(&mut fields, 4, "Method", scope, &method.options);
            let streams = (5..).zip(&method.types).filter(|(_, (_, is_stream))| *is_stream);
            streams.for_each(|(number, _)| fields.integer(number, 1));
            out.bytes(2, fields.0);
        }
        self.options(&mut out, 3, "Service", scope, &it.options);
        out.0
    }
}
