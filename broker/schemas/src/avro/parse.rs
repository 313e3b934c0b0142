//! Builds the graph of an Avro schema from its text.
//!
//! Like Avro's Java library, it accepts comments, a name before its definition, and a definition
//! that is repeated. The stored text has none of these, so that every other library reads it.

use std::collections::BTreeMap;

use super::canonical::check_depth;
use super::identity::structure;
use super::types::{Avro, Field, Kind, Type, TypeId, primitive, split_name};
use crate::error::SchemaError;
use crate::json_reader::{Syntax, read_schema};
use crate::json_text::quote;
use crate::json_value::{Json, Object, Style};
use crate::limits::{NAME_BYTES_MAX, UNION_BRANCHES_MAX};
use crate::schema::Dependency;

pub(crate) fn parse(text: &str, dependencies: &[Dependency]) -> Result<Avro, SchemaError> {
    let mut parser = Parser::default();
    for dependency in dependencies {
        parser.document(&dependency.text)?;
        parser.avro.first_own = parser.avro.types.len();
    }
    parser.avro.root = parser.document(text)?;
    if parser.has_early_use {
        check_depth(&parser.avro)?;
    }
    Ok(parser.avro)
}

#[derive(Default)]
struct Parser {
    avro: Avro,
    /// The places that are reserved for names that have been used but not yet defined.
    undefined: BTreeMap<String, TypeId>,
    has_early_use: bool,
    /// The structure of each type whose definition has been repeated.
    repeated: BTreeMap<TypeId, String>,
}

impl Parser {
    fn document(&mut self, text: &str) -> Result<TypeId, SchemaError> {
        let root = self.add(read_schema(text, Syntax::SchemaWithComments)?, "")?;
        match self.undefined.keys().next() {
            Some(name) => Err(SchemaError::invalid(format!("type {name} is not defined"))),
            None => Ok(root),
        }
    }

    fn add(&mut self, json: Json, namespace: &str) -> Result<TypeId, SchemaError> {
        match json {
            Json::String(name) => self.add_by_name(name, Object::new(), namespace),
            Json::Array(branches) => {
                SchemaError::check("the size of a union", branches.len(), UNION_BRANCHES_MAX)?;
                let branches = branches.into_iter().map(|branch| self.add(branch, namespace));
                let kind = Kind::Union(branches.collect::<Result<_, _>>()?);
                Ok(self.push(kind, "union".into(), Object::new()))
            }
            Json::Object(mut object) => {
                let keyword = take_text(&mut object, "type")?;
                let kind = match keyword.as_str() {
                    "record" | "error" | "enum" | "fixed" => {
                        return self.add_named(&keyword, *object, namespace);
                    }
                    "array" => Kind::Array(self.add(take(&mut object, "items")?, namespace)?),
                    "map" => Kind::Map(self.add(take(&mut object, "values")?, namespace)?),
                    _ => return self.add_by_name(keyword, *object, namespace),
                };
                Ok(self.push(kind, keyword, *object))
            }
            other => {
                let text = other.to_text(Style::STORED);
                Err(SchemaError::invalid(format!("{text} is not an Avro type")))
            }
        }
    }

    fn add_by_name(
        &mut self,
        name: String,
        attributes: Object,
        namespace: &str,
    ) -> Result<TypeId, SchemaError> {
        if let Some(kind) = primitive(&name) {
            return Ok(self.push(kind, name, attributes));
        }
        let (full_name, defined) = (qualify(&name, namespace)?, &self.avro.by_name);
        let known = defined.get(&full_name).or(defined.get(&name));
        if let Some(id) = known.or(self.undefined.get(&full_name)) {
            return Ok(*id);
        }
        let id = self.reserve(&full_name);
        self.undefined.insert(full_name, id);
        self.has_early_use = true;
        Ok(id)
    }

