//! Prints an Avro schema with its keys in the order of Avro's Java library, which is what
//! Confluent's registry stores. Unlike Avro's Parsing Canonical Form, it keeps every attribute.

use std::collections::BTreeSet;

use super::identity::has_conflicting_definitions;
use super::types::{Avro, Field, Kind, Type, TypeId, primitive, split_name};
use crate::error::SchemaError;
use crate::json_reader::{Syntax, read_schema};
use crate::json_text::quote;
use crate::json_value::{Object, Style, sorted};
use crate::limits::JSON_DEPTH_MAX;

/// The text to store. It has only the names of the types that references define.
pub(crate) fn canonical(avro: &Avro, sort_aliases: bool) -> String {
    Printer::run(avro, sort_aliases, false).out
}

/// The schema with the definitions of its references in place.
pub(crate) fn resolved(avro: &Avro) -> Result<String, SchemaError> {
    if has_conflicting_definitions(avro) {
        return Err(SchemaError::invalid("the references define one name in different ways"));
    }
    Printer::run(avro, false, true).checked()
}

/// A type is defined at its first use. If the source uses a name before it defines it, the stored
/// text can therefore be nested more deeply.
pub(super) fn check_depth(avro: &Avro) -> Result<(), SchemaError> {
    read_schema(&Printer::run(avro, false, false).checked()?, Syntax::Schema).map(drop)
}

struct Printer<'a> {
    avro: &'a Avro,
    sort_aliases: bool,
    inlines_references: bool,
    defined: BTreeSet<&'a str>,
    depth: usize,
    deepest: usize,
    out: String,
}

impl<'a> Printer<'a> {
    fn run(avro: &'a Avro, sort_aliases: bool, inlines_references: bool) -> Printer<'a> {
        let (defined, depth, deepest, out) = Default::default();
        let mut printer =
            Printer { avro, sort_aliases, inlines_references, defined, depth, deepest, out };
        printer.print(avro.root, "");
        printer
    }

    fn checked(self) -> Result<String, SchemaError> {
        SchemaError::check("the nesting depth", self.deepest - 1, JSON_DEPTH_MAX).map(|()| self.out)
    }

    fn print(&mut self, id: TypeId, namespace: &str) {
        self.depth += 1;
        self.deepest = self.deepest.max(self.depth);
        // A name is one level below the innermost array or object.
        if self.depth <= JSON_DEPTH_MAX + 1 {
            self.print_type(id, namespace);
        }
        self.depth -= 1;
    }

    fn print_type(&mut self, id: TypeId, namespace: &str) {
        let it = &self.avro.types[id];
        if it.is_named() {
            let is_shown = self.inlines_references || id >= self.avro.first_own;
            match is_shown && self.defined.insert(&it.name) {
                true => self.define(it, namespace),
                false => self.out += &quote(&self.reference(&it.name, namespace)),
            }
            return;
        }
        let (key, inner) = match &it.kind {
            Kind::Union(branches) => {
                return self.list(branches, |printer, branch| printer.print(*branch, namespace));
            }
            Kind::Array(items) => ("items", Some(*items)),
            Kind::Map(values) => ("values", Some(*values)),
            _ if it.attributes.is_empty() => return self.out.push_str(&quote(&it.name)),
            _ => ("", None),
        };
        self.out += &format!("{{\"type\":\"{}\"", it.name);
        if let Some(inner) = inner {
            self.key(key);
            self.print(inner, namespace);
        }
        self.finish(&it.attributes, &[], Vec::new());
    }

    /// The shortest name that finds this type from within `namespace`.
    fn reference(&self, full_name: &str, namespace: &str) -> String {
        let is_hidden = || {
            let namesake = self.avro.by_name.get_key_value(&format!("{namespace}.{full_name}"));
            namesake.is_some_and(|(name, id)| {
                *id < self.avro.first_own || self.defined.contains(&**name)
            })
        };
        match split_name(full_name) {
            (_, name) if primitive(name).is_some() => full_name.to_owned(),
            // Java finds a type without a namespace only by its plain name.
            ("", name) if !is_hidden() => name.to_owned(),
            _ => relative(full_name, namespace),
        }
    }

    fn define(&mut self, it: &Type, enclosing: &str) {
        let (namespace, name) = split_name(&it.name);
        let (keyword, key) = match it.kind {
            Kind::Record(_) => ("record", "fields"),
            Kind::Enum(_) => ("enum", "symbols"),
            _ => ("fixed", "size"),
        };
        self.out += &format!("{{\"type\":\"{keyword}\",\"name\":{}", quote(name));
        if namespace != enclosing {
            self.key("namespace");
            self.out += &quote(namespace);
        }
        self.attribute(&it.attributes, "doc");
        self.key(key);
        match &it.kind {
            Kind::Record(fields) => self.list(fields, |printer, it| printer.field(it, namespace)),
            Kind::Enum(symbols) => self.list(symbols, |printer, it| printer.out += &quote(it)),
            Kind::Fixed(size) => self.out += &size.to_string(),
            _ => {}
        }
        self.attribute(&it.attributes, "default");
        let aliases = it.aliases.iter().map(|alias| relative(alias, namespace)).collect();
        self.finish(&it.attributes, &["doc", "default"], aliases);
    }

    fn field(&mut self, field: &Field, namespace: &str) {
        const FIRST: [&str; 3] = ["doc", "default", "order"];
        self.out += &format!("{{\"name\":{},\"type\":", quote(&field.name));
        self.print(field.type_id, namespace);
        for key in FIRST {
            self.attribute(&field.attributes, key);
        }
        self.finish(&field.attributes, &FIRST, field.aliases.clone());
    }

    /// Prints the remaining attributes and the aliases, and closes the object.
    fn finish(&mut self, all: &Object, printed: &[&str], mut aliases: Vec<String>) {
        for (key, _) in sorted(all).into_iter().filter(|(key, _)| !printed.contains(&key.as_str()))
        {
            self.attribute(all, key);
        }
        if self.sort_aliases {
            aliases.sort_unstable();
        }
        if !aliases.is_empty() {
            self.key("aliases");
            self.list(&aliases, |printer, alias| printer.out += &quote(alias));
        }
        self.out.push('}');
    }

    fn attribute(&mut self, attributes: &Object, key: &str) {
        if let Some(value) = attributes.get(key) {
            self.key(key);
            value.print(Style::STORED, &mut self.out);
        }
    }

    fn key(&mut self, key: &str) {
        self.out += &format!(",{}:", quote(key));
    }

    fn list<T>(&mut self, items: &[T], print: impl Fn(&mut Self, &T)) {
        self.out.push('[');
        for (index, item) in items.iter().enumerate() {
            if index > 0 {
                self.out.push(',');
            }
            print(self, item);
        }
        self.out.push(']');
    }
}

fn relative(full_name: &str, namespace: &str) -> String {
    match split_name(full_name) {
        (own, name) if own == namespace => name.to_owned(),
        (own, name) => format!("{own}.{name}"),
    }
}
