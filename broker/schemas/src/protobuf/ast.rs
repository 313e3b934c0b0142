//! A parsed `.proto` file.
//!
//! The messages of a scope are in `protoc`'s order, which includes the types that map and group
//! fields declare.

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};

pub(super) const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Syntax {
    #[default]
    Proto2,
    Proto3,
    /// An element of [`EDITIONS`].
    Edition(&'static str, i32),
}

/// The name of each edition, and its number in a descriptor.
pub(super) const EDITIONS: [(&str, i32); 2] = [("2023", 1000), ("2024", 1001)];

impl Syntax {
    pub(super) fn is_edition(self) -> bool {
        matches!(self, Syntax::Edition(..))
    }
}

#[derive(Clone, Default)]
pub(super) struct File {
    pub syntax: Syntax,
    pub package: String,
    pub imports: Vec<(ImportKind, String)>,
    /// The options, types and extensions of the file, as a message without a name or fields.
    pub root: Message,
    pub services: Vec<Service>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ImportKind {
    Plain,
    Public,
    Weak,
    /// Provides custom options and no types.
    Options,
}

#[derive(Clone, Default)]
pub(super) struct Message {
    pub name: String,
    pub form: Form,
    pub visibility: Visibility,
    pub options: Vec<Setting>,
    pub reserved: Reserved,
    pub fields: Vec<Field>,
    pub oneofs: Vec<Oneof>,
    pub extension_ranges: Vec<(Range, Vec<Setting>)>,
    pub messages: Vec<Message>,
    pub enums: Vec<Enum>,
    pub extensions: Vec<Field>,
}

/// How the text declares a message.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Form {
    #[default]
    Block,
    /// By a `map<K, V>` field.
    Map,
    /// The entry type of a map field as a `message` block, as Java prints a generated class.
    SpelledMap,
    Group,
}

impl Form {
    pub(super) fn is_map(self) -> bool {
        matches!(self, Form::Map | Form::SpelledMap)
    }
}

/// The numbers are those of a descriptor.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Visibility {
    #[default]
    Unset = 0,
    Local = 1,
    Export = 2,
}

/// The first and the last number.
pub(super) type Range = (i32, i32);

#[derive(Clone, Default)]
pub(super) struct Reserved {
    pub ranges: Vec<Range>,
    pub names: Vec<String>,
}

#[derive(Clone, Default)]
pub(super) struct Field {
    pub name: String,
    pub number: i32,
    /// As written. A map is repeated.
    pub label: Option<Label>,
    /// `None` for a message or enum until its name is resolved.
    pub kind: Option<Type>,
    /// Empty for a scalar.
    pub type_name: String,
    /// The index in its scope of the message that a map or group field declares.
    pub declares: Option<usize>,
    pub oneof: Option<usize>,
    /// Empty unless the field is an extension.
    pub extendee: String,
    pub default: Option<Constant>,
    pub json_name: Option<String>,
    pub options: Vec<Setting>,
}

#[derive(Clone, Default)]
pub(super) struct Oneof {
    pub name: String,
    pub options: Vec<Setting>,
}

#[derive(Clone, Default)]
pub(super) struct Enum {
    pub name: String,
    pub visibility: Visibility,
    pub options: Vec<Setting>,
    pub reserved: Reserved,
    pub values: Vec<EnumValue>,
}

#[derive(Clone)]
pub(super) struct EnumValue {
    pub name: String,
    pub number: i32,
    pub options: Vec<Setting>,
}

#[derive(Clone, Default)]
pub(super) struct Service {
    pub name: String,
    pub options: Vec<Setting>,
    pub methods: Vec<Method>,
}

#[derive(Clone)]
pub(super) struct Method {
    pub name: String,
    /// The request and the response: the type's name, and whether it is a stream.
    pub types: [(String, bool); 2],
    pub options: Vec<Setting>,
}

/// An option and its value.
#[derive(Clone)]
pub(super) struct Setting {
    /// The parts of the name, at least one. Those of extensions are in parentheses.
    pub path: Vec<String>,
    pub value: Constant,
}

#[derive(Clone, PartialEq)]
pub(super) enum Constant {
    /// An identifier, or a number in decimal; either may have a minus sign.
    Word(String),
    Text(Vec<u8>),
    /// The tokens between the braces.
    Aggregate(String),
}

/// The value of a built-in boolean option.
pub(super) fn flag(options: &[Setting], name: &str) -> Option<bool> {
    match &options.iter().find(|it| it.path == [name])?.value {
        Constant::Word(word) => word.parse().ok(),
        Constant::Text(_) | Constant::Aggregate(_) => None,
    }
}

/// The full name of an element of `scope`, without a leading dot.
pub(super) fn qualify(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}

impl Message {
    /// Whether it is the entry type of a map, or claims so and has the fields of one.
    pub(super) fn is_map_entry(&self) -> bool {
        let [key, value] = &self.fields[..] else { return false };
        let is_claimed = self.form.is_map() || flag(&self.options, "map_entry") == Some(true);
        is_claimed
            && key.type_name.is_empty()
            && !matches!(key.kind, Some(Type::Float | Type::Double | Type::Bytes))
            && (key.number, value.number) == (1, 2)
            && value.declares.is_none()
            && [key, value].iter().all(|field| field.label != Some(Label::Repeated))
    }

    /// Whether a block in it, at any depth, spells out the entry type of a map.
    pub(super) fn spells_maps(&self) -> bool {
        self.messages.iter().any(|it| it.form == Form::SpelledMap || it.spells_maps())
    }

    /// The number that `max` stands for in its ranges.
    pub(super) fn number_max(&self) -> i32 {
        match flag(&self.options, "message_set_wire_format") {
            Some(true) => i32::MAX - 1,
            _ => FIELD_NUMBER_MAX,
        }
    }
}

impl Field {
    pub(super) fn default_json_name(&self) -> String {
        camel_case(&self.name, false)
    }

    pub(super) fn json_name(&self) -> String {
        self.json_name.clone().unwrap_or_else(|| self.default_json_name())
    }

    /// The name of its entry type, if it is a map.
    pub(super) fn entry_name(&self) -> String {
        camel_case(&self.name, true) + "Entry"
    }
}

fn camel_case(name: &str, starts_upper: bool) -> String {
    let follows_underscore = std::iter::once(starts_upper).chain(name.chars().map(|c| c == '_'));
    let letters = name.chars().zip(follows_underscore).filter(|(c, _)| *c != '_');
    letters.map(|(c, is_upper)| if is_upper { c.to_ascii_uppercase() } else { c }).collect()
}
