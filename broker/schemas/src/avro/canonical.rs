//! Prints an Avro schema with its keys in the order of Avro's Java library, which is what
//! Confluent's registry stores. Unlike Avro's Parsing Canonical Form, it keeps every attribute.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use super::types::{Avro, Field, Kind, Type, TypeId, split_name};
use crate::json_text::quote;

pub(crate) fn canonical(avro: &Avro, sort_aliases: bool) -> String {
    let mut printer = Printer { avro, sort_aliases, defined: BTreeSet::new(), out: String::new() };
    printer.print(avro.root, "");
    printer.out
}

struct Printer<'a> {
    avro: &'a Avro,
    sort_aliases: bool,
    defined: BTreeSet<TypeId>,
    out: String,
}

impl Printer<'_> {
    /// Recurses only as deep as the source text, because a type is defined at its first use.
    fn print(&mut self, id: TypeId, namespace: &str) {
        let it = &self.avro.types[id];
        if it.is_named() {
            match id >= self.avro.first_own && self.defined.insert(id) {
                true => self.define(it, namespace),
                false => self.out += &quote(relative(&it.name, namespace)),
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
        self.finish(&field.attributes, &FIRST, field.aliases.iter().map(String::as_str).collect());
    }

    /// Prints the remaining attributes and the aliases, and closes the object.
    fn finish(&mut self, all: &Map<String, Value>, printed: &[&str], mut aliases: Vec<&str>) {
        for key in all.keys().filter(|key| !printed.contains(&key.as_str())) {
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

    fn attribute(&mut self, attributes: &Map<String, Value>, key: &str) {
        if let Some(value) = attributes.get(key) {
            self.key(key);
            self.out += &value.to_string();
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

fn relative<'a>(full_name: &'a str, namespace: &str) -> &'a str {
    match split_name(full_name) {
        (own, name) if own == namespace => name,
        _ => full_name,
    }
}
