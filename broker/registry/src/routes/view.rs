//! Versions in requests and responses.

use std::sync::Arc;

use registry_log::{Store, Version};
use security::Operation::Describe;
use serde_json::{Value, json};

use crate::call::Call;
use crate::error::ApiError;
use crate::parsed::referenced_subjects;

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
) -> Result<Value, ApiError> {
    let mut view = json!(of.definition);
    view["guid"] = of.guid().to_string().into();
    let parsed = || call.registry.parsed.get(store, of);
    let formatted = match call.query.get("format") {
        Some("serialized") => parsed()?.serialized(),
        // Only Avro has this format. It shows the text of other subjects.
        Some("resolved") if of.definition.schema_type.is_none() => {
            for subject in referenced_subjects(store, of)? {
                // Audited, but the response must not name a subject that a hidden one refers to.
                call.authorize(Some(&subject), Describe)
                    .map_err(|_| ApiError::ReferenceDenied { id: of.id })?;
            }
            parsed()?.resolved()?
        }
        _ => None,
    };
    if let Some(formatted) = formatted {
        view["schema"] = formatted.into();
    }
    Ok(view)
}

pub(super) fn version(
    call: &Call<'_>,
    store: &Store,
    of: &Arc<Version>,
) -> Result<Value, ApiError> {
    let mut view = definition(call, store, of)?;
    view["subject"] = json!(of.subject);
    view["version"] = json!(of.version);
    view["id"] = json!(of.id);
    if of.deleted {
        view["deleted"] = json!(true);
    }
    Ok(view)
}
