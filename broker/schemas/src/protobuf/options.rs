//! Options: their text, and the three that affect how a file resolves.

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumOptions, FieldDescriptorProto, FieldOptions,
    FileDescriptorProto, MessageOptions, UninterpretedOption,
};

/// `name = value`.
pub(super) fn option_text(option: &UninterpretedOption) -> String {
    let parts = option.name.iter().map(|part| match part.is_extension {
        true => format!("({})", part.name_part),
        false => part.name_part.clone(),
    });
    let value = (option.identifier_value.clone())
        .or_else(|| option.positive_int_value.map(|it| it.to_string()))
        .or_else(|| option.negative_int_value.map(|it| it.to_string()))
        .or_else(|| option.double_value.map(|it| format!("{it:?}").to_lowercase()))
        .or_else(|| option.string_value.as_deref().map(string_literal))
        .unwrap_or_else(|| format!("{{ {} }}", option.aggregate_value()));
    format!("{} = {value}", parts.collect::<Vec<_>>().join("."))
}

pub(super) fn string_literal(bytes: &[u8]) -> String {
    let mut text = String::from('"');
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '"' | '\\' | '\n' | '\t' => text.extend(c.escape_default()),
                _ if c.is_ascii_control() => text += &format!("\\{:03o}", c as u8),
                _ => text.push(c),
            }
        }
        text.extend(chunk.invalid().iter().map(|byte| format!("\\{byte:03o}")));
    }
    text + "\""
}

fn flag(options: &[UninterpretedOption], name: &str) -> Option<bool> {
    let is_named = |it: &&UninterpretedOption| matches!(&it.name[..], [part] if !part.is_extension && part.name_part == name);
    options.iter().find(is_named)?.identifier_value().parse().ok()
}

/// Whether the message is the entry type of a map field. Confluent's registry spells such types out
/// when it prints a descriptor.
pub(super) fn is_map_entry(message: &DescriptorProto) -> bool {
    let (Some(options), [key, value]) = (&message.options, &message.field[..]) else {
        return false;
    };
    let is_key = key.r#type.is_some()
        && !matches!(
            key.r#type(),
            Type::Float | Type::Double | Type::Bytes | Type::Group | Type::Message | Type::Enum
        );
    options.map_entry.or(flag(&options.uninterpreted_option, "map_entry")) == Some(true)
        && is_key
        && (key.number(), value.number()) == (1, 2)
        && [key, value].iter().all(|field| field.label() != Label::Repeated)
}

/// Removes all options but `map_entry`, `allow_alias` and `packed`.
pub(super) fn strip(file: &mut FileDescriptorProto) {
    (file.options, file.source_code_info) = (None, None);
    for service in &mut file.service {
        service.options = None;
        service.method.iter_mut().for_each(|method| method.options = None);
    }
    file.extension.iter_mut().for_each(strip_field);
    file.enum_type.iter_mut().for_each(strip_enum);
    file.message_type.iter_mut().for_each(strip_message);
}

fn strip_message(message: &mut DescriptorProto) {
    let entry = || MessageOptions { map_entry: Some(true), ..MessageOptions::default() };
    message.options = is_map_entry(message).then(entry);
    message.oneof_decl.iter_mut().for_each(|oneof| oneof.options = None);
    message.extension_range.iter_mut().for_each(|range| range.options = None);
    message.field.iter_mut().chain(&mut message.extension).for_each(strip_field);
    message.enum_type.iter_mut().for_each(strip_enum);
    message.nested_type.iter_mut().for_each(strip_message);
}

fn strip_field(field: &mut FieldDescriptorProto) {
    let options = field.options.take().unwrap_or_default();
    let packed = options.packed.or(flag(&options.uninterpreted_option, "packed"));
    field.options = packed.map(|_| FieldOptions { packed, ..FieldOptions::default() });
}

fn strip_enum(it: &mut EnumDescriptorProto) {
    let options = it.options.take().unwrap_or_default();
    let allow_alias = options.allow_alias.or(flag(&options.uninterpreted_option, "allow_alias"));
    it.options = allow_alias.map(|_| EnumOptions { allow_alias, ..EnumOptions::default() });
    it.value.iter_mut().for_each(|value| value.options = None);
}
