//! Compares the metadata and the rules of schemas.
//!
//! They are stored as they were sent. A Java client reads them into objects and prints those when
//! it looks the schema up: with defaults filled in, sets sorted, and unknown fields dropped.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use crate::entry::Definition;
use crate::json_text::JsonText;

pub(crate) const RULE_LISTS: [&str; 3] = ["migrationRules", "domainRules", "encodingRules"];
const METADATA_FIELDS: [&str; 3] = ["tags", "properties", "sensitive"];
const RULE_FIELDS: [&str; 5] = ["kind", "mode", "tags", "params", "disabled"];
const RULE_TEXTS: [&str; 6] = ["name", "doc", "type", "expr", "onSuccess", "onFailure"];

impl Definition {
    /// Whether `stored` has the metadata and the rules that this definition states.
    pub fn is_contract_of(&self, stored: &Definition) -> bool {
        let is_stated = self.metadata.is_some() || self.rule_set.is_some();
        if !is_stated || (&self.metadata, &self.rule_set) == (&stored.metadata, &stored.rule_set) {
            return true;
        }
        let value = |text: &Option<JsonText>| text.as_ref().map(JsonText::value);
        let (own_metadata, own_rules) = (value(&self.metadata), value(&self.rule_set));
        // A field that is unknown here may matter to the client that sends it.
        let is_known = has_only_known_fields(own_metadata.as_ref(), own_rules.as_ref());
        let agree = |own: Option<Value>, stored: &Option<JsonText>, read: fn(&Value) -> Value| {
            own.is_none_or(|own| {
                let stored = value(stored).unwrap_or_default();
                own == stored || is_known && read(&own) == read(&stored)
            })
        };
        agree(own_metadata, &stored.metadata, metadata)
            && agree(own_rules, &stored.rule_set, rule_set)
    }
}

fn has_only_known_fields(metadata: Option<&Value>, rule_set: Option<&Value>) -> bool {
    let has_only = |it: &Value, known: &[&[&str]]| {
        let mut keys = it.as_object().into_iter().flat_map(Map::keys);
        keys.all(|key| known.iter().any(|names| names.contains(&&**key)))
    };
    let rule_set = rule_set.unwrap_or(&Value::Null);
    let mut rules = RULE_LISTS.iter().flat_map(|name| list(&rule_set[name]));
    metadata.is_none_or(|it| has_only(it, &[&METADATA_FIELDS]))
        && has_only(rule_set, &[&RULE_LISTS, &["enableAt"]])
        && rules.all(|it| has_only(it, &[&RULE_FIELDS, &RULE_TEXTS]))
}

fn metadata(it: &Value) -> Value {
    json!([map(&it["tags"], set), map(&it["properties"], text), set(&it["sensitive"])])
}

fn rule_set(it: &Value) -> Value {
    json!([
        RULE_LISTS.map(|name| list(&it[name]).iter().map(rule).collect::<Value>()),
        it["enableAt"]
    ])
}

fn rule(it: &Value) -> Value {
    json!([
        RULE_TEXTS.map(|name| if it[name] == "" { Value::Null } else { text(&it[name]) }),
        it["kind"].as_str().unwrap_or("TRANSFORM"),
        it["mode"].as_str().unwrap_or("WRITEREAD"),
        set(&it["tags"]),
        map(&it["params"], text),
        text(&it["disabled"]) == "true",
    ])
}

/// A number or a boolean becomes a string.
pub(crate) fn text(it: &Value) -> Value {
    if it.is_number() || it.is_boolean() { it.to_string().into() } else { it.clone() }
}

fn set(it: &Value) -> Value {
    json!(list(it).iter().map(|item| text(item).to_string()).collect::<BTreeSet<_>>())
}

/// Null is empty, and a value of another type is its only item.
pub(crate) fn list(it: &Value) -> &[Value] {
    match it {
        Value::Null => &[],
        Value::Array(items) => items,
        other => std::slice::from_ref(other),
    }
}

fn map(it: &Value, read: fn(&Value) -> Value) -> Value {
    match it {
        Value::Null => Map::new().into(),
        Value::Object(members) => members.iter().map(|(key, it)| (key.clone(), read(it))).collect(),
        other => other.clone(),
    }
}
