//! The value of a `SCHEMA` record.
//!
//! With flattened fields, serde would build a tree of the whole text, and a version that an earlier
//! release has stored could exhaust the memory of every node that loads it.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::entry::Version;
use crate::json_text::{JsonText, ObjectWriter};

/// The fields that are not among [`Version::other`].
const KNOWN_FIELDS: [&str; 9] = [
    "subject",
    "version",
    "id",
    "schemaType",
    "references",
    "metadata",
    "ruleSet",
    "schema",
    "deleted",
];

/// The known fields that are not part of the definition.
#[derive(Deserialize)]
struct Placement {
    subject: String,
    version: i32,
    id: i32,
    #[serde(default)]
    deleted: bool,
}

impl Version {
    /// # Errors
    /// If the value is malformed.
    pub fn from_json(json: &[u8]) -> Result<Version, serde_json::Error> {
        let Placement { subject, version, id, deleted } = serde_json::from_slice(json)?;
        let definition = serde_json::from_slice(json)?;
        let other = serde_json::Deserializer::from_slice(json).deserialize_map(OtherFields)?;
        Ok(Version { subject, version, id, definition, deleted, other, ..Version::default() })
    }

    pub(crate) fn to_json(&self) -> String {
        let (mut object, definition) = (ObjectWriter::default(), &self.definition);
        object.field("subject", &self.subject);
        object.field("version", &self.version);
        object.field("id", &self.id);
        if let Some(name) = &definition.schema_type {
            object.field("schemaType", name);
        }
        if !definition.references.is_empty() {
            object.field("references", &definition.references);
        }
        object.text("metadata", definition.metadata.as_ref());
        object.text("ruleSet", definition.rule_set.as_ref());
        object.field("schema", &definition.schema);
        object.field("deleted", &self.deleted);
        for (name, value) in &self.other {
            object.text(name, Some(value));
        }
        object.finish()
    }
}

struct OtherFields;

impl<'de> Visitor<'de> for OtherFields {
    type Value = BTreeMap<String, JsonText>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Self::Value, A::Error> {
        let mut other = BTreeMap::new();
        while let Some(name) = fields.next_key::<String>()? {
            if KNOWN_FIELDS.contains(&name.as_str()) {
                fields.next_value::<IgnoredAny>()?;
            } else {
                other.insert(name, fields.next_value()?);
            }
        }
        Ok(other)
    }
}
