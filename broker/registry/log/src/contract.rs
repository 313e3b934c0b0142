//! Compares the metadata and the rules of schemas.
//!
//! They are stored as they were sent. A Java client reads them into objects and prints those when
//! it looks the schema up: with defaults filled in, sets sorted, and unknown fields dropped.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use crate::entry::Definition;

pub(crate) const RULE_LISTS: [&str; 3] = ["migrationRules", "domainRules", "encodingRules"];
const METADATA_FIELDS: [&str; 3] = ["tags", "properties", "sensitive"];
const RULE_FIELDS: [&str; 5] = ["kind", "mode", "tags", "params", "disabled"];
const RULE_TEXTS: [&str; 6] = ["name", "doc", "type", "expr", "onSuccess", "onFailure"];

impl Definition {
    /// Whether `stored` has the metadata and the rules that this definition states.
    pub fn is_contract_of(&self, stored: &Definition) -> bool {
        // A field that is unknown here may matter to the client that sends it.
        let is_known = self.has_only_known_fields();
        let agree = |own: &Option<Value>, stored: &Option<Value>, read: fn(&Value) -> Value| {
            let stored = stored.as_ref().unwrap_or(&Value::Null);
            own.as_ref().is_none_or(|own| own == stored || is_known && read(own) == read(stored))
        };
        agree(&self.metadata, &stored.metadata, metadata)
            && agree(&self.rule_set, &stored.rule_set, rule_set)
    }

    fn has_only_known_fields(&self) -> bool {
        let has_only = |it: &Value, known: &[&[&str]]| {
            let mut keys = it.as_object().into_iter().flat_map(Map::keys);
            keys.all(|key| known.iter().any(|names| names.contains(&&**key)))
        };
        let rule_set = self.rule_set.as_ref().unwrap_or(&Value::Null);
        let mut rules = RULE_LISTS.iter().flat_map(|name| list(&rule_set[name]));
        self.metadata.iter().all(|it| has_only(it, &[&METADATA_FIELDS]))
            && has_only(rule_set, &[&RULE_LISTS, &["enableAt"]])
            && rules.all(|it| has_only(it, &[&RULE_FIELDS, &RULE_TEXTS]))
    }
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
