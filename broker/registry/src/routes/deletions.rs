//! Soft and permanent deletion of subjects, versions and contexts.

use registry_log::{Context, delete_context, delete_subject, delete_version};
use security::Operation::{AlterConfigs, Delete};
use serde_json::Value;

use super::view::version_number;
use crate::call::Call;
use crate::error::ApiError;
use crate::names::context_name;

pub(super) fn subject(call: &Call<'_>, name: &str) -> Result<Value, ApiError> {
    let (store, is_permanent) = (call.latest()?, call.query.flag("permanent"));
    let subject = &call.subject(&store, name, Delete)?;
    let versions =
        call.registry.writer.commit(|store| Ok(delete_subject(store, subject, is_permanent)?))?;
    call.audit(format_args!("{} subject {subject}", verb(is_permanent)));
    Ok(versions.into())
}

pub(super) fn version(call: &Call<'_>, name: &str, version: &str) -> Result<Value, ApiError> {
    let (number, is_permanent) = (version_number(version)?, call.query.flag("permanent"));
    let store = call.latest()?;
    let subject = &call.subject(&store, name, Delete)?;
    // Resolved once, or a retry could delete the next version too.
    let number = store.version(subject, number, true)?.version;
    call.registry
        .writer
        .commit(|store| Ok(delete_version(store, subject, number, is_permanent)?))?;
    call.audit(format_args!("{} version {number} of subject {subject}", verb(is_permanent)));
    Ok(number.into())
}

pub(super) fn context(call: &Call<'_>, name: &str) -> Result<(), ApiError> {
    let name = context_name(name)?;
    if Context(&name).is_default() {
        return Err(ApiError::InvalidSubject { reason: "the default context cannot be deleted" });
    }
    call.registry.writer.commit(|store| {
        call.authorize(None, AlterConfigs)?;
        Ok(delete_context(store, Context(&name))?)
    })?;
    call.audit(format_args!("deleted context {name}"));
    Ok(())
}

fn verb(is_permanent: bool) -> &'static str {
    if is_permanent { "permanently deleted" } else { "soft deleted" }
}
