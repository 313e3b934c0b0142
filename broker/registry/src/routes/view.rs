//! Versions in requests and responses.

use std::ops::{Index, IndexMut};
use std::sync::Arc;

use registry_log::{Definition, JsonText, ObjectWriter, Store, Version};
use security::Operation::Describe;
use serde_json::{Value, json};

use crate::call::Call;
use crate::error::ApiError;
use crate::sources::{referenced_subjects, stored};

/// The JSON object of a schema in a response. Its metadata and rules are never parsed.
pub(super) struct View {
    fields: Value,
    metadata: Option<JsonText>,
    rule_set: Option<JsonText>,
}

impl View {
    pub(super) fn into_json(self) -> String {
        let mut object = ObjectWriter::default();
        for (name, value) in self.fields.as_object().into_iter().flatten() {
            object.field(name, value);
        }
        object.text("metadata", self.metadata.as_ref());
        object.text("ruleSet", self.rule_set.as_ref());
        object.finish()
    }
}

impl From<Value> for View {
    fn from(fields: Value) -> View {
        View { fields, metadata: None, rule_set: None }
    }
}

impl Index<&str> for View {
    type Output = Value;

    fn index(&self, name: &str) -> &Value {
        &self.fields[name]
    }
}

impl IndexMut<&str> for View {
    fn index_mut(&mut self, name: &str) -> &mut Value {
        &mut self.fields[name]
    }
}

/// The version number in a path; `None` is the latest.
pub(super) fn version_number(text: &str) -> Result<Option<i32>, ApiError> {
    match text.trim().parse() {
        Ok(number @ 1..) => Ok(Some(number)),
        Ok(-1) => Ok(None),
        _ if text.trim().eq_ignore_ascii_case("latest") => Ok(None),
        _ => Err(ApiError::InvalidVersion { text: text.to_owned() }),
    }
}

/// What an id stands for, in the format that the request asks for.
pub(super) fn definition(
    call: &Call<'_>,
    store: &Store,
    of: &Arc<Version>,
) -> Result<View, ApiError> {
    let Definition { schema_type, references, metadata, rule_set, schema } = of.definition.clone();
    let mut view = View { fields: json!({}), metadata, rule_set };
    view["schema"] = schema.into();
    if let Some(name) = schema_type {
        view["schemaType"] = name.into();
    }
    if !references.is_empty() {
        view["references"] = json!(references);
    }
    view["guid"] = of.guid().to_string().into();
    let formatted = match call.query.get("format") {
        Some("serialized") => call.worker.serialized(&stored(store, of)?)?,
        // Only Avro has this format. It shows the text of other subjects.
        Some("resolved") if of.definition.schema_type.is_none() => {
            for subject in referenced_subjects(store, of)? {
                // Audited, but the response must not name a subject that a hidden one refers to.
                call.authorize(Some(&subject), Describe)
                    .map_err(|_| ApiError::ReferenceDenied { id: of.id })?;
            }
            call.worker.resolved(&stored(store, of)?)?
        }
        _ => None,
    };
    if let Some(formatted) = formatted {
        view["schema"] = formatted.into();
    }
    Ok(view)
}

pub(super) fn version(call: &Call<'_>, store: &Store, of: &Arc<Version>) -> Result<View, ApiError> {
    let mut view = definition(call, store, of)?;
    view["subject"] = json!(of.subject);
    view["version"] = json!(of.version);
    view["id"] = json!(of.id);
    if of.deleted {
        view["deleted"] = json!(true);
    }
    Ok(view)
}
