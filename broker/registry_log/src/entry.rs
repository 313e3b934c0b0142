//! The records of `_schemas`: JSON keys and values as Confluent's registry writes them.
//!
//! Compaction compares keys as bytes, so their fields keep Confluent's order.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::context::Context;
use crate::guid::Guid;
use crate::json_text::JsonText;

/// Confluent's hosted service has others.
const TENANT: &str = "default";

/// The fields of a `CONFIG` value other than the subject, such as `compatibilityLevel`.
pub type Settings = Map<String, Value>;

/// What a schema id stands for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Definition {
    /// `None` is Avro.
    pub schema_type: Option<String>,
    #[serde(default, deserialize_with = "or_default")]
    pub references: Vec<Reference>,
    pub metadata: Option<JsonText>,
    pub rule_set: Option<JsonText>,
    pub schema: String,
}

/// A schema's reference to a version of a subject.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Reference {
    pub name: String,
    /// Relative to the context of the schema.
    pub subject: String,
    pub version: i32,
}

impl Reference {
    /// The subject, for a schema in `context`.
    pub fn target(&self, context: Context<'_>) -> Cow<'_, str> {
        context.resolve(&self.subject)
    }
}

/// One version of a subject.
#[derive(Clone, Debug, Default)]
pub struct Version {
    pub subject: String,
    pub version: i32,
    pub id: i32,
    pub definition: Definition,
    pub deleted: bool,
    /// Fields that only other registries use. They survive a soft deletion.
    pub other: BTreeMap<String, JsonText>,
    /// A cache for the layer that parses schemas: hashes of the plain and the normalized form.
    pub fingerprints: OnceLock<[u64; 2]>,
    pub(crate) guid: OnceLock<Guid>,
}

impl Version {
    pub fn context(&self) -> Context<'_> {
        Context::of(&self.subject)
    }
}

/// A record. A subject of `None` means the default context, and another `None` is a tombstone.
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
    /// The highest id of a context so far, which must outlive its schema. It is the value of a
    /// `NOOP` record, which other registries skip.
    IdMax {
        context: String,
        id: i32,
    },
    /// Confluent's registry searches only the contexts that have this record.
    Context {
        name: String,
        exists: bool,
    },
}

#[derive(Default, Serialize, Deserialize)]
struct Key {
    keytype: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tenant: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    context: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    #[serde(default)]
    magic: u8,
}

impl Entry {
    /// Whether it names a context other than the default. Nodes below format version 7 ignore such
    /// a record or cannot follow it.
    pub fn uses_contexts(&self) -> bool {
        let is_other = |subject: &str| !Context::of(subject).is_default();
        match self {
            Entry::Schema { subject, value, .. } => {
                let mut references = value.iter().flat_map(|it| &it.definition.references);
                is_other(subject) || references.any(|it| is_other(&it.subject))
            }
            Entry::Config { subject, value } => {
                let alias = value.as_ref().and_then(|it| it.get("alias")?.as_str());
                subject.as_deref().into_iter().chain(alias).any(is_other)
            }
            Entry::Mode { subject, .. } | Entry::ClearSubject { subject } => {
                subject.as_deref().is_some_and(is_other)
            }
            Entry::DeleteSubject { subject, .. } => is_other(subject),
            Entry::IdMax { context, .. } => !Context(context).is_default(),
            Entry::Context { .. } => true,
        }
    }

    /// The record's key and value.
    pub fn encode(&self) -> (Vec<u8>, Option<Vec<u8>>) {
        let scoped = |subject: Option<&String>, mut fields: Settings| {
            fields.extend(subject.map(|subject| ("subject".to_owned(), json!(subject))));
            to_bytes(&fields)
        };
        let field = |name: &str, value: Value| Settings::from_iter([(name.to_owned(), value)]);
        let scope;
        let (keytype, subject, version, value) = match self {
            Entry::Schema { subject, version, value } => {
                let value = value.as_ref().map(|it| it.to_json().into_bytes());
                ("SCHEMA", Some(subject), Some(*version), value)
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
            Entry::IdMax { context, id } => {
                scope = Context(context).scope();
                ("NOOP", scope.as_ref(), None, Some(to_bytes(&json!({"idMax": id}))))
            }
            Entry::Context { name, exists } => {
                let (tenant, context) = (Some(TENANT.to_owned()), Some(name.clone()));
                let key = Key { keytype: "CONTEXT".to_owned(), tenant, context, ..Key::default() };
                let value = exists.then(|| to_bytes(&json!({"tenant": TENANT, "context": name})));
                return (to_bytes(&key), value);
            }
        };
        let (subject, magic) = (subject.cloned(), u8::from(version.is_some()));
        let key = Key { keytype: keytype.to_owned(), subject, version, magic, ..Key::default() };
        (to_bytes(&key), value)
    }

    /// `None` for a record that has no effect here: one that is malformed or of an unknown type.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Option<Entry> {
        let Key { keytype, context, subject, version, .. } = serde_json::from_slice(key).ok()?;
        let subject = subject.filter(|subject| !subject.is_empty());
        if keytype == "SCHEMA" {
            let (subject, version) = (subject?, version?);
            let mut value = value.map(Version::from_json).transpose().ok()?;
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
            "NOOP" => {
                let context = Context::of(subject.as_deref().unwrap_or_default()).0.to_owned();
                Entry::IdMax { context, id: number("idMax")? }
            }
            "CONTEXT" => Entry::Context { name: context?, exists: fields.is_some() },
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
