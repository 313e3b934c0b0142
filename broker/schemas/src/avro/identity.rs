//! A text that is equal for two Avro schemas if Avro's Java library reads the same from both.
//!
//! It omits what that library drops, and does not show where a named type was defined: in place, or
//! in a reference. It lists the named types one after another, so its depth is that of the source.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::types::{Avro, Field, Kind, Type, TypeId, split_name};
use crate::json_text::quote;
use crate::json_value::{Json, Object, Style, by_value, is_integer, sorted};

/// The library reads these only on the types that they belong to, and drops them elsewhere.
const RESERVED: [&str; 8] =
    ["aliases", "fields", "items", "name", "namespace", "size", "symbols", "values"];
const STYLE: Style = Style { sort_keys: true, number };

pub(crate) fn identity(avro: &Avro, normalize: bool) -> String {
    let form = if normalize { Form::Normalized } else { Form::Plain };
    // Several documents may define one name. Unless they agree, the name does not identify a type.
    [Key::Name, Key::Id].into_iter().find_map(|key| list(avro, form, key)).unwrap_or_default()
}

/// A text that is equal for two definitions in one document if they differ at most in their
/// documentation and aliases.
pub(super) fn structure(avro: &Avro, id: TypeId) -> String {
    Writer::new(avro, Form::Structure, Key::Id).definition(id)
}

pub(super) fn has_conflicting_definitions(avro: &Avro) -> bool {
    list(avro, Form::Structure, Key::Name).is_none()
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Plain,
    /// Also ignores an empty `doc` on a type, and the digits that a `float` default cannot hold.
    Normalized,
    /// Ignores `doc` and `aliases`.
    Structure,
}

/// What tells named types apart.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Key {
    Name,
    Id,
}

/// `None` if two different definitions have one key.
fn list(avro: &Avro, form: Form, key: Key) -> Option<String> {
    let mut writer = Writer::new(avro, form, key);
    writer.usage(avro.root);
    let (root, mut definitions) = (std::mem::take(&mut writer.out), BTreeMap::new());
    while let Some((number, id)) = writer.pending.pop_front() {
        let text = writer.definition(id);
        if *definitions.entry(number).or_insert_with(|| text.clone()) != text {
            return None;
        }
    }
    Some(definitions.into_values().fold(root, |all, text| all + "\n" + &text))
}

struct Writer<'a> {
    avro: &'a Avro,
    form: Form,
    key: Key,
    /// Names are numbered in the order of their first use.
    numbers: BTreeMap<&'a str, usize>,
    used: BTreeSet<TypeId>,
    /// The number and the id of each type that is used but not yet written.
    pending: VecDeque<(usize, TypeId)>,
    out: String,
}

impl<'a> Writer<'a> {
    fn new(avro: &'a Avro, form: Form, key: Key) -> Writer<'a> {
        let (numbers, used, pending, out) = Default::default();
        Writer { avro, form, key, numbers, used, pending, out }
    }

    fn usage(&mut self, id: TypeId) {
        let it = &self.avro.types[id];
        if !it.is_named() {
            self.out += &it.name;
            return self.body(it);
        }
        let next = self.numbers.len();
        let number = match self.key {
            Key::Name => *self.numbers.entry(&it.name).or_insert(next),
            Key::Id => id,
        };
        if self.used.insert(id) {
            self.pending.push_back((number, id));
        }
        self.out += &format!("#{number};");
    }

    fn definition(&mut self, id: TypeId) -> String {
        let it = &self.avro.types[id];
        self.out = quote(&it.name);
        self.body(it);
        let namespace = split_name(&it.name).0;
        self.aliases(it.aliases.iter().map(|alias| match split_name(alias) {
            (own, name) if own == namespace => name.to_owned(),
            (own, name) => format!("{own}.{name}"),
        }));
        std::mem::take(&mut self.out)
    }

    fn body(&mut self, it: &Type) {
        self.out.push('(');
        match &it.kind {
            Kind::Record(fields) => fields.iter().for_each(|field| self.field(field)),
            Kind::Enum(symbols) => self.out += &format!("enum{symbols:?}"),
            Kind::Fixed(size) => self.out += &format!("fixed{size}"),
            Kind::Array(inner) | Kind::Map(inner) => self.usage(*inner),
            Kind::Union(branches) => branches.iter().for_each(|branch| self.usage(*branch)),
            _ => {}
        }
        self.out.push(')');
        let drops_empty_doc = self.form == Form::Normalized;
        self.attributes(&it.attributes, |key, value| match (key, &it.kind) {
            ("doc", _) if !it.is_named() || drops_empty_doc && value.as_str() == Some("") => None,
            ("default", Kind::Enum(_)) => it.default_symbol().map(quote),
            _ if RESERVED.contains(&key) => None,
            _ => Some(value.to_text(STYLE)),
        });
    }

    fn field(&mut self, field: &Field) {
        self.out += &field.key;
        self.usage(field.type_id);
        let kind = &self.avro.types[field.type_id].kind;
        let is_narrowed = self.form == Form::Normalized && matches!(kind, Kind::Float);
        self.attributes(&field.attributes, |key, value| match (key, value) {
            ("order", Json::String(order)) if order.eq_ignore_ascii_case("ascending") => None,
            ("order", Json::String(order)) => Some(quote(&order.to_ascii_lowercase())),
            ("default", Json::Number(text)) if is_narrowed => {
                Some(format!("{:e}", text.parse::<f64>().ok()? as f32))
            }
            _ => Some(value.to_text(STYLE)),
        });
        self.aliases(field.aliases.iter().cloned());
    }

    /// Writes the attributes for which `text` has one. A `doc` counts only if it is a string.
    fn attributes(&mut self, all: &Object, text: impl Fn(&str, &Json) -> Option<String>) {
        self.out.push('{');
        for (key, value) in sorted(all) {
            let is_dropped =
                key == "doc" && (self.form == Form::Structure || value.as_str().is_none());
            if !is_dropped && let Some(text) = text(key, value) {
                self.out += &format!("{}:{text},", quote(key));
            }
        }
        self.out.push('}');
    }

    fn aliases(&mut self, aliases: impl Iterator<Item = String>) {
        if self.form != Form::Structure {
            self.out += &format!("{:?}", aliases.collect::<BTreeSet<_>>());
        }
    }
}

/// The library keeps all digits of an integer, and reads any other number as a double.
fn number(text: &str) -> String {
    match text.parse::<f64>().ok().filter(|_| !is_integer(text)) {
        Some(zero) if zero == 0.0 && zero.is_sign_negative() => "-0".to_owned(),
        Some(double) => by_value(&format!("{double:e}")),
        None => by_value(text),
    }
}
