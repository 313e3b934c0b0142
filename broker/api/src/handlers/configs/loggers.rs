//! Describes and alters the log levels of this node (KIP-412). They are not metadata: a request
//! must go to the node itself, and its changes end with the process.
//!
//! Logger names have dots on the wire, because `kafka-configs.sh` rejects the colons of a module
//! path. Requests may use either.
//!
//! Source: Kafka's `RuntimeLoggerManager`.

use config::{AlterOp, Alteration, ConfigEntry, ConfigSource};
use context::{LOG_LEVELS, LogLevels, ROOT_LOGGER};
use protocol::ErrorCode;

use super::alter_configs::AlterResource;
use super::api_error::ApiError;
use super::resource;
use crate::request_context::{Authorized, RequestContext};

/// One entry per logger.
pub(super) fn describe(levels: Option<&LogLevels>) -> Vec<ConfigEntry> {
    let entry = |(name, level): (String, &str)| ConfigEntry {
        name: name.replace("::", "."),
        value: Some(level.to_owned()),
        source: ConfigSource::DynamicBrokerLogger,
        synonyms: Vec::new(),
        key_type: None,
        read_only: false,
        sensitive: false,
        documentation: "",
    };
    levels.into_iter().flat_map(LogLevels::describe).map(entry).collect()
}

/// Applies all changes of one resource, or none.
pub(super) fn alter(
    ctx: &RequestContext,
    requested: &Authorized<AlterResource>,
    validate_only: bool,
) -> Result<(), ApiError> {
    let alterations = requested.alterations.as_ref();
    let alterations = alterations.map_err(|error| ApiError::invalid_request(error.to_string()))?;
    config::check_shape(alterations)?;
    let (node, name) = (ctx.config().node_id, &requested.name);
    if resource::broker(ctx.metadata().image_for(requested), name)?.is_none_or(|id| id.0 != node) {
        let message = format!("Unexpected node id. Expected {node}, but received {name}");
        return Err(ApiError::invalid_request(message));
    }
    let levels = ctx.log_levels(requested);
    let levels = levels.ok_or_else(|| ApiError::invalid_request("This node has no log."))?;
    let targets: Vec<String> = alterations.iter().map(|it| target(levels, &it.name)).collect();
    let changes = alterations.iter().zip(&targets);
    let changes = changes.map(|(it, target)| Ok((target.as_str(), new_level(levels, it)?)));
    let changes = changes.collect::<Result<Vec<_>, ApiError>>()?;
    if !validate_only {
        for (logger, level) in &changes {
            let level = level.unwrap_or("inherited");
            // A warning, as in Kafka: it explains a gap in the log, or a flood.
            tracing::warn!(logger, to = level, "log level changed");
            ctx.audit_change(&format!("set the log level of {logger} to {level}"));
        }
        levels.alter(&changes);
    }
    Ok(())
}

/// The module path that a logger name stands for.
fn target(levels: &LogLevels, logger: &str) -> String {
    if levels.has(logger) { logger.to_owned() } else { logger.replace('.', "::") }
}

/// The level that an alteration sets, or `None` if it deletes the logger's level.
fn new_level(levels: &LogLevels, change: &Alteration) -> Result<Option<&'static str>, ApiError> {
    let invalid = |message| ApiError::new(ErrorCode::InvalidConfig, message);
    let (logger, value) = (&change.name, change.value.as_deref().unwrap_or_default());
    match change.op {
        AlterOp::Append | AlterOp::Subtract => {
            Err(ApiError::invalid_request("A log level can only be set or deleted."))
        }
        _ if !levels.has(&target(levels, logger)) => {
            Err(invalid(format!("Logger {logger} does not exist!")))
        }
        AlterOp::Delete if logger == ROOT_LOGGER => {
            Err(ApiError::invalid_request("The root logger must have a level."))
        }
        AlterOp::Delete => Ok(None),
        AlterOp::Set => LOG_LEVELS.into_iter().find(|it| *it == value).map(Some).ok_or_else(|| {
            invalid(format!("{value} is not a log level; use one of {}.", LOG_LEVELS.join(", ")))
        }),
    }
}
