//! A JSON Schema as a graph in which each node states one kind of constraint.
//!
//! A schema with several kinds becomes an [`Node::All`] of them, and a list of types a
//! [`Node::Choice`]. Annotations are dropped, except whether a property has a default.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use regex_lite::Regex;
use serde_json::{Map, Value};

use super::document::{Index, Located, id_of};
use super::rules::{BOUNDS, REFERENCE_KEYWORDS, TYPES};
use crate::error::SchemaError;

/// An index into [`Graph::nodes`].
pub(super) type NodeId = usize;
pub(super) const ANY: NodeId = 0;
pub(super) const NEVER: NodeId = 1;

pub(super) struct Graph {
    pub nodes: Vec<Node>,
    pub root: NodeId,
}

pub(super) enum Node {
    Any,
    Never,
    All(Vec<NodeId>),
    Choice {
        is_exclusive: bool,
        options: Vec<NodeId>,
    },
    Not(NodeId),
    /// `enum` or `const`, as JSON texts.
    Values(BTreeSet<String>),
    Typed(Box<Typed>),
    /// `if`, `then` and `else`.
    Conditional([NodeId; 3]),
    Contains {
        item: NodeId,
        /// With `maxContains`, matching more items can make an array invalid.
        has_maximum: bool,
    },
    PropertyNames(NodeId),
    /// A `$ref` to this URL.
    Metaschema(String),
}

#[derive(Default)]
pub(super) struct Typed {
    pub name: &'static str,
    /// By index in [`BOUNDS`].
    pub bounds: BTreeMap<usize, f64>,
    pub pattern: Option<String>,
    pub multiple_of: Option<f64>,
    pub has_unique_items: bool,
    /// Kafka Connect's `bytes`.
    pub is_connect_bytes: bool,
    /// The properties of an object, or the leading items of an array by index.
    pub members: BTreeMap<String, NodeId>,
    pub pattern_members: Vec<PatternMember>,
    /// All other properties or items.
    pub rest: NodeId,
    pub required: BTreeSet<String>,
    pub with_default: BTreeSet<String>,
    pub dependent_required: BTreeMap<String, BTreeSet<String>>,
    pub dependent_schemas: BTreeMap<String, NodeId>,
}

pub(super) struct PatternMember {
    pub pattern: String,
    pub regex: OnceLock<Option<Regex>>,
    pub node: NodeId,
}

impl Graph {
    pub(super) fn new<'a>(index: &Index<'a>, root: &'a Value) -> Result<Graph, SchemaError> {
        let nodes = vec![Node::Any, Node::Never];
        let mut builder = Builder { index, nodes, ids: BTreeMap::new(), queue: Vec::new() };
        if !root.is_object() && !root.is_boolean() {
            return Err(SchemaError::invalid("a JSON Schema must be an object or a boolean"));
        }
        let root = builder.id(root, root);
        while let Some((id, object, resource)) = builder.queue.pop() {
            let mut parts = builder.parts(object, resource)?;
            builder.nodes[id] = match parts.len() {
                0 | 1 => parts.pop().unwrap_or(Node::Any),
                _ => Node::All(parts.into_iter().map(|part| builder.push(part)).collect()),
            };
        }
        Ok(Graph { nodes: builder.nodes, root })
    }
}

type Object = Map<String, Value>;

struct Builder<'a, 'i> {
    index: &'i Index<'a>,
    nodes: Vec<Node>,
    ids: BTreeMap<*const Value, NodeId>,
    queue: Vec<(NodeId, &'a Object, &'a Value)>,
}

