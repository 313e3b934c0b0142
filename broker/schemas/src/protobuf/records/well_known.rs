//! The types of `google.protobuf` that have their own form in JSON.

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use crate::error::RecordError;

pub(super) enum Shape {
    /// An object with the message's fields.
    Plain,
    /// The JSON of this one field: a wrapper, `Struct` or `ListValue`.
    Field(FieldDescriptor),
    /// A string that `prost-reflect` converts.
    Text,
    Value,
    Any,
}

pub(super) fn shape(message: &MessageDescriptor) -> Shape {
    match message.full_name().strip_prefix("google.protobuf.") {
        Some("Any") => Shape::Any,
        Some("Value") => Shape::Value,
        Some("Timestamp" | "Duration" | "FieldMask") => Shape::Text,
        Some(
            "Struct" | "ListValue" | "BoolValue" | "BytesValue" | "StringValue" | "FloatValue"
            | "DoubleValue" | "Int32Value" | "Int64Value" | "UInt32Value" | "UInt64Value",
        ) => message.get_field(1).filter(is_not_circular).map_or(Shape::Plain, Shape::Field),
        _ => Shape::Plain,
    }
}

/// A schema may define these types itself. With a single message in that field, converting one
/// could recurse without reading or writing any JSON.
fn is_not_circular(field: &FieldDescriptor) -> bool {
    field.is_list() || field.is_map() || field.kind().as_message().is_none()
}

/// Whether an `Any` has this type's JSON under the key `value`.
pub(super) fn is_wrapped_in_any(message: &MessageDescriptor) -> bool {
    !matches!(shape(message), Shape::Plain) || message.full_name() == "google.protobuf.Empty"
}

pub(super) fn is_null_value(kind: &Kind) -> bool {
    kind.as_enum().is_some_and(|it| it.full_name() == "google.protobuf.NullValue")
}

/// The type that the URL of an `Any` names.
pub(super) fn any_type(
    any: &MessageDescriptor,
    url: &str,
) -> Result<MessageDescriptor, RecordError> {
    let found = url.rsplit_once('/').and_then(|it| any.parent_pool().get_message_by_name(it.1));
    found.ok_or_else(|| RecordError::mismatch(format!("it has no message for the type '{url}'")))
}
