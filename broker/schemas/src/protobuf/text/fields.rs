//! Parses fields, and the types that map fields declare.

use std::collections::BTreeMap;

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};

use super::constants;
use super::parser::message;
use super::tokens::Tokens;
use crate::error::SchemaError;
use crate::protobuf::ast::{Constant, FIELD_NUMBER_MAX, Field, Form, Message, Setting, Syntax};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Place {
    Message,
    Oneof,
    Extend,
}

const LABELS: [(&str, Label); 3] =
    [("optional", Label::Optional), ("required", Label::Required), ("repeated", Label::Repeated)];

/// Parses a field. The type that it declares, if any, is added to `messages`.
pub(super) fn field(
    tokens: &mut Tokens<'_>,
    syntax: Syntax,
    place: Place,
    messages: &mut Vec<Message>,
) -> Result<Field, SchemaError> {
    let label = LABELS.iter().find(|(word, _)| tokens.is_at(word)).map(|(_, label)| *label);
    if label.is_some() {
        tokens.advance()?;
    }
    let is_map = tokens.is_at("map") && tokens.is_before("<");
    check_label(label, syntax, place, is_map).map_err(|reason| tokens.error(reason))?;
    let mut declared = None;
    let mut field = if is_map {
        declared = Some(map_entry(tokens, syntax)?);
        Field { label: Some(Label::Repeated), ..Field::default() }
    } else {
        Field { label, ..field_type(tokens)? }
    };
    field.name = tokens.identifier()?;
    tokens.expect("=")?;
    // The resolver checks an extension's number against the ranges of its message.
    let number_max = if place == Place::Extend { i32::MAX - 1 } else { FIELD_NUMBER_MAX };
    field.number = tokens.integer(1, number_max)?;
    field.options = constants::list(tokens)?;
    take_pseudo_options(&mut field, syntax).map_err(|reason| tokens.error(reason))?;
    if field.kind == Some(Type::Group) {
        if syntax != Syntax::Proto2 || !field.name.starts_with(|c: char| c.is_ascii_uppercase()) {
            return Err(tokens.error("a group needs proto2 and a name with a capital letter"));
        }
        let body = message(tokens, syntax, field.name.clone())?;
        declared = Some(Message { form: Form::Group, ..body });
        field.type_name = field.name.clone();
        field.name.make_ascii_lowercase();
    } else {
        tokens.expect(";")?;
    }
    if let Some(declared) = declared {
        if is_map {
            field.type_name = field.entry_name();
        }
        field.declares = Some(messages.len());
        messages.push(Message { name: field.type_name.clone(), ..declared });
    }
    Ok(field)
}

fn check_label(
    label: Option<Label>,
    syntax: Syntax,
    place: Place,
    is_map: bool,
) -> Result<(), &'static str> {
    match (label, place) {
        (None, Place::Message) if is_map => Ok(()),
        _ if is_map => Err("a map cannot have a label, be in a oneof or be an extension"),
        (None, Place::Oneof) => Ok(()),
        (Some(_), Place::Oneof) => Err("a field in a oneof cannot have a label"),
        (None, _) if syntax == Syntax::Proto2 => {
            Err("a proto2 field needs the label optional, required or repeated")
        }
        (Some(Label::Optional | Label::Required), _) if syntax.is_edition() => {
            Err("editions have features.field_presence in place of optional and required")
        }
        (Some(Label::Required), _) if syntax == Syntax::Proto3 || place == Place::Extend => {
            Err("a proto3 field or an extension cannot be required")
        }
        _ => Ok(()),
    }
}

fn field_type(tokens: &mut Tokens<'_>) -> Result<Field, SchemaError> {
    let name = tokens.dotted_name()?;
    let kind = Type::from_str_name(&format!("TYPE_{}", name.to_ascii_uppercase()))
        .filter(|kind| !matches!(kind, Type::Message | Type::Enum))
        .filter(|_| !name.contains(|c: char| c.is_ascii_uppercase()));
    let type_name = if kind.is_some() { String::new() } else { name };
    Ok(Field { kind, type_name, ..Field::default() })
}

fn map_entry(tokens: &mut Tokens<'_>, syntax: Syntax) -> Result<Message, SchemaError> {
    tokens.expect("map")?;
    tokens.expect("<")?;
    let key = field_type(tokens)?;
    tokens.expect(",")?;
    let value = field_type(tokens)?;
    let has_group = [&key, &value].iter().any(|it| it.kind == Some(Type::Group));
    let entry = entry_type(Form::Map, syntax, [key, value]);
    if has_group || !entry.is_map_entry() {
        return Err(tokens.error("a map needs an integer, bool or string key, and no group"));
    }
    tokens.expect(">").map(|()| entry)
}

