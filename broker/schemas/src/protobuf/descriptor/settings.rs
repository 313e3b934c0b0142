//! Turns the options message of a descriptor into options as the parser returns them.

use prost_reflect::prost::Message;
use prost_reflect::prost_types::UninterpretedOption;
use prost_reflect::text_format::FormatOptions;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, ReflectMessage, Value};

use crate::error::SchemaError;
use crate::protobuf::ast::{Constant, Setting};
use crate::protobuf::built_in;

pub(super) fn malformed(error: impl std::fmt::Display) -> SchemaError {
    SchemaError::invalid(format!("neither .proto text nor a file descriptor: {error}"))
}

/// `options` was decoded without extensions. Those that `extensions` lacks may be Confluent's.
pub(super) fn settings(
    options: &DynamicMessage,
    extensions: Option<&DescriptorPool>,
) -> Result<Vec<Setting>, SchemaError> {
    let mut settings = Vec::new();
    let Some(own) = extensions else {
        return collect(options, false, &mut settings).map(|()| settings);
    };
    let mut rest = options.encode_to_vec();
    let name = options.descriptor().full_name().to_owned();
    let types = [own, built_in::option_types()].map(|pool| pool.get_message_by_name(&name));
    let mut number = None;
    for message in types.into_iter().flatten() {
        let decoded = DynamicMessage::decode(message, &rest[..]).map_err(malformed)?;
        collect(&decoded, true, &mut settings)?;
        rest.clear();
        decoded.unknown_fields().for_each(|field| field.encode(&mut rest));
        number = decoded.unknown_fields().next().map(|field| field.number());
    }
    match number {
        Some(it) => {
            Err(SchemaError::invalid(format!("no imported file defines option number {it}")))
        }
        None => Ok(settings),
    }
}

fn collect(
    options: &DynamicMessage,
    keeps_unknown: bool,
    out: &mut Vec<Setting>,
) -> Result<(), SchemaError> {
    let fields = options.fields().map(|(it, value)| (it.name().to_owned(), it.kind(), value));
    let custom = options.extensions();
    let custom = custom.map(|(it, value)| (format!("({})", it.full_name()), it.kind(), value));
    for (name, kind, value) in fields.chain(custom) {
        for value in value.as_list().unwrap_or(std::slice::from_ref(value)) {
            out.push(match value {
                Value::Message(it) if name == "uninterpreted_option" => {
                    uninterpreted(it.transcode_to().map_err(malformed)?)?
                }
                _ => Setting {
                    path: vec![name.clone()],
                    value: constant(&kind, value, keeps_unknown),
                },
            });
        }
    }
    Ok(())
}

fn constant(kind: &Kind, value: &Value, keeps_unknown: bool) -> Constant {
    match value {
        Value::String(text) => Constant::Text(text.clone().into_bytes()),
        Value::Bytes(bytes) => Constant::Text(bytes.to_vec()),
        Value::Message(message) => {
            let format = FormatOptions::new().skip_unknown_fields(!keeps_unknown).expand_any(false);
            Constant::Aggregate(message.to_text_format_with_options(&format))
        }
        Value::EnumNumber(number) => {
            let known = kind.as_enum().and_then(|it| it.get_value(*number));
            Constant::Word(known.map_or(number.to_string(), |it| it.name().into()))
        }
        // Numbers and booleans print as they are.
        other => Constant::Word(other.to_string().to_lowercase()),
    }
}

fn uninterpreted(option: UninterpretedOption) -> Result<Setting, SchemaError> {
    if option.name.is_empty() {
        return Err(malformed("an option has no name"));
    }
    let path = option.name.into_iter().map(|part| match part.is_extension {
        true => format!("({})", part.name_part),
        false => part.name_part,
    });
    let word = (option.identifier_value)
        .or(option.positive_int_value.map(|it| it.to_string()))
        .or(option.negative_int_value.map(|it| it.to_string()))
        .or(option.double_value.map(|it| format!("{it:?}").to_lowercase()));
    let value = word.map(Constant::Word).or(option.string_value.map(Constant::Text));
    let aggregate = Constant::Aggregate(option.aggregate_value.unwrap_or_default());
    Ok(Setting { path: path.collect(), value: value.unwrap_or(aggregate) })
}
