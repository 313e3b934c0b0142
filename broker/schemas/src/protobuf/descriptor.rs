//! Turns a serialized `FileDescriptorProto`, as confluent-kafka's serializers register it, into
//! `.proto` text.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::uninterpreted_option::NamePart;
use prost_reflect::prost_types::{FileDescriptorProto, UninterpretedOption};
use prost_reflect::text_format::FormatOptions;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, ReflectMessage, Value};

use super::guard::check_file;
use super::print::print_file;
use crate::error::SchemaError;
use crate::limits::SCHEMA_BYTES_MAX;

/// The bytes of a descriptor. `None` for `.proto` text, which is never valid Base64.
pub(super) fn bytes_of(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text.trim()).ok()
}

/// Prints a descriptor. Custom options need `extensions`, a pool that defines them; without it they
/// are left out.
pub(super) fn to_text(
    bytes: &[u8],
    extensions: Option<&DescriptorPool>,
) -> Result<String, SchemaError> {
    let built_in = FileDescriptorProto::default().descriptor();
    let own = extensions.and_then(|pool| pool.get_file_by_name(built_in.parent_file().name()));
    let own = own.and_then(|file| file.parent_pool().get_message_by_name(built_in.full_name()));
    let mut file = DynamicMessage::decode(own.unwrap_or(built_in), bytes).map_err(malformed)?;
    uninterpret_all(&mut file, extensions.is_some())?;
    let file = file.transcode_to().map_err(malformed)?;
    check_file(&file)?;
    let text = print_file(&file, false, false);
    SchemaError::check("the size of the descriptor as text", text.len(), SCHEMA_BYTES_MAX)?;
    Ok(text)
}

pub(super) fn to_base64(file: &FileDescriptorProto) -> String {
    STANDARD.encode(file.encode_to_vec())
}

fn malformed(error: impl std::fmt::Display) -> SchemaError {
    SchemaError::invalid(format!("neither .proto text nor a file descriptor: {error}"))
}

/// The decoder has limited the depth.
fn uninterpret_all(element: &mut DynamicMessage, is_strict: bool) -> Result<(), SchemaError> {
    for (field, value) in element.fields_mut() {
        match value {
            Value::Message(options) if field.name() == "options" => {
                uninterpret(options, is_strict)?
            }
            Value::List(items) => {
                for item in items.iter_mut().filter_map(Value::as_message_mut) {
                    uninterpret_all(item, is_strict)?;
                }
            }
            _ => {}
        }
    }
    Ok(())
}

/// Replaces each option that is set by the form in which the parser returns it.
fn uninterpret(options: &mut DynamicMessage, is_strict: bool) -> Result<(), SchemaError> {
    if let Some(unknown) = options.unknown_fields().next().filter(|_| is_strict) {
        let reason = format!("no imported file defines option number {}", unknown.number());
        return Err(SchemaError::invalid(reason));
    }
    let name = |name: &str, is_extension| NamePart { name_part: name.to_owned(), is_extension };
    let fields = options.fields().map(|(it, value)| (name(it.name(), false), it.kind(), value));
    let custom =
        options.extensions().map(|(it, value)| (name(it.full_name(), true), it.kind(), value));
    let mut bytes = Vec::new();
    for (name, kind, value) in fields.chain(custom) {
        for value in value.as_list().unwrap_or(std::slice::from_ref(value)) {
            let option =
                UninterpretedOption { name: vec![name.clone()], ..option_of(&kind, value) };
            prost_reflect::prost::encoding::message::encode(UNINTERPRETED, &option, &mut bytes);
        }
    }
    *options = DynamicMessage::decode(options.descriptor(), &bytes[..]).map_err(malformed)?;
    Ok(())
}

/// The field number of `uninterpreted_option` in every options message.
const UNINTERPRETED: u32 = 999;

fn option_of(kind: &Kind, value: &Value) -> UninterpretedOption {
    let mut option = UninterpretedOption::default();
    match value {
        Value::String(text) => option.string_value = Some(text.clone().into_bytes()),
        Value::Bytes(bytes) => option.string_value = Some(bytes.to_vec()),
        Value::Message(message) => {
            let format = FormatOptions::new().skip_unknown_fields(false).expand_any(false);
            option.aggregate_value = Some(message.to_text_format_with_options(&format));
        }
        Value::EnumNumber(number) => {
            let known = kind.as_enum().and_then(|it| it.get_value(*number));
            option.identifier_value = Some(known.map_or(number.to_string(), |it| it.name().into()));
        }
        // Numbers and booleans print as they are.
        other => option.identifier_value = Some(other.to_string()),
    }
    option
}
