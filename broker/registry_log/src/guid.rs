//! Schema GUIDs. Unlike an id, a GUID is the same in every context and in every registry.
//!
//! It is the MD5 digest that Confluent's registry computes, so that records keep their meaning when
//! `_schemas` moves. That digest omits the schema type and the context of references. A version
//! whose digest already names another schema therefore stores a different one, in the field `md5`,
//! which both registries prefer.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use md5::{Digest, Md5};
use serde_json::Value;
use uuid::Uuid;

use crate::contract::{list, text};
use crate::entry::{Definition, Version};
use crate::json_text::JsonText;

const DIGEST_FIELD: &str = "md5";
/// The GUID that an import brought along.
pub(crate) const IMPORTED_FIELD: &str = "guid";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Guid(pub [u8; 16]);

impl Guid {
    pub fn parse(text: &str) -> Option<Guid> {
        Uuid::try_parse(text).ok().map(|uuid| Guid(uuid.into_bytes()))
    }

    pub(crate) fn of(definition: &Definition) -> Guid {
        let mut digest = Md5::new();
        digest.update(&definition.schema);
        for reference in &definition.references {
            digest.update(&reference.name);
            digest.update(&reference.subject);
            digest.update(reference.version.to_be_bytes());
        }
        if let Some(metadata) = definition.metadata.as_ref().map(JsonText::value) {
            digest.update([1]);
            add(&mut digest, &[&metadata["tags"], &metadata["properties"], &metadata["sensitive"]]);
        }
        if let Some(rule_set) = definition.rule_set.as_ref().map(JsonText::value) {
            digest.update([1]);
            for name in crate::contract::RULE_LISTS {
                list(&rule_set[name]).iter().for_each(|rule| add_rule(&mut digest, rule));
            }
            add(&mut digest, &[&rule_set["enableAt"]]);
        }
        Guid(digest.finalize().into())
    }

    /// The GUID in the further fields of a request. In a stored version that field means nothing,
    /// because release 0.2 kept it unchecked.
    pub(crate) fn requested(fields: &BTreeMap<String, JsonText>) -> Option<Guid> {
        Guid::parse(fields.get(IMPORTED_FIELD)?.value().as_str()?)
    }

    /// The GUID in the further fields of a stored version.
    fn stored(fields: &BTreeMap<String, JsonText>) -> Option<Guid> {
        let bytes = BASE64_STANDARD.decode(fields.get(DIGEST_FIELD)?.value().as_str()?).ok()?;
        bytes.try_into().ok().map(Guid)
    }

    /// Makes this the GUID of a new version.
    pub(crate) fn assign(self, version: &mut Version) {
        version.other.remove(IMPORTED_FIELD);
        if self != Guid::of(&version.definition) {
            let digest = JsonText::of(&BASE64_STANDARD.encode(self.0).into());
            version.other.insert(DIGEST_FIELD.to_owned(), digest);
        }
    }

    /// The one to try if this one is taken.
    pub(crate) fn next(self) -> Guid {
        Guid(Md5::digest(self.0).into())
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Uuid::from_bytes(self.0).fmt(f)
    }
}

impl Version {
    pub fn guid(&self) -> Guid {
        let compute = || Guid::stored(&self.other).unwrap_or_else(|| Guid::of(&self.definition));
        *self.guid.get_or_init(compute)
    }
}

fn add_rule(digest: &mut Md5, rule: &Value) {
    add(digest, &[&rule["name"], &rule["doc"]]);
    digest.update(rule["kind"].as_str().unwrap_or("TRANSFORM"));
    digest.update(rule["mode"].as_str().unwrap_or("WRITEREAD"));
    add(digest, &["type", "tags", "params", "expr", "onSuccess", "onFailure"].map(|it| &rule[it]));
    if text(&rule["disabled"]) == "true" {
        digest.update([1]);
    }
}

/// Adds strings, sets and maps in Java's order, which is that of UTF-16.
fn add(digest: &mut Md5, values: &[&Value]) {
    let units = |it: &str| it.encode_utf16().collect::<Vec<_>>();
    for value in values {
        if let Value::Object(members) = value {
            let mut members: Vec<_> = members.iter().collect();
            members.sort_by_cached_key(|(key, _)| units(key));
            for (key, member) in members {
                digest.update(key);
                add(digest, &[member]);
            }
        } else {
            let texts: Vec<Value> = list(value).iter().map(text).collect();
            let mut texts: Vec<&str> = texts.iter().filter_map(Value::as_str).collect();
            texts.sort_by_cached_key(|it| units(it));
            texts.dedup();
            texts.into_iter().for_each(|it| digest.update(it));
        }
    }
}
