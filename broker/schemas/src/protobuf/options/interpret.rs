//! Encodes options as the fields of their options message, as `protoc` does.
//!
//! Whatever no imported file defines, or has a value of the wrong type, becomes an
//! `uninterpreted_option`. That applies to single keys, so one unknown key does not hide the tags
//! next to it from a client's rules. The resolver could interpret options too, but it rejects the
//! whole file for one of them.

use std::collections::BTreeMap;

use prost_reflect::prost::Message;
use prost_reflect::prost_types::UninterpretedOption;
use prost_reflect::prost_types::uninterpreted_option::NamePart;
use prost_reflect::{DescriptorPool, Kind, MessageDescriptor};

use super::literal::{Entry, Literal, entry_of, sort_keys};
use crate::protobuf::ast::{Setting, qualify};
use crate::protobuf::built_in;
use crate::protobuf::slot::{Slot, Wire};

/// The field number of `uninterpreted_option` in every options message.
const UNINTERPRETED: u32 = 999;

pub(in crate::protobuf) struct Interpreter<'a> {
    pub pool: &'a DescriptorPool,
    /// Also removes the differences that printing a schema again can cause.
    pub is_canonical: bool,
}

impl Interpreter<'_> {
    /// The fields of `google.protobuf.{element}Options`, for an element of `scope`.
    pub fn encode(&self, element: &str, scope: &str, settings: &[Setting]) -> Vec<u8> {
        let mut all = Literal::Message(settings.iter().map(entry_of).collect());
        if self.is_canonical {
            all.narrow_strings();
        }
        let message = built_in::descriptor_type(&format!("{element}Options"));
        let (mut bytes, mut rest) = self.message(&message, scope, all.entries().iter());
        // Not before they are resolved: `(a)` and `(p.a)` may be values of one repeated option.
        if self.is_canonical {
            sort_keys(&mut rest);
        }
        for entry in rest {
            Wire::Bytes(uninterpreted(entry).encode_to_vec()).write(UNINTERPRETED, &mut bytes);
        }
        bytes
    }

    /// The encoded fields, and the entries that remain.
    fn message<'e>(
        &self,
        message: &MessageDescriptor,
        scope: &str,
        entries: impl Iterator<Item = &'e Entry>,
    ) -> (Vec<u8>, Vec<Entry>) {
        let (mut bytes, mut rest) = (Vec::new(), Vec::new());
        let mut fields: BTreeMap<u32, (Slot, Vec<&Entry>)> = BTreeMap::new();
        for entry in entries {
            if let Some(slot) = self.find(message, scope, &entry.0) {
                fields.entry(slot.number).or_insert((slot, Vec::new())).1.push(entry);
            } else if let Some(any) = self.expanded_any(message, scope, entry) {
                bytes.extend(any);
            } else {
                rest.push(entry.clone());
            }
        }
        for (slot, entries) in fields.into_values() {
            let mut values = self.values(&slot, scope, entries, &mut rest);
            if slot.is_map && self.is_canonical {
                values.sort_unstable();
            }
            let count = if slot.is_repeated { values.len() } else { values.len().min(1) };
            slot.write(&values[values.len() - count..], &mut bytes);
        }
        (bytes, rest)
    }

    fn values(
        &self,
        slot: &Slot,
        scope: &str,
        mut entries: Vec<&Entry>,
        rest: &mut Vec<Entry>,
    ) -> Vec<Wire> {
        let mut values = Vec::new();
        if let Kind::Message(inner) = &slot.kind {
            let messages: Vec<_> =
                entries.extract_if(.., |it| matches!(it.1, Literal::Message(_))).collect();
            // The values of a singular field are merged.
            for parts in messages.chunk_by(|_, _| !slot.is_repeated) {
                let merged: Vec<_> = parts.iter().flat_map(|it| it.1.entries()).collect();
                let (bytes, unknown) = self.message(inner, scope, merged.into_iter());
                values.push(Wire::Bytes(bytes));
                if !unknown.is_empty() {
                    rest.push((parts[0].0.clone(), Literal::Message(unknown)));
                }
            }
        }
        for entry in entries {
            match scalar(&slot.kind, &entry.1) {
                Some(value) => values.push(value),
                None => rest.push(entry.clone()),
            }
        }
        values
    }

    fn find(&self, message: &MessageDescriptor, scope: &str, key: &str) -> Option<Slot> {
        let Some(name) = key.strip_prefix('[').and_then(|it| it.strip_suffix(']')) else {
            // The text format names a group by its type.
            let group =
                || message.get_field_by_name(&key.to_lowercase()).filter(|it| it.is_group());
            let field = message.get_field_by_name(key).or_else(group)?;
            return (field.name() != "uninterpreted_option").then(|| Slot::of(&field));
        };
        let outer = scope.rmatch_indices('.').map(|(end, _)| &scope[..end]);
        let scopes = std::iter::once(scope).chain(outer).filter(|_| !name.starts_with('.'));
        let mut names = scopes.chain([""]).map(|scope| qualify(scope, name));
        // Confluent's registry knows its own options in a file that does not import them.
        (names.find_map(|name| Slot::extension(self.pool, message, &name)))
            .or_else(|| Slot::extension(built_in::option_types(), message, name))
    }

    /// The fields of an `Any` that is written as `[host/type] { ... }`.
    fn expanded_any(&self, any: &MessageDescriptor, scope: &str, entry: &Entry) -> Option<Vec<u8>> {
        let url = entry.0.strip_prefix('[')?.strip_suffix(']')?;
        let message = self.pool.get_message_by_name(url.rsplit_once('/')?.1)?;
        let (Literal::Message(entries), "google.protobuf.Any") = (&entry.1, any.full_name()) else {
            return None;
        };
        let ((value, rest), mut bytes) =
            (self.message(&message, scope, entries.iter()), Vec::new());
        Wire::Bytes(url.into()).write(1, &mut bytes);
        if !value.is_empty() {
            Wire::Bytes(value).write(2, &mut bytes);
        }
        rest.is_empty().then_some(bytes)
    }
}

