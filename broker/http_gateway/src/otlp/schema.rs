//! Describes Protobuf messages, as far as validation, conversion and splitting need it.

pub(super) struct Message {
    pub name: &'static str,
    pub fields: &'static [Field],
}

pub(super) struct Field {
    pub number: u64,
    /// The name in JSON.
    pub name: &'static str,
    pub kind: Kind,
    pub is_repeated: bool,
    /// Whether a message that is too large is split at this field.
    pub is_part: bool,
}

#[derive(Clone, Copy)]
pub(super) enum Kind {
    Text,
    Bytes,
    /// A trace or span id: empty, or this many bytes.
    Id(usize),
    Number(Number),
    Nested(&'static Message),
}

/// The types that a repeated field may pack.
#[derive(Clone, Copy)]
pub(super) enum Number {
    Bool,
    Int32,
    /// An `Int32` whose values from 0 on have a name in JSON: the prefix and one of the words.
    Enum(&'static str, &'static [&'static str]),
    Uint32,
    Sint32,
    Int64,
    Uint64,
    Fixed32,
    Fixed64,
    Sfixed64,
    Double,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WireType {
    Varint = 0,
    Fixed64 = 1,
    Delimited = 2,
    Fixed32 = 5,
}

impl Message {
    pub fn field(&self, number: u64) -> Option<&'static Field> {
        self.fields.iter().find(|field| field.number == number)
    }
}

impl Kind {
    pub fn wire_type(self) -> WireType {
        use Number::*;
        match self {
            Kind::Text | Kind::Bytes | Kind::Id(_) | Kind::Nested(_) => WireType::Delimited,
            Kind::Number(Bool | Int32 | Enum(..) | Uint32 | Sint32 | Int64 | Uint64) => {
                WireType::Varint
            }
            Kind::Number(Fixed32) => WireType::Fixed32,
            Kind::Number(Fixed64 | Sfixed64 | Double) => WireType::Fixed64,
        }
    }
}

pub(super) const fn one(number: u64, name: &'static str, kind: Kind) -> Field {
    Field { number, name, kind, is_repeated: false, is_part: false }
}

pub(super) const fn many(number: u64, name: &'static str, kind: Kind) -> Field {
    Field { number, name, kind, is_repeated: true, is_part: false }
}

/// A list that may be spread over several copies of its message.
pub(super) const fn parts(number: u64, name: &'static str, of: &'static Message) -> Field {
    Field { number, name, kind: Kind::Nested(of), is_repeated: true, is_part: true }
}

/// A member of a `oneof`, whose own parts may be spread over several copies of the outer message.
pub(super) const fn variant(number: u64, name: &'static str, of: &'static Message) -> Field {
    Field { number, name, kind: Kind::Nested(of), is_repeated: false, is_part: true }
}
