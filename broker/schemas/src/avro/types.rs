//! An Avro schema as a graph of types, in which a named type exists once.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use crate::error::SchemaError;
use crate::json_text::{parse_schema, quote};
use crate::limits::{NAME_BYTES_MAX, UNION_BRANCHES_MAX};
use crate::schema::Dependency;

/// An index into [`Avro::types`].
pub(super) type TypeId = usize;

pub(crate) struct Avro {
    pub(super) types: Vec<Type>,
    pub(super) root: TypeId,
    /// The types before this one belong to dependencies.
    pub(super) first_own: TypeId,
    by_name: BTreeMap<String, TypeId>,
}

pub(super) struct Type {
    pub kind: Kind,
    /// The full name of a named type, otherwise the keyword, such as `int` or `array`.
    pub name: String,
    /// Full names.
    pub aliases: Vec<String>,
    /// All other attributes, such as `doc` and `logicalType`.
    pub attributes: Map<String, Value>,
}

pub(super) enum Kind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Record(Vec<Field>),
    Enum(Vec<String>),
    Fixed(usize),
    Array(TypeId),
    Map(TypeId),
    Union(Vec<TypeId>),
}

pub(super) struct Field {
    pub name: String,
    /// The name as a JSON key, with the colon.
    pub key: String,
    pub type_id: TypeId,
    pub aliases: Vec<String>,
    /// All other attributes, such as `doc` and `default`.
    pub attributes: Map<String, Value>,
}

impl Field {
    pub(super) fn default(&self) -> Option<&Value> {
        self.attributes.get("default")
    }
}

impl Type {
    pub(super) fn is_named(&self) -> bool {
        matches!(self.kind, Kind::Record(_) | Kind::Enum(_) | Kind::Fixed(_))
    }
}

/// The namespace and the simple name.
pub(super) fn split_name(full_name: &str) -> (&str, &str) {
    full_name.rsplit_once('.').unwrap_or(("", full_name))
}

impl Avro {
    pub(crate) fn parse(text: &str, dependencies: &[Dependency]) -> Result<Avro, SchemaError> {
        let (types, by_name) = (Vec::new(), BTreeMap::new());
        let mut avro = Avro { types, root: 0, first_own: 0, by_name };
        for dependency in dependencies {
            avro.add(parse_schema(&dependency.text)?, "")?;
            avro.first_own = avro.types.len();
        }
        avro.root = avro.add(parse_schema(text)?, "")?;
        Ok(avro)
    }

    fn add(&mut self, json: Value, namespace: &str) -> Result<TypeId, SchemaError> {
        match json {
            Value::String(name) => self.add_by_name(name, Map::new(), namespace),
            Value::Array(branches) => {
                SchemaError::check("the size of a union", branches.len(), UNION_BRANCHES_MAX)?;
                let branches = branches.into_iter().map(|branch| self.add(branch, namespace));
                let kind = Kind::Union(branches.collect::<Result<_, _>>()?);
                Ok(self.push(kind, "union".into(), Map::new()))
            }
            Value::Object(mut object) => {
                let keyword = take_text(&mut object, "type")?;
                let kind = match keyword.as_str() {
                    "record" | "error" | "enum" | "fixed" => {
                        return self.add_named(&keyword, object, namespace);
                    }
                    "array" => Kind::Array(self.add(take(&mut object, "items")?, namespace)?),
                    "map" => Kind::Map(self.add(take(&mut object, "values")?, namespace)?),
                    _ => return self.add_by_name(keyword, object, namespace),
                };
                Ok(self.push(kind, keyword, object))
            }
            other => Err(SchemaError::invalid(format!("{other} is not an Avro type"))),
        }
    }

    fn add_by_name(
        &mut self,
        name: String,
        attributes: Map<String, Value>,
        namespace: &str,
    ) -> Result<TypeId, SchemaError> {
        if let Some(kind) = primitive(&name) {
            return Ok(self.push(kind, name, attributes));
        }
        let known = self.by_name.get(&qualify(&name, namespace)?).or(self.by_name.get(&name));
        known.copied().ok_or_else(|| SchemaError::invalid(format!("type {name} is not defined")))
    }

