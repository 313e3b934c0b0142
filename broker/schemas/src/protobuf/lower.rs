//! Translates a file of any syntax into the proto2 descriptor that the resolver gets.
//!
//! The resolver knows no editions, and rejects proto3 files that `protoc` accepts. In the result,
//! each field states its own encoding, and no other options remain. Proto2 cannot express implicit
//! presence, so `proto3_optional` carries it: false for implicit presence, true for a written
//! `optional` label.

use std::collections::BTreeSet;

use prost_reflect::prost_types::descriptor_proto::{ExtensionRange, ReservedRange};
use prost_reflect::prost_types::enum_descriptor_proto::EnumReservedRange;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumOptions, EnumValueDescriptorProto,
    FieldDescriptorProto, FieldOptions, FileDescriptorProto, MessageOptions, MethodDescriptorProto,
    OneofDescriptorProto, ServiceDescriptorProto,
};

use super::ast::{Constant, Enum, FIELD_NUMBER_MAX, Field, File, Message, Service, Syntax, flag};
use super::features::{Features, Presence};
use crate::error::SchemaError;

/// The result has no name and no imports.
pub(super) fn lower(file: &File) -> Result<FileDescriptorProto, SchemaError> {
    let root = message(&file.root, Features::of(file.syntax))?;
    Ok(FileDescriptorProto {
        package: Some(file.package.clone()).filter(|it| !it.is_empty()),
        message_type: root.nested_type,
        enum_type: root.enum_type,
        extension: root.extension,
        service: file.services.iter().map(service).collect(),
        ..Default::default()
    })
}

fn message(it: &Message, outer: Features) -> Result<DescriptorProto, SchemaError> {
    let mut features = outer.with(&it.options);
    features.is_delimited &= !it.is_map_entry();
    let by_oneof: Vec<_> = it.oneofs.iter().map(|oneof| features.with(&oneof.options)).collect();
    let fields = it.fields.iter().map(|it| field(it, it.oneof.map_or(features, |at| by_oneof[at])));
    let mut fields: Vec<_> = fields.collect();
    separate_json_names(it, &mut fields, features.syntax)?;
    let oneofs = it.oneofs.iter().map(|it| Some(it.name.clone()));
    let reserved = it.reserved.ranges.iter().map(|(first, last)| (Some(*first), Some(last + 1)));
    let extensions = it.extension_ranges.iter().map(|((first, last), _)| ExtensionRange {
        start: Some(*first.min(&FIELD_NUMBER_MAX)),
        end: Some(last + 1),
        options: None,
    });
    let entry = || MessageOptions { map_entry: Some(true), ..Default::default() };
    Ok(DescriptorProto {
        name: Some(it.name.clone()),
        field: fields,
        extension: it.extensions.iter().map(|it| field(it, features)).collect(),
        nested_type: it
            .messages
            .iter()
            .map(|it| message(it, features))
            .collect::<Result<_, _>>()?,
        enum_type: it.enums.iter().map(|it| enumeration(it, features)).collect::<Result<_, _>>()?,
        extension_range: extensions.collect(),
        oneof_decl: oneofs.map(|name| OneofDescriptorProto { name, options: None }).collect(),
        options: it.is_map_entry().then(entry),
        reserved_range: reserved.map(|(start, end)| ReservedRange { start, end }).collect(),
        reserved_name: Vec::new(),
    })
}

/// Only proto3 forbids two fields with one JSON name, but the resolver always does. The later field
/// gets a name that no record uses; it is still found by its own name.
fn separate_json_names(
    of: &Message,
    fields: &mut [FieldDescriptorProto],
    syntax: Syntax,
) -> Result<(), SchemaError> {
    let is_legacy = flag(&of.options, "deprecated_legacy_json_field_conflicts") == Some(true);
    let mut names = BTreeSet::new();
    for field in fields.iter_mut().filter(|field| !names.insert(field.json_name().to_owned())) {
        if syntax == Syntax::Proto3 && !is_legacy {
            let (message, name) = (&of.name, field.json_name());
            let reason = format!("two fields of {message} have the JSON name '{name}'");
            return Err(SchemaError::invalid(reason));
        }
        field.json_name = Some(format!("\0{}", field.name()));
    }
    Ok(())
}

fn field(it: &Field, outer: Features) -> FieldDescriptorProto {
    let features = outer.with(&it.options);
    let is_plain = it.label.is_none() && it.oneof.is_none() && it.extendee.is_empty();
    let label = match features.presence {
        Presence::Required if is_plain => Label::Required,
        _ => it.label.unwrap_or(Label::Optional),
    };
    let is_implicit = is_plain && features.presence == Presence::Implicit;
    // The resolver ignores the type if the name turns out to be that of an enum.
    let is_group = features.is_delimited && it.kind.is_none() && it.declares.is_none();
    let is_packed = flag(&it.options, "packed").unwrap_or(features.is_packed);
    let packed = || FieldOptions { packed: Some(true), ..Default::default() };
    let nonempty = |text: &String| Some(text.clone()).filter(|it| !it.is_empty());
    FieldDescriptorProto {
        name: Some(it.name.clone()),
        // Only the extensions of a message set have larger numbers, and those are not decoded.
        number: Some(it.number.min(FIELD_NUMBER_MAX)),
        label: Some(label.into()),
        r#type: if is_group { Some(Type::Group) } else { it.kind }.map(Type::into),
        type_name: nonempty(&it.type_name),
        extendee: nonempty(&it.extendee),
        // The parser has checked the defaults of scalars.
        default_value: match &it.default {
            Some(Constant::Word(value)) if it.kind.is_none() => Some(value.clone()),
            _ => None,
        },
        oneof_index: it.oneof.map(|index| index as i32),
        json_name: Some(it.json_name()),
        options: (is_packed && label == Label::Repeated).then(packed),
        proto3_optional: match it.label {
            Some(Label::Optional) => Some(true),
            _ => is_implicit.then_some(false),
        },
    }
}

fn enumeration(it: &Enum, outer: Features) -> Result<EnumDescriptorProto, SchemaError> {
    if outer.with(&it.options).is_enum_open && it.values.first().is_some_and(|it| it.number != 0) {
        return Err(SchemaError::invalid(format!("the first value of enum {} must be 0", it.name)));
    }
    let values = it.values.iter().map(|value| EnumValueDescriptorProto {
        name: Some(value.name.clone()),
        number: Some(value.number),
        options: None,
    });
    let reserved = it.reserved.ranges.iter().map(|(first, last)| (Some(*first), Some(*last)));
    let allow_alias = flag(&it.options, "allow_alias");
    Ok(EnumDescriptorProto {
        name: Some(it.name.clone()),
        value: values.collect(),
        options: allow_alias.map(|_| EnumOptions { allow_alias, ..Default::default() }),
        reserved_range: reserved.map(|(start, end)| EnumReservedRange { start, end }).collect(),
        reserved_name: Vec::new(),
    })
}

fn service(it: &Service) -> ServiceDescriptorProto {
    let methods = it.methods.iter().map(|method| MethodDescriptorProto {
        name: Some(method.name.clone()),
        input_type: Some(method.types[0].0.clone()),
        output_type: Some(method.types[1].0.clone()),
        ..Default::default()
    });
    ServiceDescriptorProto { name: Some(it.name.clone()), method: methods.collect(), options: None }
}
