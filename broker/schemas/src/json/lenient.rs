//! Rewrites a JSON Schema that breaks its metaschema in a harmless way, so that `boon` compiles it.
//!
//! Confluent's registry does not apply the metaschema. It reads only the keywords that validate, in
//! the subschemas that can be reached. So does this rewrite. Each target of a `$ref` becomes a
//! document of its own, which makes every `$id` and anchor unnecessary.

use std::collections::{BTreeMap, BTreeSet};

use boon::Draft;
use serde_json::{Map, Value, json};

use super::document::{Index, JsonSchema, Located, id_of};
use super::rules::{BOUNDS, REFERENCE_KEYWORDS};
use crate::error::SchemaError;

pub(super) const DRAFT_7: &str = "http://json-schema.org/draft-07/schema#";
/// Keywords with a subschema, or a list of them.
const WITH_SUBSCHEMAS: [&str; 15] = [
    "additionalItems",
    "additionalProperties",
    "allOf",
    "anyOf",
    "contains",
    "else",
    "if",
    "items",
    "not",
    "oneOf",
    "prefixItems",
    "propertyNames",
    "then",
    "unevaluatedItems",
    "unevaluatedProperties",
];
/// Keywords with a subschema, or a list of names, for each property.
const BY_PROPERTY: [&str; 5] =
    ["dependencies", "dependentRequired", "dependentSchemas", "patternProperties", "properties"];
/// Other keywords whose type Confluent's registry checks, besides [`BOUNDS`].
const COPIED: [&str; 9] = [
    "const",
    "description",
    "format",
    "multipleOf",
    "pattern",
    "readOnly",
    "title",
    "uniqueItems",
    "writeOnly",
];

/// A schema for the validator.
pub(super) struct Resource {
    pub url: String,
    /// Its place in the source, for error messages.
    pub place: String,
    pub schema: Value,
}

/// The first resource is the root.
pub(super) fn rewrite(schema: &JsonSchema) -> Result<Vec<Resource>, SchemaError> {
    let (index, root) = (Index::new(&schema.documents)?, &schema.documents[0].1);
    let mut rewriter = Rewriter { index, targets: Vec::new(), numbers: BTreeMap::new() };
    rewriter.reference(Located { value: root, resource: root }, "#");
    // A first pass finds all targets. Without it, one inside another would be copied twice.
    let mut number = 0;
    while number < rewriter.targets.len() {
        rewriter.resource(number);
        number += 1;
    }
    Ok((0..number).map(|number| rewriter.resource(number)).collect())
}

struct Rewriter<'a> {
    index: Index<'a>,
    /// Each with the text of a `$ref` to it.
    targets: Vec<(Located<'a>, &'a str)>,
    numbers: BTreeMap<*const Value, usize>,
}

impl<'a> Rewriter<'a> {
    fn resource(&mut self, number: usize) -> Resource {
        let (target, place) = self.targets[number];
        let mut schema = self.keywords(target);
        if schema.is_object() {
            schema["$schema"] = self.draft(target).into();
        }
        Resource { url: url(number), place: place.to_owned(), schema }
    }

    /// In Confluent's registry, the URL without a version is not the latest draft.
    fn draft(&self, at: Located<'a>) -> &'a str {
        let url = self.index.document(at.resource).get("$schema").and_then(Value::as_str);
        url.filter(|url| url.contains("draft") && Draft::from_url(url).is_some()).unwrap_or(DRAFT_7)
    }

    fn reference(&mut self, target: Located<'a>, text: &'a str) -> Value {
        let number = self.numbers.entry(std::ptr::from_ref(target.value)).or_insert_with(|| {
            self.targets.push((target, text));
            self.targets.len() - 1
        });
        url(*number).into()
    }

    fn subschemas(&mut self, value: &'a Value, resource: &'a Value) -> Value {
        match (value, self.numbers.get(&std::ptr::from_ref(value))) {
            (Value::Array(list), _) => {
                list.iter().map(|it| self.subschemas(it, resource)).collect()
            }
            (Value::Object(_), Some(number)) => json!({"$ref": url(*number)}),
            _ => self.keywords(Located { value, resource }),
        }
    }

    fn keywords(&mut self, at: Located<'a>) -> Value {
        let Value::Object(object) = at.value else { return at.value.clone() };
        let resource = if id_of(at.value).is_some() { at.value } else { at.resource };
        // Up to draft 7, whose URLs have this form, a `$ref` replaces its siblings.
        let is_replaced = object.contains_key("$ref") && self.draft(at).contains("draft-0");
        let mut kept = Map::new();
        for (keyword, value) in object.iter().filter(|(it, _)| !is_replaced || *it == "$ref") {
            let keyword = keyword.as_str();
            let is_reference = REFERENCE_KEYWORDS.contains(&keyword);
            let value = match value {
                Value::String(text) if is_reference => match self.index.resolve(text, resource) {
                    Some(target) => self.reference(target, text),
                    None => value.clone(),
                },
                Value::Object(members) if BY_PROPERTY.contains(&keyword) => {
                    let members = members.iter().filter_map(|(name, it)| match it {
                        Value::Array(_) if keyword.starts_with("depend") => {
                            (*it != json!([])).then(|| (name.clone(), distinct(it)))
                        }
                        _ => Some((name.clone(), self.subschemas(it, resource))),
                    });
                    members.collect()
                }
                _ if WITH_SUBSCHEMAS.contains(&keyword) => self.subschemas(value, resource),
                _ if ["enum", "required", "type"].contains(&keyword) => distinct(value),
                _ if is_reference || is_copied(keyword) => value.clone(),
                _ => continue,
            };
            kept.insert(if is_reference { "$ref" } else { keyword }.to_owned(), value);
        }
        remove_idle_keywords(&mut kept);
        kept.into()
    }
}

fn url(number: usize) -> String {
    format!("schema:///{number}")
}

fn is_copied(keyword: &str) -> bool {
    let is_bound = BOUNDS.iter().any(|bound| bound.keyword == keyword);
    is_bound || COPIED.contains(&keyword) || BY_PROPERTY.contains(&keyword)
}

fn distinct(value: &Value) -> Value {
    let (Value::Array(items), mut seen) = (value, BTreeSet::new()) else { return value.clone() };
    items.iter().filter(|item| seen.insert(item.to_string())).cloned().collect()
}

/// Removes or respells what constrains nothing, or everything, and what a metaschema forbids.
fn remove_idle_keywords(schema: &mut Map<String, Value>) {
    let mut remove_empty = |keyword: &str| {
        schema.get(keyword).is_some_and(|it| *it == json!([])) && schema.remove(keyword).is_some()
    };
    let [.., has_no_items] = ["required", "allOf", "prefixItems", "items"].map(&mut remove_empty);
    if ["enum", "type", "anyOf", "oneOf"].map(remove_empty).contains(&true) {
        schema.insert("not".to_owned(), json!({}));
    }
    if has_no_items && let Some(rest) = schema.remove("additionalItems") {
        schema.insert("items".to_owned(), if rest == false { json!({"not": {}}) } else { rest });
    }
    for (flag, bound) in [("exclusiveMinimum", "minimum"), ("exclusiveMaximum", "maximum")] {
        if schema.get(flag).is_some_and(Value::is_boolean) && !schema.contains_key(bound) {
            schema.remove(flag);
        }
    }
    for keyword in ["minItems", "minLength", "minProperties"] {
        if schema.get(keyword).and_then(Value::as_i64).is_some_and(i64::is_negative) {
            schema.remove(keyword);
        }
    }
}
