//! The names of subjects and contexts in requests.

use http_server::StatusCode;
use registry_log::{Context, Store};

use crate::error::ApiError;
use crate::query::Query;

const SUBJECT_BYTES_MAX: usize = 1_000;
/// In a subject prefix, it stands for every context.
pub(crate) const ALL_CONTEXTS: &str = ":*:";

/// The subject that a name in a request stands for.
pub(crate) fn follow_alias(store: &Store, name: &str) -> Result<String, ApiError> {
    let name = subject_name(name)?;
    let alias = store.own_config(Some(name)).and_then(|it| it.get("alias")?.as_str());
    let alias = alias.filter(|alias| !alias.is_empty());
    Ok(alias.map_or(name.into(), |alias| Context::of(name).resolve(alias)).into_owned())
}

/// Checks a subject name, and removes the prefix of the default context.
pub(crate) fn subject_name(subject: &str) -> Result<&str, ApiError> {
    check_text(subject)?;
    let reason = match Context::split(subject) {
        // Browsers resolve `.` and `..` in a URL, even if they are percent-encoded.
        (_, "" | "." | ".." | "__GLOBAL" | "__EMPTY") => "the name is empty or reserved",
        (Context::GLOBAL, _) => "the global context has no subjects",
        (_, name) if name.starts_with(":.") => "the name has two contexts",
        (Context::DEFAULT, name) => return Ok(name),
        _ => return Ok(subject),
    };
    Err(ApiError::InvalidSubject { reason })
}

/// The scope of a config or mode: a subject, a context, or with `None` the default context.
pub(crate) fn scope_name(name: &str) -> Result<Option<String>, ApiError> {
    match Context::split(name) {
        (context, "") => check_text(name).map(|()| context.scope()),
        _ => subject_name(name).map(|subject| Some(subject.to_owned())),
    }
}

fn check_text(name: &str) -> Result<(), ApiError> {
    let reason = match name.strip_prefix(":.:").unwrap_or(name) {
        name if name.len() > SUBJECT_BYTES_MAX => "the name exceeds the limit of 1000 bytes",
        name if name.contains(char::is_control) => "the name contains a control character",
        _ => return Ok(()),
    };
    Err(ApiError::InvalidSubject { reason })
}

/// The name of the context that a URL writes as `a`, `.a` or `:.a:`.
pub(crate) fn context_name(segment: &str) -> Result<String, ApiError> {
    let name = segment.strip_prefix(':').unwrap_or(segment);
    match name.strip_suffix(':').unwrap_or(name) {
        name if name.contains(':') => {
            Err(ApiError::http(StatusCode::BAD_REQUEST, "A context name cannot contain a colon"))
        }
        name => Ok(format!(".{}", name.strip_prefix('.').unwrap_or(name))),
    }
}

/// Turns a request under `/contexts/{context}` into the same request with qualified names.
pub(crate) fn qualify_request(path: &mut Vec<String>, query: &mut Query) -> Result<(), ApiError> {
    let name = match &path[..] {
        [first, name, _, ..] if first == "contexts" => context_name(name)?,
        _ => return Ok(()),
    };
    let qualify = |subject: &str| match subject.starts_with(":.") {
        true => subject.to_owned(),
        false => Context(&name).subject(subject).into_owned(),
    };
    path.drain(..2);
    match path[0].as_str() {
        "config" | "mode" if path.len() == 1 => path.push(qualify("")),
        "config" | "mode" | "subjects" if path.len() > 1 => path[1] = qualify(&path[1]),
        "compatibility" if path.len() > 2 => path[2] = qualify(&path[2]),
        _ => {}
    }
    for parameter in ["subject", "subjectPrefix"] {
        let value = query.get(parameter).unwrap_or_default();
        if !value.starts_with(ALL_CONTEXTS) {
            query.set(parameter, qualify(value));
        }
    }
    Ok(())
}
