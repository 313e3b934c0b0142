//! The records of `_schemas`: JSON keys and values as Confluent's registry writes them.
//!
//! Compaction compares keys as bytes, so their fields keep Confluent's order.

use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// The fields of a `CONFIG` value other than the subject, such as `compatibilityLevel`.
pub type Settings = Map<String, Value>;

/// What a schema id stands for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Definition {
    /// `None` is Avro.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema_type: Option<String>,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<Reference>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Value>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<Value>,
    pub schema: String,
}

/// A schema's reference to a version of a subject.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Reference {
    pub name: String,
    pub subject: String,
    pub version: i32,
}

/// One version of a subject.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Version {
    pub subject: String,
    pub version: i32,
    pub id: i32,
    #[serde(flatten)]
    pub definition: Definition,
    #[serde(default)]
    pub deleted: bool,
    /// Fields that only other registries use. They survive a soft deletion.
    #[serde(flatten)]
    pub other: Map<String, Value>,
    /// A cache for the layer that parses schemas: hashes of the plain and the normalized form.
    #[serde(skip)]
    pub fingerprints: OnceLock<[u64; 2]>,
}

/// A record. A subject of `None` means the whole registry, and another `None` is a tombstone.
#[derive(Clone, Debug)]
pub enum Entry {
    Schema {
        subject: String,
        version: i32,
        value: Option<Arc<Version>>,
    },
    Config {
        subject: Option<String>,
        value: Option<Settings>,
    },
    Mode {
        subject: Option<String>,
        value: Option<String>,
    },
    /// Soft deletes the versions up to this one.
    DeleteSubject {
        subject: String,
        version: Option<i32>,
    },
    /// Drops the soft deleted versions. Only older releases of Confluent's registry write it.
    ClearSubject {
        subject: Option<String>,
    },
    /// The highest id so far, which must outlive its schema. It is the value of a `NOOP` record,
    /// which other registries skip.
    IdMax(i32),
}

#[derive(Serialize, Deserialize)]
struct Key {
    keytype: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    #[serde(default)]
    magic: u8,
}

impl Entry {
    /// The record's key and value.
    pub fn encode(&self) -> (Vec<u8>, Option<Vec<u8>>) {
        let scoped = |subject: Option<&String>, mut fields: Settings| {
            fields.extend(subject.map(|subject| ("subject".to_owned(), json!(subject))));
            to_bytes(&fields)
        };
        let field = |name: &str, value: Value| Settings::from_iter([(name.to_owned(), value)]);
        let (keytype, subject, version, value) = match self {
            Entry::Schema { subject, version, value } => {
                ("SCHEMA", Some(subject), Some(*version), value.as_deref().map(to_bytes))
            }
            Entry::Config { subject, value } => {
                let value = value.clone().map(|settings| scoped(subject.as_ref(), settings));
                ("CONFIG", subject.as_ref(), None, value)
            }
            Entry::Mode { subject, value } => {
                let value =
                    value.as_ref().map(|it| scoped(subject.as_ref(), field("mode", json!(it))));
                ("MODE", subject.as_ref(), None, value)
            }
            Entry::DeleteSubject { subject, version } => {
                let value = version.map(|it| scoped(Some(subject), field("version", json!(it))));
                ("DELETE_SUBJECT", Some(subject), None, value)
            }
            Entry::ClearSubject { subject } => {
                let value = scoped(subject.as_ref(), Settings::new());
                ("CLEAR_SUBJECT", subject.as_ref(), None, Some(value))
            }
            Entry::IdMax(id) => ("NOOP", None, None, Some(to_bytes(&json!({"idMax": id})))),
        };
        let (subject, magic) = (subject.cloned(), u8::from(version.is_some()));
        (to_bytes(&Key { keytype: keytype.to_owned(), subject, version, magic }), value)
    }

    /// `None` for a record that has no effect here: one that is malformed, of an unknown type, or
    /// in a context other than the default, which has its own ids.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Option<Entry> {
        let Key { keytype, subject, version, .. } = serde_json::from_slice(key).ok()?;
        let subject = subject.filter(|subject| !subject.is_empty());
        if subject.as_ref().is_some_and(|subject| subject.starts_with(":.")) {
            return None;
        }
        if keytype == "SCHEMA" {
            let (subject, version) = (subject?, version?);
            let mut value: Option<Version> = value.map(serde_json::from_slice).transpose().ok()?;
            if let Some(value) = &mut value {
                (value.subject, value.version) = (subject.clone(), version);
                value.definition.schema_type.take_if(|name| name == "AVRO");
            }
            return Some(Entry::Schema { subject, version, value: value.map(Arc::new) });
        }
        let mut fields: Option<Settings> = value.map(serde_json::from_slice).transpose().ok()?;
        if let Some(fields) = &mut fields {
            fields.retain(|name, it| {
                !it.is_null() && !["subject", "offset", "ts"].contains(&&**name)
            });
        }
        let field = |name: &str| fields.as_ref()?.get(name);
        let number = |name: &str| i32::try_from(field(name)?.as_i64()?).ok();
        Some(match keytype.as_str() {
            "CONFIG" => Entry::Config { subject, value: fields },
            "MODE" => Entry::Mode {
                subject,
                value: field("mode").and_then(Value::as_str).map(Into::into),
            },
            "DELETE_SUBJECT" => {
                Entry::DeleteSubject { subject: subject?, version: number("version") }
            }
            "CLEAR_SUBJECT" if fields.is_some() => Entry::ClearSubject { subject },
            "NOOP" => Entry::IdMax(number("idMax")?),
            _ => return None,
        })
    }
}

fn to_bytes(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("all map keys are strings")
}

fn or_default<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Vec<Reference>, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}
