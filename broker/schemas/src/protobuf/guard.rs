//! Checks that run before the resolver, which recurses and copies without limits.

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};

use super::ast::{File, Message, Range, Reserved, qualify};
use crate::error::SchemaError;
use crate::limits::NAME_BYTES_MAX;

/// The resolver compares each field with each reserved range and name of its message.
const RESERVED_MAX: usize = 1_000;
/// The limit of `protoc`. The resolver looks for each type name in each enclosing package.
const PACKAGE_PARTS_MAX: usize = 101;
/// The resolver decodes the options that it gets with the file's own definition of these types, if
/// it has one, and panics unless the field with this number is a single `bool`.
const OPTION_TYPES: [(&str, i32); 3] = [
    ("google.protobuf.FieldOptions", 2),
    ("google.protobuf.MessageOptions", 7),
    ("google.protobuf.EnumOptions", 2),
];

pub(super) fn check_file(file: &File) -> Result<(), SchemaError> {
    let parts = file.package.split('.').count();
    SchemaError::check("the number of parts of the package", parts, PACKAGE_PARTS_MAX)?;
    check_scope(&file.package, &file.root)
}

fn check_scope(name: &str, scope: &Message) -> Result<(), SchemaError> {
    SchemaError::check("the length of a name", name.len(), NAME_BYTES_MAX)?;
    let extensions = scope.extension_ranges.iter().map(|(range, _)| *range);
    check_reserved(name, &scope.reserved, extensions)?;
    for it in &scope.enums {
        check_reserved(&it.name, &it.reserved, std::iter::empty())?;
        if it.values.is_empty() {
            return Err(SchemaError::invalid(format!("enum {} has no values", it.name)));
        }
    }
    for message in &scope.messages {
        let name = qualify(name, &message.name);
        check_option_type(&name, message)?;
        check_scope(&name, message)?;
    }
    Ok(())
}

fn check_option_type(name: &str, message: &Message) -> Result<(), SchemaError> {
    let Some((_, number)) = OPTION_TYPES.iter().find(|(it, _)| *it == name) else { return Ok(()) };
    match message.fields.iter().find(|field| field.number == *number) {
        Some(it) if it.kind == Some(Type::Bool) && it.label != Some(Label::Repeated) => Ok(()),
        _ => Err(SchemaError::invalid(format!("{name} is built in: field {number} is a bool"))),
    }
}

fn check_reserved(
    name: &str,
    reserved: &Reserved,
    extensions: impl Iterator<Item = Range>,
) -> Result<(), SchemaError> {
    let mut ranges: Vec<Range> = reserved.ranges.iter().copied().chain(extensions).collect();
    let what = "the number of reserved ranges and names in a type";
    SchemaError::check(what, ranges.len() + reserved.names.len(), RESERVED_MAX)?;
    ranges.sort_unstable();
    match ranges.windows(2).any(|pair| pair[1].0 <= pair[0].1) {
        true => Err(SchemaError::invalid(format!("ranges of numbers overlap in {name}"))),
        false => Ok(()),
    }
}
