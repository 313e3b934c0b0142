//! Turns a serialized descriptor into `.proto` text. Little is checked here, because the text is
//! parsed again.

use std::borrow::Cow;
use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::{DescriptorPool, DynamicMessage, Value};

use super::settings::{malformed, settings};
use crate::error::SchemaError;
use crate::limits::SCHEMA_BYTES_MAX;
use crate::protobuf::ast::{
    Constant, EDITIONS, Enum, EnumValue, Field, File, Form, ImportKind, Message, Method, Oneof,
    Range, Reserved, Service, Setting, Syntax, Visibility,
};
use crate::protobuf::built_in;
use crate::protobuf::guard::check_file;
use crate::protobuf::text::{Style, Tokens, print};

/// The bytes of a descriptor. `None` for `.proto` text, which is never valid Base64.
pub(in crate::protobuf) fn bytes_of(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text.trim()).ok()
}

/// Prints a descriptor. Custom options need `extensions`, a pool that defines them; without it they
/// are left out.
pub(in crate::protobuf) fn to_text(
    bytes: &[u8],
    extensions: Option<&DescriptorPool>,
) -> Result<String, SchemaError> {
    // The decoder limits the depth.
    let file = DynamicMessage::decode(built_in::descriptor_type("FileDescriptorProto"), bytes);
    let file = Node(&file.map_err(malformed)?);
    let reader = Reader { syntax: syntax(file)?, extensions };
    let file = File {
        syntax: reader.syntax,
        package: file.text("package"),
        imports: imports(file),
        root: reader.scope(file, "message_type", Vec::new())?,
        services: file.each("service", |it| reader.service(it))?,
    };
    check_file(&file)?;
    let text = print(&file, Style::AsWritten);
    SchemaError::check("the size of the descriptor as text", text.len(), SCHEMA_BYTES_MAX)?;
    Ok(text)
}

/// A message of `descriptor.proto`. A field that its type lacks reads as unset.
#[derive(Clone, Copy)]
struct Node<'a>(&'a DynamicMessage);

impl<'a> Node<'a> {
    fn get(self, name: &str) -> Option<&'a Value> {
        match self.0.get_field_by_name(name)? {
            Cow::Borrowed(value) => Some(value),
            Cow::Owned(_default) => None,
        }
    }

    fn optional_text(self, name: &str) -> Option<String> {
        self.get(name)?.as_str().map(str::to_owned)
    }

    fn text(self, name: &str) -> String {
        self.optional_text(name).unwrap_or_default()
    }

    fn number(self, name: &str) -> Option<i32> {
        self.get(name).and_then(|it| it.as_i32().or(it.as_enum_number()))
    }

    fn flag(self, name: &str) -> bool {
        self.get(name) == Some(&Value::Bool(true))
    }

    fn list(self, name: &str) -> &'a [Value] {
        self.get(name).and_then(Value::as_list).unwrap_or_default()
    }

    fn texts(self, name: &str) -> impl Iterator<Item = String> + use<'a> {
        self.list(name).iter().filter_map(Value::as_str).map(str::to_owned)
    }

    fn each<T>(
        self,
        name: &str,
        convert: impl FnMut(Node<'a>) -> Result<T, SchemaError>,
    ) -> Result<Vec<T>, SchemaError> {
        self.list(name).iter().filter_map(Value::as_message).map(Node).map(convert).collect()
    }

    /// `past` is 1 if the range excludes its end.
    fn range(self, past: i32) -> Range {
        (self.number("start").unwrap_or(0), self.number("end").unwrap_or(0).saturating_sub(past))
    }

    fn reserved(self, past: i32) -> Result<Reserved, SchemaError> {
        let ranges = self.each("reserved_range", |it| Ok(it.range(past)))?;
        Ok(Reserved { ranges, names: self.texts("reserved_name").collect() })
    }

    fn visibility(self) -> Visibility {
        let known = [Visibility::Local, Visibility::Export];
        known
            .into_iter()
            .find(|it| Some(*it as i32) == self.number("visibility"))
            .unwrap_or_default()
    }
}

fn syntax(file: Node<'_>) -> Result<Syntax, SchemaError> {
    let edition = EDITIONS.iter().find(|(_, number)| Some(*number) == file.number("edition"));
    match (&*file.text("syntax"), edition) {
        ("" | "proto2", _) => Ok(Syntax::Proto2),
        ("proto3", _) => Ok(Syntax::Proto3),
        ("editions", Some((name, number))) => Ok(Syntax::Edition(name, *number)),
        _ => Err(SchemaError::invalid("the descriptor has an unknown syntax or edition")),
    }
}