impl<'a> Builder<'a, '_> {
    fn push(&mut self, node: Node) -> NodeId {
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    /// The node of a subschema, which is built later.
    fn id(&mut self, value: &'a Value, resource: &'a Value) -> NodeId {
        let Value::Object(object) = value else { return if value == false { NEVER } else { ANY } };
        *self.ids.entry(std::ptr::from_ref(value)).or_insert_with(|| {
            let resource = if id_of(value).is_some() { value } else { resource };
            self.queue.push((self.nodes.len(), object, resource));
            self.nodes.push(Node::Any);
            self.nodes.len() - 1
        })
    }

    fn ids(&mut self, list: &'a Value, resource: &'a Value) -> Vec<NodeId> {
        list.as_array().into_iter().flatten().map(|value| self.id(value, resource)).collect()
    }

    fn parts(&mut self, object: &'a Object, resource: &'a Value) -> Result<Vec<Node>, SchemaError> {
        let mut parts = Vec::new();
        for (keyword, value) in object {
            parts.push(match keyword.as_str() {
                it if REFERENCE_KEYWORDS.contains(&it) => self.reference(value, resource)?,
                "allOf" => Node::All(self.ids(value, resource)),
                "anyOf" | "oneOf" => Node::Choice {
                    is_exclusive: keyword == "oneOf",
                    options: self.ids(value, resource),
                },
                "not" => Node::Not(self.id(value, resource)),
                "const" => Node::Values([value.to_string()].into()),
                "enum" => Node::Values(
                    value.as_array().into_iter().flatten().map(Value::to_string).collect(),
                ),
                "if" => Node::Conditional(
                    ["if", "then", "else"]
                        .map(|key| object.get(key).map_or(ANY, |it| self.id(it, resource))),
                ),
                "contains" => Node::Contains {
                    item: self.id(value, resource),
                    has_maximum: object.contains_key("maxContains"),
                },
                "propertyNames" => Node::PropertyNames(self.id(value, resource)),
                _ => continue,
            });
        }
        let mut typed: Vec<Node> = type_names(object)
            .map(|name| Node::Typed(Box::new(self.typed(name, object, resource))))
            .collect();
        if typed.len() > 1 {
            let options = typed.into_iter().map(|node| self.push(node)).collect();
            typed = vec![Node::Choice { is_exclusive: false, options }];
        }
        parts.append(&mut typed);
        Ok(parts)
    }

    fn reference(&mut self, url: &Value, from: &'a Value) -> Result<Node, SchemaError> {
        let text = url.as_str().unwrap_or_default();
        match self.index.resolve(text, from).filter(|_| url.is_string()) {
            Some(Located { value, resource }) => Ok(Node::All(vec![self.id(value, resource)])),
            // The metaschemas are built into the validator.
            None if boon::Draft::from_url(text.split('#').next().unwrap_or(text)).is_some() => {
                Ok(Node::Metaschema(text.to_owned()))
            }
            None => Err(SchemaError::invalid(format!(
                "$ref {url} is neither in the schema nor in its references"
            ))),
        }
    }

    fn typed(&mut self, name: &'static str, object: &'a Object, resource: &'a Value) -> Typed {
        let is_connect_bytes = object.get("connect.type").is_some_and(|it| it == "bytes");
        let mut typed = Typed { name, is_connect_bytes, ..Typed::default() };
        let family = if name == "integer" { "number" } else { name };
        for (index, bound) in BOUNDS.iter().enumerate().filter(|(_, it)| it.applies_to == family) {
            typed
                .bounds
                .extend(object.get(bound.keyword).and_then(Value::as_f64).map(|it| (index, it)));
        }
        let first_of = |keys: &[&str]| keys.iter().find_map(|key| object.get(*key));
        let entries = |key| object.get(key).and_then(Value::as_object).into_iter().flatten();
        let mut rest = None;
        match family {
            "string" => {
                typed.pattern = object.get("pattern").and_then(Value::as_str).map(Into::into)
            }
            "number" => typed.multiple_of = object.get("multipleOf").and_then(Value::as_f64),
            "array" => {
                typed.has_unique_items = object.get("uniqueItems").is_some_and(|it| it == true);
                let leading = first_of(&["prefixItems", "items"]);
                let leading = leading.map(|list| self.ids(list, resource)).unwrap_or_default();
                typed.members = (0usize..).map(|index| index.to_string()).zip(leading).collect();
                rest = match object.get("items") {
                    Some(Value::Array(_)) => first_of(&["additionalItems", "unevaluatedItems"]),
                    _ => first_of(&["items", "unevaluatedItems"]),
                };
            }
            "object" => {
                for (key, value) in entries("properties") {
                    typed.members.insert(key.clone(), self.id(value, resource));
                    typed.with_default.extend(value.get("default").map(|_| key.clone()));
                }
                for (pattern, value) in entries("patternProperties") {
                    let (pattern, node) = (pattern.clone(), self.id(value, resource));
                    typed.pattern_members.push(PatternMember {
                        pattern,
                        regex: OnceLock::new(),
                        node,
                    });
                }
                let keys = ["dependencies", "dependentRequired", "dependentSchemas"];
                for (key, value) in keys.into_iter().flat_map(entries) {
                    if value.is_array() {
                        typed.dependent_required.insert(key.clone(), texts(value));
                    } else {
                        typed.dependent_schemas.insert(key.clone(), self.id(value, resource));
                    }
                }
                typed.required = object.get("required").map(texts).unwrap_or_default();
                rest = first_of(&["additionalProperties", "unevaluatedProperties"]);
            }
            _ => {}
        }
        typed.rest = rest.map_or(ANY, |rest| self.id(rest, resource));
        typed
    }
}

/// The types that `type` lists, or else those that the keywords imply.
fn type_names(object: &Object) -> impl Iterator<Item = &'static str> {
    let applies = |(name, keywords): &&(&str, &[&str])| match object.get("type") {
        Some(Value::Array(names)) => names.iter().any(|it| it == name),
        Some(one) => one == name,
        None => {
            let bounds = BOUNDS.iter().filter(|it| it.applies_to == *name).map(|it| &it.keyword);
            bounds.chain(*keywords).any(|keyword| object.contains_key(*keyword))
        }
    };
    TYPES.iter().filter(applies).map(|(name, _)| *name)
}

fn texts(list: &Value) -> BTreeSet<String> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str).map(Into::into).collect()
}
