//! Soft and permanent deletion of subjects and versions.

use registry_log::{delete_subject, delete_version};
use security::Operation::Delete;
use serde_json::Value;

use super::view::version_number;
use crate::call::Call;
use crate::error::ApiError;

pub(super) fn subject(call: &Call<'_>, name: &str) -> Result<Value, ApiError> {
    let (store, is_permanent) = (call.latest()?, call.query.flag("permanent"));
    let subject = call.subject(&store, name, Delete)?;
    let versions =
        call.registry.writer.commit(|store| Ok(delete_subject(store, subject, is_permanent)?))?;
    call.audit(format_args!("{} subject {subject}", verb(is_permanent)));
    Ok(versions.into())
}

pub(super) fn version(call: &Call<'_>, name: &str, version: &str) -> Result<Value, ApiError> {
    let (number, is_permanent) = (version_number(version)?, call.query.flag("permanent"));
    let store = call.latest()?;
    let subject = call.subject(&store, name, Delete)?;
    // Resolved once, or a retry could delete the next version too.
    let number = store.version(subject, number, true)?.version;
    call.registry
        .writer
        .commit(|store| Ok(delete_version(store, subject, number, is_permanent)?))?;
    call.audit(format_args!("{} version {number} of subject {subject}", verb(is_permanent)));
    Ok(number.into())
}

fn verb(is_permanent: bool) -> &'static str {
    if is_permanent { "permanently deleted" } else { "soft deleted" }
}
