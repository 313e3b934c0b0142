//! Checks that run before the parser and the resolver, which recurse and copy without limits.

use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};

use crate::error::SchemaError;
use crate::limits::{NAME_BYTES_MAX, PROTOBUF_DEPTH_MAX};

/// The resolver compares each field with each reserved range and name of its message.
const RESERVED_MAX: usize = 1_000;
/// The resolver would decode the options of other files with a redefinition of these.
const OPTION_TYPES: [&str; 3] = [
    ".google.protobuf.FieldOptions",
    ".google.protobuf.MessageOptions",
    ".google.protobuf.EnumOptions",
];

/// Checks the nesting and the length of identifiers, outside comments and strings.
pub(super) fn check_text(text: &str) -> Result<(), SchemaError> {
    let (mut rest, mut depth, mut name_bytes) = (text.as_bytes(), 0usize, 0);
    while let Some(byte) = rest.split_off_first() {
        match (byte, rest.first()) {
            (b'/', Some(b'/')) | (b'#', _) => rest = after(rest, b"\n"),
            (b'/', Some(b'*')) => rest = after(&rest[1..], b"*/"),
            (b'"' | b'\'', _) => {
                while let Some(next) =
                    rest.split_off_first().filter(|it| ![byte, &b'\n'].contains(it))
                {
                    if *next == b'\\' {
                        rest.split_off_first();
                    }
                }
            }
            (b'{' | b'[' | b'<', _) => (depth, name_bytes) = (depth + 1, 0),
            (b'}' | b']' | b'>', _) => (depth, name_bytes) = (depth.saturating_sub(1), 0),
            (b';' | b',' | b':' | b'=', _) => name_bytes = 0,
            _ => name_bytes += usize::from(!byte.is_ascii_whitespace()),
        }
        SchemaError::check("the nesting depth", depth, PROTOBUF_DEPTH_MAX)?;
        SchemaError::check("the length of a name", name_bytes, NAME_BYTES_MAX)?;
    }
    Ok(())
}

fn after<'a>(text: &'a [u8], end: &[u8]) -> &'a [u8] {
    text.windows(end.len()).position(|it| it == end).map_or(&[], |at| &text[at + end.len()..])
}

pub(super) fn check_file(file: &FileDescriptorProto) -> Result<(), SchemaError> {
    check_scope(&format!(".{}", file.package()), &file.message_type, &file.enum_type)
}

fn check_scope(
    scope: &str,
    messages: &[DescriptorProto],
    enums: &[EnumDescriptorProto],
) -> Result<(), SchemaError> {
    SchemaError::check("the length of a name", scope.len(), NAME_BYTES_MAX)?;
    for it in enums {
        let ranges = it.reserved_range.iter().map(|it| (it.start(), it.end()));
        check_reserved(it.name(), ranges.collect(), it.reserved_name.len())?;
        if it.value.is_empty() {
            return Err(SchemaError::invalid(format!("enum {} has no values", it.name())));
        }
    }
    for message in messages {
        let name = format!("{}.{}", scope.trim_end_matches('.'), message.name());
        if OPTION_TYPES.contains(&name.as_str()) {
            return Err(SchemaError::invalid(format!("{name} is built in")));
        }
        let reserved = message.reserved_range.iter().map(|it| (it.start(), it.end()));
        let extensions = message.extension_range.iter().map(|it| (it.start(), it.end()));
        let ranges = reserved.chain(extensions).map(|(start, end)| (start, end.saturating_sub(1)));
        check_reserved(&name, ranges.collect(), message.reserved_name.len())?;
        check_scope(&name, &message.nested_type, &message.enum_type)?;
    }
    Ok(())
}

/// The ranges include their ends.
fn check_reserved(
    name: &str,
    mut ranges: Vec<(i32, i32)>,
    names: usize,
) -> Result<(), SchemaError> {
    let what = "the number of reserved ranges and names in a type";
    SchemaError::check(what, ranges.len() + names, RESERVED_MAX)?;
    ranges.sort_unstable();
    match ranges.windows(2).any(|pair| pair[1].0 <= pair[0].1) {
        true => Err(SchemaError::invalid(format!("ranges of numbers overlap in {name}"))),
        false => Ok(()),
    }
}