fn entry_type(form: Form, syntax: Syntax, types: [Field; 2]) -> Message {
    let label = (syntax == Syntax::Proto2).then_some(Label::Optional);
    let fields = types.into_iter().zip([("key", 1), ("value", 2)]).map(|(it, (name, number))| {
        let (kind, type_name) = (it.kind, it.type_name);
        Field { name: name.to_owned(), number, label, kind, type_name, ..Field::default() }
    });
    Message { form, fields: fields.collect(), ..Message::default() }
}

/// Links each `repeated XEntry x` to its entry type, if a `message` block spells that out. Java
/// does not always capitalize the name as `protoc` does.
pub(super) fn link_spelled_maps(message: &mut Message, syntax: Syntax) {
    let entries = message.messages.iter().enumerate();
    let entries = entries.filter(|(_, it)| it.form == Form::Block && it.is_map_entry());
    let mut entries: BTreeMap<_, _> = entries.map(|(at, it)| (it.name.clone(), at)).collect();
    for field in message.fields.iter_mut().filter(|it| it.label == Some(Label::Repeated)) {
        let (scope, name) = field.type_name.rsplit_once('.').unwrap_or(("", &field.type_name));
        let is_local = name == field.type_name || scope.rsplit('.').next() == Some(&message.name);
        if is_local
            && name.eq_ignore_ascii_case(&field.entry_name())
            && let Some(index) = entries.remove(name)
            && let Ok(types) = std::mem::take(&mut message.messages[index].fields).try_into()
        {
            (field.type_name, field.declares) = (field.entry_name(), Some(index));
            let entry = entry_type(Form::SpelledMap, syntax, types);
            message.messages[index] = Message { name: field.entry_name(), ..entry };
        }
    }
}

/// `default` and `json_name` look like options but belong to the field itself.
fn take_pseudo_options(field: &mut Field, syntax: Syntax) -> Result<(), &'static str> {
    let mut take = |name: &str| {
        let index = field.options.iter().position(|it: &Setting| it.path == [name])?;
        Some(field.options.remove(index).value)
    };
    let (default, json_name) = (take("default"), take("json_name"));
    if let Some(name) = json_name {
        let Constant::Text(name) = name else { return Err("json_name needs a string") };
        field.json_name = Some(String::from_utf8(name).map_err(|_| "json_name needs UTF-8")?);
    }
    if let Some(default) = default {
        if syntax == Syntax::Proto3 || field.label == Some(Label::Repeated) {
            return Err("a proto3 field or a repeated field cannot have a default");
        }
        let default = default_value(field.kind, default);
        field.default = Some(default.ok_or("the default does not match the type of the field")?);
    }
    Ok(())
}

fn default_value(kind: Option<Type>, value: Constant) -> Option<Constant> {
    let word = match (kind, value) {
        (Some(Type::String | Type::Bytes), text @ Constant::Text(_)) => return Some(text),
        (_, Constant::Word(word)) => word,
        (_, Constant::Text(_) | Constant::Aggregate(_)) => return None,
    };
    let integer = |min: i128, max: i128| {
        word.parse().ok().filter(|it| (min..=max).contains(it)).map(|it: i128| it.to_string())
    };
    Some(Constant::Word(match kind {
        // Java prints such a default without quotes.
        Some(Type::Bytes) => return Some(Constant::Text(word.into_bytes())),
        Some(Type::String | Type::Group) => return None,
        Some(Type::Float | Type::Double) => match word.parse::<f64>().ok()? {
            // All of its digits would be an integer that is out of range.
            large if large.abs() >= u64::MAX as f64 => format!("{large:e}"),
            number => number.to_string().to_lowercase(),
        },
        Some(Type::Int32 | Type::Sint32 | Type::Sfixed32) => {
            integer(i32::MIN.into(), i32::MAX.into())?
        }
        Some(Type::Int64 | Type::Sint64 | Type::Sfixed64) => {
            integer(i64::MIN.into(), i64::MAX.into())?
        }
        Some(Type::Uint32 | Type::Fixed32) => integer(0, u32::MAX.into())?,
        Some(Type::Uint64 | Type::Fixed64) => integer(0, u64::MAX.into())?,
        Some(Type::Bool) => word.parse::<bool>().ok()?.to_string(),
        Some(Type::Message | Type::Enum) | None => word,
    }))
}