    fn add_named(
        &mut self,
        keyword: &str,
        mut object: Object,
        enclosing: &str,
    ) -> Result<TypeId, SchemaError> {
        let own = object.swap_remove("namespace");
        let namespace = own.as_ref().and_then(Json::as_str).unwrap_or(enclosing);
        let name = qualify(&take_text(&mut object, "name")?, namespace)?;
        let (namespace, _) = split_name(&name);
        // Registered before its fields, which may refer to it.
        let id = self.undefined.remove(&name).unwrap_or_else(|| self.reserve(&name));
        // A definition in a dependency gives way.
        let earlier = self.avro.by_name.get(&name).copied().filter(|it| *it >= self.avro.first_own);
        self.avro.by_name.insert(name.clone(), earlier.unwrap_or(id));
        let kind = match keyword {
            "enum" => Kind::Enum(texts(take(&mut object, "symbols")?, "symbols")?),
            "fixed" => {
                let size = take(&mut object, "size")?.as_integer::<i32>();
                let invalid = || SchemaError::invalid(format!("fixed {name} has an invalid size"));
                Kind::Fixed(size.and_then(|size| size.try_into().ok()).ok_or_else(invalid)?)
            }
            _ => {
                let Json::Array(fields) = take(&mut object, "fields")? else {
                    return Err(SchemaError::invalid("\"fields\" must be an array"));
                };
                let fields = fields.into_iter().map(|field| self.field(field, namespace));
                Kind::Record(fields.collect::<Result<_, _>>()?)
            }
        };
        let aliases = take_aliases(&mut object)?;
        let aliases = aliases.iter().map(|alias| qualify(alias, namespace));
        let aliases = aliases.collect::<Result<_, _>>()?;
        self.avro.types[id] = Type { kind, name: name.clone(), aliases, attributes: object };
        let differs = earlier.is_some_and(|earlier| {
            let first =
                self.repeated.entry(earlier).or_insert_with(|| structure(&self.avro, earlier));
            *first != structure(&self.avro, id)
        });
        if differs || primitive(&name).is_some() {
            return Err(SchemaError::invalid(format!("type {name} is defined twice")));
        }
        Ok(earlier.unwrap_or(id))
    }

    fn field(&mut self, json: Json, namespace: &str) -> Result<Field, SchemaError> {
        let Json::Object(mut object) = json else {
            return Err(SchemaError::invalid("a field must be an object"));
        };
        let name = take_text(&mut object, "name")?;
        SchemaError::check("the length of a name", name.len(), NAME_BYTES_MAX)?;
        let type_id = self.add(take(&mut object, "type")?, namespace)?;
        if matches!(self.avro.types[type_id].kind, Kind::Float | Kind::Double)
            && let Some(default) = object.get_mut("default")
            && let Some(number) = default.as_str().and_then(quoted_number)
        {
            *default = number;
        }
        let key = quote(&name) + ":";
        Ok(Field { name, key, type_id, aliases: take_aliases(&mut object)?, attributes: *object })
    }

    /// A named type that equals no real one.
    fn reserve(&mut self, full_name: &str) -> TypeId {
        self.push(Kind::Fixed(usize::MAX), full_name.to_owned(), Object::new())
    }

    fn push(&mut self, kind: Kind, name: String, attributes: Object) -> TypeId {
        self.avro.types.push(Type { kind, name, aliases: Vec::new(), attributes });
        self.avro.types.len() - 1
    }
}

/// Java reads a default such as `"1.5"` or `"0f"` as the number, and prints it as one.
fn quoted_number(text: &str) -> Option<Json> {
    let text = text.trim();
    let value: f64 = text.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(text).parse().ok()?;
    Some(Json::Number(serde_json::Number::from_f64(value)?.to_string()))
}

fn qualify(name: &str, namespace: &str) -> Result<String, SchemaError> {
    SchemaError::check("the length of a name", name.len() + namespace.len(), NAME_BYTES_MAX)?;
    Ok(match name.contains('.') || namespace.is_empty() {
        true => name.strip_prefix('.').unwrap_or(name).to_owned(),
        false => format!("{namespace}.{name}"),
    })
}

fn take(object: &mut Object, key: &str) -> Result<Json, SchemaError> {
    object.swap_remove(key).ok_or_else(|| SchemaError::invalid(format!("\"{key}\" is missing")))
}

fn take_text(object: &mut Object, key: &str) -> Result<String, SchemaError> {
    match take(object, key)? {
        Json::String(text) => Ok(text),
        _ => Err(SchemaError::invalid(format!("\"{key}\" must be a string"))),
    }
}

fn take_aliases(object: &mut Object) -> Result<Vec<String>, SchemaError> {
    object.swap_remove("aliases").map_or(Ok(Vec::new()), |aliases| texts(aliases, "aliases"))
}

fn texts(json: Json, key: &str) -> Result<Vec<String>, SchemaError> {
    let texts = match json {
        Json::Array(items) => items.iter().map(|it| it.as_str().map(Into::into)).collect(),
        _ => None,
    };
    texts.ok_or_else(|| SchemaError::invalid(format!("\"{key}\" must be an array of strings")))
}