fn imports(file: Node<'_>) -> Vec<(ImportKind, String)> {
    let mut all: Vec<_> = file.texts("dependency").map(|it| (ImportKind::Plain, it)).collect();
    let kinds = [("public_dependency", ImportKind::Public), ("weak_dependency", ImportKind::Weak)];
    for (name, kind) in kinds {
        for index in file.list(name).iter().filter_map(Value::as_i32) {
            all.get_mut(index as usize).into_iter().for_each(|import| import.0 = kind);
        }
    }
    all.extend(file.texts("option_dependency").map(|it| (ImportKind::Options, it)));
    all
}

struct Reader<'a> {
    syntax: Syntax,
    extensions: Option<&'a DescriptorPool>,
}

impl Reader<'_> {
    fn options(&self, of: Node<'_>) -> Result<Vec<Setting>, SchemaError> {
        let options = of.get("options").and_then(Value::as_message);
        options.map_or(Ok(Vec::new()), |options| settings(options, self.extensions))
    }

    /// What files and messages have in common. Entry types become blocks, which the parser links.
    fn scope(
        &self,
        it: Node<'_>,
        messages: &str,
        fields: Vec<Field>,
    ) -> Result<Message, SchemaError> {
        let mut scope = Message {
            options: self.options(it)?,
            messages: it.each(messages, |it| self.message(it))?,
            enums: it.each("enum_type", |it| self.enumeration(it))?,
            extensions: it.each("extension", |it| self.field(it, 0))?,
            fields,
            ..Message::default()
        };
        let names = scope.messages.iter().map(|it| it.name.clone());
        let mut unused: BTreeMap<String, usize> = names.zip(0..).collect();
        for field in scope.fields.iter_mut().chain(&mut scope.extensions) {
            if field.kind == Some(Type::Group) {
                // Removed, so that one type cannot be printed many times.
                let index = unused.remove(field.type_name.rsplit('.').next().unwrap_or_default());
                let index = index.ok_or_else(|| malformed("a group has no type of its own"))?;
                (field.declares, scope.messages[index].form) = (Some(index), Form::Group);
            }
        }
        Ok(scope)
    }

    fn message(&self, it: Node<'_>) -> Result<Message, SchemaError> {
        let oneof = |it: Node<'_>| Ok(Oneof { name: it.text("name"), options: self.options(it)? });
        let oneofs = it.each("oneof_decl", oneof)?;
        let fields = it.each("field", |it| self.field(it, oneofs.len()))?;
        Ok(Message {
            name: it.text("name"),
            visibility: it.visibility(),
            reserved: it.reserved(1)?,
            oneofs,
            extension_ranges: it
                .each("extension_range", |it| Ok((it.range(1), self.options(it)?)))?,
            ..self.scope(it, "nested_type", fields)?
        })
    }

    fn field(&self, it: Node<'_>, oneof_count: usize) -> Result<Field, SchemaError> {
        let is_optional = it.flag("proto3_optional");
        let oneof = it.number("oneof_index").map(|index| index as usize);
        let oneof = oneof.filter(|index| *index < oneof_count && !is_optional);
        let label = match it.number("label").and_then(|it| Label::try_from(it).ok()) {
            label @ Some(Label::Repeated | Label::Required) => label,
            _ if is_optional || self.syntax == Syntax::Proto2 && oneof.is_none() => {
                Some(Label::Optional)
            }
            _ => None,
        };
        let kind = it.number("type").and_then(|it| Type::try_from(it).ok());
        let default = match (kind, it.optional_text("default_value")) {
            (Some(Type::String), Some(text)) => Some(Constant::Text(text.into_bytes())),
            (Some(Type::Bytes), Some(escaped)) => {
                Some(Constant::Text(Tokens::new(&format!("\"{escaped}\""))?.bytes()?))
            }
            (_, word) => word.map(Constant::Word),
        };
        Ok(Field {
            name: it.text("name"),
            number: it.number("number").unwrap_or(0),
            label,
            kind,
            type_name: it.text("type_name"),
            declares: None,
            oneof,
            extendee: it.text("extendee"),
            default,
            json_name: it.optional_text("json_name"),
            options: self.options(it)?,
        })
    }

    fn enumeration(&self, it: Node<'_>) -> Result<Enum, SchemaError> {
        let values = it.each("value", |it| {
            let number = it.number("number").unwrap_or(0);
            Ok(EnumValue { name: it.text("name"), number, options: self.options(it)? })
        })?;
        let (name, options, reserved) = (it.text("name"), self.options(it)?, it.reserved(0)?);
        Ok(Enum { name, visibility: it.visibility(), options, reserved, values })
    }

    fn service(&self, it: Node<'_>) -> Result<Service, SchemaError> {
        let methods = it.each("method", |it| {
            let types = [("input_type", "client_streaming"), ("output_type", "server_streaming")];
            let types = types.map(|(name, streams)| (it.text(name), it.flag(streams)));
            Ok(Method { name: it.text("name"), types, options: self.options(it)? })
        })?;
        Ok(Service { name: it.text("name"), options: self.options(it)?, methods })
    }
}