    fn add_named(
        &mut self,
        keyword: &str,
        mut object: Map<String, Value>,
        enclosing: &str,
    ) -> Result<TypeId, SchemaError> {
        let own = object.remove("namespace");
        let namespace = own.as_ref().and_then(Value::as_str).unwrap_or(enclosing);
        let name = qualify(&take_text(&mut object, "name")?, namespace)?;
        let (namespace, _) = split_name(&name);
        // Registered before its fields, which may refer to it.
        let id = self.push(Kind::Null, name.clone(), Map::new());
        // Several documents may embed the same type, but each only once.
        let earlier = self.by_name.insert(name.clone(), id);
        if earlier.is_some_and(|earlier| earlier >= self.first_own) || primitive(&name).is_some() {
            return Err(SchemaError::invalid(format!("type {name} is defined twice")));
        }
        let kind = match keyword {
            "enum" => Kind::Enum(texts(take(&mut object, "symbols")?, "symbols")?),
            "fixed" => {
                let size = take(&mut object, "size")?.as_u64().filter(|size| *size < 1 << 31);
                let invalid = || SchemaError::invalid(format!("fixed {name} has an invalid size"));
                Kind::Fixed(size.ok_or_else(invalid)? as usize)
            }
            _ => {
                let Value::Array(fields) = take(&mut object, "fields")? else {
                    return Err(SchemaError::invalid("\"fields\" must be an array"));
                };
                let fields = fields.into_iter().map(|field| self.field(field, namespace));
                Kind::Record(fields.collect::<Result<_, _>>()?)
            }
        };
        let aliases = take_aliases(&mut object)?;
        let aliases = aliases.iter().map(|alias| qualify(alias, namespace));
        let aliases = aliases.collect::<Result<_, _>>()?;
        self.types[id] = Type { kind, name, aliases, attributes: object };
        Ok(id)
    }

    fn field(&mut self, json: Value, namespace: &str) -> Result<Field, SchemaError> {
        let Value::Object(mut object) = json else {
            return Err(SchemaError::invalid("a field must be an object"));
        };
        let name = take_text(&mut object, "name")?;
        SchemaError::check("the length of a name", name.len(), NAME_BYTES_MAX)?;
        let type_id = self.add(take(&mut object, "type")?, namespace)?;
        let key = quote(&name) + ":";
        Ok(Field { name, key, type_id, aliases: take_aliases(&mut object)?, attributes: object })
    }

    fn push(&mut self, kind: Kind, name: String, attributes: Map<String, Value>) -> TypeId {
        self.types.push(Type { kind, name, aliases: Vec::new(), attributes });
        self.types.len() - 1
    }
}

fn primitive(name: &str) -> Option<Kind> {
    Some(match name {
        "null" => Kind::Null,
        "boolean" => Kind::Boolean,
        "int" => Kind::Int,
        "long" => Kind::Long,
        "float" => Kind::Float,
        "double" => Kind::Double,
        "bytes" => Kind::Bytes,
        "string" => Kind::String,
        _ => return None,
    })
}

fn qualify(name: &str, namespace: &str) -> Result<String, SchemaError> {
    SchemaError::check("the length of a name", name.len() + namespace.len(), NAME_BYTES_MAX)?;
    Ok(match name.contains('.') || namespace.is_empty() {
        true => name.strip_prefix('.').unwrap_or(name).to_owned(),
        false => format!("{namespace}.{name}"),
    })
}

fn take(object: &mut Map<String, Value>, key: &str) -> Result<Value, SchemaError> {
    object.remove(key).ok_or_else(|| SchemaError::invalid(format!("\"{key}\" is missing")))
}

fn take_text(object: &mut Map<String, Value>, key: &str) -> Result<String, SchemaError> {
    match take(object, key)? {
        Value::String(text) => Ok(text),
        _ => Err(SchemaError::invalid(format!("\"{key}\" must be a string"))),
    }
}

fn take_aliases(object: &mut Map<String, Value>) -> Result<Vec<String>, SchemaError> {
    object.remove("aliases").map_or(Ok(Vec::new()), |aliases| texts(aliases, "aliases"))
}

fn texts(json: Value, key: &str) -> Result<Vec<String>, SchemaError> {
    serde_json::from_value(json)
        .map_err(|_| SchemaError::invalid(format!("\"{key}\" must be an array of strings")))
}
