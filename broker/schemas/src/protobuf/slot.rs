//! A field or extension of a resolved message, and how its values are written.

use prost_reflect::prost::encoding::{WireType, encode_key, encode_varint};
use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::{Cardinality, DescriptorPool, FieldDescriptor, Kind, MessageDescriptor};

/// A value as the wire format has it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Wire {
    Varint(u64),
    Fixed32(u32),
    Fixed64(u64),
    Bytes(Vec<u8>),
}

impl Wire {
    /// `None` unless `kind` is an integer or enum type whose range has `value`.
    pub(super) fn integer(kind: &Kind, value: i128) -> Option<Wire> {
        let zigzag = |value: i64| Wire::Varint(((value << 1) ^ (value >> 63)) as u64);
        let (int32, int64) = (i32::try_from(value).ok(), i64::try_from(value).ok());
        Some(match kind {
            Kind::Int32 | Kind::Enum(_) => Wire::Varint(i64::from(int32?) as u64),
            Kind::Int64 => Wire::Varint(int64? as u64),
            Kind::Uint32 => Wire::Varint(u32::try_from(value).ok()?.into()),
            Kind::Uint64 => Wire::Varint(value.try_into().ok()?),
            Kind::Sint32 => zigzag(int32?.into()),
            Kind::Sint64 => zigzag(int64?),
            Kind::Fixed32 => Wire::Fixed32(value.try_into().ok()?),
            Kind::Fixed64 => Wire::Fixed64(value.try_into().ok()?),
            Kind::Sfixed32 => Wire::Fixed32(int32? as u32),
            Kind::Sfixed64 => Wire::Fixed64(int64? as u64),
            Kind::Float | Kind::Double | Kind::Bool => return None,
            Kind::String | Kind::Bytes | Kind::Message(_) => return None,
        })
    }

    /// Writes the value as the field with this number.
    pub(super) fn write(&self, number: u32, out: &mut Vec<u8>) {
        let wire_type = match self {
            Wire::Varint(_) => WireType::Varint,
            Wire::Fixed32(_) => WireType::ThirtyTwoBit,
            Wire::Fixed64(_) => WireType::SixtyFourBit,
            Wire::Bytes(_) => WireType::LengthDelimited,
        };
        encode_key(number, wire_type, out);
        self.write_value(out);
    }

    fn write_value(&self, out: &mut Vec<u8>) {
        match self {
            Wire::Varint(value) => encode_varint(*value, out),
            Wire::Fixed32(value) => out.extend(value.to_le_bytes()),
            Wire::Fixed64(value) => out.extend(value.to_le_bytes()),
            Wire::Bytes(bytes) => {
                encode_varint(bytes.len() as u64, out);
                out.extend(bytes);
            }
        }
    }

    fn is_zero(&self) -> bool {
        match self {
            Wire::Varint(value) | Wire::Fixed64(value) => *value == 0,
            Wire::Fixed32(value) => *value == 0,
            Wire::Bytes(bytes) => bytes.is_empty(),
        }
    }
}

pub(super) struct Slot {
    pub number: u32,
    pub kind: Kind,
    pub is_repeated: bool,
    pub is_map: bool,
    is_packed: bool,
    is_group: bool,
    is_implicit: bool,
}

/// Whether the field's zero value is the same as no value.
pub(super) fn has_implicit_presence(field: &FieldDescriptor) -> bool {
    let FieldDescriptorProto { proto3_optional, .. } = field.field_descriptor_proto();
    let is_marked = *proto3_optional == Some(false) && field.kind().as_message().is_none();
    is_marked || !field.supports_presence()
}

impl Slot {
    pub(super) fn of(field: &FieldDescriptor) -> Slot {
        let is_repeated = field.cardinality() == Cardinality::Repeated;
        Slot {
            number: field.number(),
            kind: field.kind(),
            is_repeated,
            is_map: field.is_map(),
            is_packed: field.is_packed(),
            is_group: field.is_group(),
            is_implicit: !is_repeated
                && has_implicit_presence(field)
                && !field.parent_message().is_map_entry(),
        }
    }

    /// The extension of `message` that has this full name in `pool`.
    pub(super) fn extension(
        pool: &DescriptorPool,
        message: &MessageDescriptor,
        name: &str,
    ) -> Option<Slot> {
        let found = pool.get_extension_by_name(name)?;
        (found.containing_message().full_name() == message.full_name()).then(|| Slot {
            number: found.number(),
            kind: found.kind(),
            is_repeated: found.cardinality() == Cardinality::Repeated,
            is_map: found.is_map(),
            is_packed: found.is_packed(),
            is_group: found.is_group(),
            is_implicit: false,
        })
    }

    pub(super) fn write(&self, values: &[Wire], out: &mut Vec<u8>) {
        if self.is_packed && !values.is_empty() {
            let mut packed = Vec::new();
            values.iter().for_each(|value| value.write_value(&mut packed));
            return Wire::Bytes(packed).write(self.number, out);
        }
        for value in values {
            match value {
                Wire::Bytes(fields) if self.is_group => {
                    encode_key(self.number, WireType::StartGroup, out);
                    out.extend(fields);
                    encode_key(self.number, WireType::EndGroup, out);
                }
                _ if self.is_implicit && value.is_zero() => {}
                _ => value.write(self.number, out),
            }
        }
    }
}
