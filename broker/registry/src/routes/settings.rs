//! The config and the mode of a subject or a context. `None` is the default context.

use http_server::StatusCode;
use registry_log::{Change, Context, Level, Mode, Settings, Store, set_config, set_mode};
use security::Operation::{AlterConfigs, Describe};
use serde_json::{Value, json};

use crate::call::{Call, reject_unsupported};
use crate::error::ApiError;
use crate::names::subject_name;

/// The name of a metadata property.
const GROUP_BYTES_MAX: usize = 1_000;
/// The config fields of Confluent's registry. Like that, this one ignores all others.
const CONFIG_FIELDS: [&str; 14] = [
    "alias",
    "aliasForDeks",
    "compatibility",
    "compatibilityGroup",
    Level::FIELD,
    "compatibilityPolicy",
    "defaultMetadata",
    "defaultRuleSet",
    "normalize",
    "overrideMetadata",
    "overrideRuleSet",
    "validateFields",
    "validateNewSchemas",
    "validateRules",
];

pub(super) fn get_config(call: &Call<'_>, subject: Option<&str>) -> Result<Value, ApiError> {
    let store = readable(call, subject)?;
    match subject.filter(|it| !inherits(call, it)) {
        None => Ok(effective_config(&store, subject)),
        Some(name) => match store.own_config(subject) {
            Some(own) => Ok(own.clone().into()),
            None => Err(ApiError::NoConfig { subject: name.to_owned() }),
        },
    }
}

/// Whether a read responds with the inherited settings of a scope that has none.
fn inherits(call: &Call<'_>, scope: &str) -> bool {
    call.query.flag("defaultToGlobal") || Context::of(scope) == Context::GLOBAL
}

fn effective_config(store: &Store, subject: Option<&str>) -> Value {
    let mut config = store.settings(subject);
    config.insert(Level::FIELD.into(), Level::of(store, subject).name.into());
    config.into()
}

pub(super) fn put_config(call: &Call<'_>, subject: Option<&str>) -> Result<Value, ApiError> {
    let mut body: Settings = call.json_body()?;
    body.retain(|name, value| CONFIG_FIELDS.contains(&&**name) && !value.is_null());
    call.latest()?;
    call.authorize(subject, AlterConfigs)?;
    let mut fields = Settings::new();
    for (name, value) in &body {
        let (name, value) = match (name.as_str(), value) {
            ("compatibility" | Level::FIELD, _) => {
                let level =
                    value.as_str().and_then(Level::from_name).ok_or(ApiError::InvalidLevel)?;
                (Level::FIELD, level.name.into())
            }
            (name @ ("alias" | "compatibilityGroup"), _) if value == "" => (name, Value::Null),
            (name @ "alias", Value::String(alias)) => {
                // This rejects an alias that leads back to the default context.
                subject_name(&Context::of(subject.unwrap_or_default()).resolve(alias))?;
                (name, subject_name(alias)?.into())
            }
            ("compatibilityGroup", Value::String(group)) if group.len() > GROUP_BYTES_MAX => {
                let message =
                    format!("compatibilityGroup exceeds the limit of {GROUP_BYTES_MAX} bytes");
                return Err(ApiError::http(StatusCode::UNPROCESSABLE_ENTITY, message));
            }
            (name @ "compatibilityGroup", Value::String(_))
            | (name @ "normalize", Value::Bool(_)) => (name, value.clone()),
            _ => {
                reject_unsupported([(name, value)].into_iter())?;
                continue;
            }
        };
        fields.insert(name.to_owned(), value);
    }
    if !fields.is_empty() {
        call.registry.writer.commit(|store| Ok(set_config(store, subject, &fields)?))?;
        call.audit(format_args!("set the config of {} to {}", scope_name(subject), json!(fields)));
    }
    Ok(body.into())
}

pub(super) fn delete_config(call: &Call<'_>, subject: Option<&str>) -> Result<Value, ApiError> {
    let previous = call.registry.writer.commit(|store| {
        call.authorize(subject, AlterConfigs)?;
        let Change { entries, .. } = registry_log::delete_config(store, subject)?;
        Ok(Change { entries, response: effective_config(store, subject) })
    })?;
    call.audit(format_args!("deleted the config of {}", scope_name(subject)));
    Ok(previous)
}

pub(super) fn get_mode(call: &Call<'_>, subject: Option<&str>) -> Result<Value, ApiError> {
    let store = readable(call, subject)?;
    match subject.filter(|it| !inherits(call, it) && store.own_mode(subject).is_none()) {
        Some(name) => Err(ApiError::NoMode { subject: name.to_owned() }),
        None => Ok(json!({"mode": Mode::of(&store, subject).name()})),
    }
}

pub(super) fn put_mode(call: &Call<'_>, subject: Option<&str>) -> Result<Value, ApiError> {
    let body: Settings = call.json_body()?;
    let mode = body.get("mode").and_then(Value::as_str).and_then(Mode::from_name);
    let mode = mode.ok_or(ApiError::InvalidMode)?;
    change_mode(call, subject, Some(mode)).map(|_| json!({"mode": mode.name()}))
}

pub(super) fn delete_mode(call: &Call<'_>, subject: Option<&str>) -> Result<Value, ApiError> {
    change_mode(call, subject, None).map(|previous| json!({"mode": previous.name()}))
}

fn change_mode(
    call: &Call<'_>,
    subject: Option<&str>,
    mode: Option<Mode>,
) -> Result<Mode, ApiError> {
    let previous = call.registry.writer.commit(|store| {
        // An import chooses ids, which all subjects of a context share.
        call.authorize(subject.filter(|_| mode != Some(Mode::Import)), AlterConfigs)?;
        Ok(set_mode(store, subject, mode, call.query.flag("force"))?)
    })?;
    let name = mode.map_or("the default", Mode::name);
    call.audit(format_args!("set the mode of {} to {name}", scope_name(subject)));
    Ok(previous)
}

/// Every user may read the settings of a context.
fn readable(call: &Call<'_>, scope: Option<&str>) -> Result<Store, ApiError> {
    let (store, subject) = (call.latest()?, scope.filter(|it| !Context::split(it).1.is_empty()));
    subject.map_or(Ok(()), |_| call.authorize(subject, Describe)).map(|()| store)
}

fn scope_name(scope: Option<&str>) -> String {
    match scope.map(|scope| (scope, Context::split(scope))) {
        None => "the schema registry".to_owned(),
        Some((_, (Context(name), ""))) => format!("context {name}"),
        Some((subject, _)) => format!("subject {subject}"),
    }
}