fn scalar(kind: &Kind, value: &Literal) -> Option<Wire> {
    let word = match (kind, value) {
        (Kind::Bytes, Literal::Text(bytes)) => return Some(Wire::Bytes(bytes.clone())),
        (Kind::String, Literal::Text(bytes)) => {
            return std::str::from_utf8(bytes).ok().map(|text| Wire::Bytes(text.into()));
        }
        (_, Literal::Word(word)) => word,
        // Java's printer quotes some numbers and names in a list.
        (_, Literal::Text(bytes)) => std::str::from_utf8(bytes).ok()?,
        (_, Literal::Message(_) | Literal::Malformed(_)) => return None,
    };
    // A descriptor's NaN is printed without its sign.
    let word = if word == "-nan" { "nan" } else { word };
    match (kind, word) {
        (Kind::Bool, "true" | "True" | "t" | "1") => Some(Wire::Varint(1)),
        (Kind::Bool, "false" | "False" | "f" | "0") => Some(Wire::Varint(0)),
        (Kind::Float, _) => Some(Wire::Fixed32((word.parse::<f64>().ok()? as f32).to_bits())),
        (Kind::Double, _) => Some(Wire::Fixed64(word.parse::<f64>().ok()?.to_bits())),
        (Kind::Enum(values), _) => {
            let named = values.get_value_by_name(word).map(|it| it.number().into());
            Wire::integer(kind, named.or_else(|| word.parse().ok())?)
        }
        // Java prints the upper half of an unsigned type as negative numbers.
        (Kind::Uint32 | Kind::Fixed32, _) if word.starts_with('-') => {
            Wire::integer(kind, (word.parse::<i32>().ok()? as u32).into())
        }
        (Kind::Uint64 | Kind::Fixed64, _) if word.starts_with('-') => {
            Wire::integer(kind, (word.parse::<i64>().ok()? as u64).into())
        }
        _ => Wire::integer(kind, word.parse().ok()?),
    }
}

fn uninterpreted((key, value): Entry) -> UninterpretedOption {
    let is_extension = key.starts_with('[');
    let name = vec![NamePart { name_part: key.trim_matches(['[', ']']).to_owned(), is_extension }];
    let mut option = UninterpretedOption { name, ..Default::default() };
    match value {
        Literal::Text(bytes) => option.string_value = Some(bytes),
        Literal::Message(_) | Literal::Malformed(_) => {
            option.aggregate_value = Some(value.to_text())
        }
        Literal::Word(word) => match (word.parse(), word.parse(), word.parse::<f64>()) {
            (Ok(number), ..) => option.positive_int_value = Some(number),
            (_, Ok(number), _) => option.negative_int_value = Some(number),
            (.., Ok(number)) if number.is_finite() => option.double_value = Some(number),
            _ => option.identifier_value = Some(word),
        },
    }
    option
}
