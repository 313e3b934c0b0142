//! Config errors: an invalid value in a request or file ([`InvalidConfig`]), and a node that cannot
//! start as configured ([`ConfigError`]).

use thiserror::Error;

use crate::properties::PropertiesError;
use crate::providers::PlaceholderError;
use crate::unknown_key::UnknownKey;

/// A rejected config, with Kafka's messages. The error code is `INVALID_CONFIG`, or
/// `INVALID_REQUEST` if [`InvalidConfig::is_request_error`] is true.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum InvalidConfig {
    #[error("Invalid value {value} for configuration {name}: {reason}")]
    Value { name: String, value: String, reason: String },
    #[error("Unknown topic config name: {name}")]
    UnknownTopicConfig { name: String },
    #[error("Unknown group config name: {name}")]
    UnknownGroupConfig { name: String },
    #[error("{0}")]
    Rule(String),
    #[error("Can't {operation} to key {name} because its type is not LIST.")]
    NotAList { operation: &'static str, name: String },
    #[error("Null value not supported for topic configs: {}", names.join(","))]
    NullTopicConfig { names: Vec<String> },
    #[error("Null value not supported for : {}", names.join(", "))]
    NullValue { names: Vec<String> },
    #[error("Cannot update these configs dynamically: [{name}]")]
    NotDynamic { name: String },
    #[error("Error due to duplicate config keys")]
    DuplicateKeys,
    #[error("Unknown operation type {code}")]
    UnknownOperation { code: i8 },
}

impl InvalidConfig {
    /// Whether Kafka returns INVALID_REQUEST (42) instead of INVALID_CONFIG (40).
    pub fn is_request_error(&self) -> bool {
        matches!(
            self,
            Self::NullValue { .. }
                | Self::NotDynamic { .. }
                | Self::DuplicateKeys
                | Self::UnknownOperation { .. }
        )
    }
}

/// Why a node cannot start with this configuration; each message names the key and a remedy.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ConfigError {
    #[error("server.properties, {0}")]
    Syntax(#[from] PropertiesError),
    #[error("{}", .0.error_message())]
    UnknownKey(UnknownKey),
    #[error(
        "{name} defines a cluster through ZooKeeper, which Millrace does not use; remove `{name}`, \
         and if there are several nodes, list them all on each node, as in \
         controller.quorum.voters=1@host-a:9093,2@host-b:9093,3@host-c:9093"
    )]
    ZooKeeper { name: &'static str },
    #[error("{name}: {error}")]
    Placeholder { name: String, error: PlaceholderError },
    #[error("{0}")]
    Invalid(#[from] InvalidConfig),
    #[error("{name} is required; for a single node set `{name}={example}`")]
    Missing { name: &'static str, example: &'static str },
    #[error("{name}={value}: {reason}")]
    Rejected { name: String, value: String, reason: String },
    #[error("{name}={value}: {reason}")]
    BadListener { name: &'static str, value: String, reason: String },
    /// More than one line is wrong.
    #[error("{} lines are wrong:{}", .0.len(), lines(.0))]
    Several(Vec<ConfigError>),
}

impl ConfigError {
    /// Fails with all of these errors, if there are any.
    pub(crate) fn all(mut errors: Vec<ConfigError>) -> Result<(), ConfigError> {
        match errors.len() {
            0 => Ok(()),
            1 => Err(errors.remove(0)),
            _ => Err(ConfigError::Several(errors)),
        }
    }
}

fn lines(errors: &[ConfigError]) -> String {
    errors.iter().map(|error| format!("\n  {error}")).collect()
}
