//! The errors of the REST API, with Confluent's codes and the phrases that clients search for.

use http_server::{Denied, StatusCode};
use registry_log::{RegistryError, SchemaId};
use schema_worker::{Rejection, WorkerError};
use schemas::SchemaError;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum ApiError {
    #[error(transparent)]
    State(#[from] RegistryError),
    #[error("Invalid schema: {0}")]
    Schema(#[from] SchemaError),
    #[error(transparent)]
    Worker(WorkerError),
    #[error(transparent)]
    Denied(#[from] Denied),
    #[error("Schema {id} belongs to subjects that this user is not authorized to describe")]
    IdDenied { id: SchemaId },
    #[error("Schema {id} refers to subjects that this user is not authorized to describe")]
    ReferenceDenied { id: i32 },
    #[error("Schema not found")]
    SchemaNotFound,
    #[error("Schema {id} not found")]
    IdNotFound { id: SchemaId },
    #[error("Subject '{subject}' does not have subject-level compatibility configured")]
    NoConfig { subject: String },
    #[error("Subject '{subject}' does not have subject-level mode configured")]
    NoMode { subject: String },
    #[error(
        "Schema being registered is incompatible with an earlier schema for subject \"{subject}\", \
         details: [{}]",
        reasons.join(", ")
    )]
    Incompatible { subject: String, reasons: Vec<String> },
    #[error(
        "The specified version '{text}' is not a valid version id. Use a number from 1 to \
         2147483647, or \"latest\"."
    )]
    InvalidVersion { text: String },
    #[error(
        "Invalid compatibility level. Valid values are NONE, BACKWARD, FORWARD, FULL, \
         BACKWARD_TRANSITIVE, FORWARD_TRANSITIVE and FULL_TRANSITIVE."
    )]
    InvalidLevel,
    #[error("Invalid mode. Valid values are READWRITE, READONLY, READONLY_OVERRIDE and IMPORT.")]
    InvalidMode,
    #[error("Invalid subject: {reason}.")]
    InvalidSubject { reason: &'static str },
    #[error("Contexts need format version 7. Upgrade every node of the cluster first.")]
    ContextsNotFinalized,
    #[error("The field '{name}' is not supported.")]
    Unsupported { name: String },
    #[error("The change exceeds max.message.bytes of the topic _schemas.")]
    TooLarge,
    #[error("The topic _schemas is unavailable: {reason}")]
    Unavailable { reason: String },
    #[error("The write to _schemas timed out, and may still take effect: {reason}")]
    TimedOut { reason: String },
    /// An error of the request's form, whose code is its HTTP status.
    #[error("{message}")]
    Http { status: StatusCode, message: String },
}

impl From<WorkerError> for ApiError {
    fn from(error: WorkerError) -> ApiError {
        match error {
            WorkerError::Rejected(Rejection::TooLarge { bytes, max }) => {
                SchemaError::TooLarge { bytes, max }.into()
            }
            WorkerError::Rejected(Rejection::Schema { reason }) => {
                SchemaError::Invalid { reason }.into()
            }
            other => ApiError::Worker(other),
        }
    }
}

impl ApiError {
    pub(crate) fn http(status: StatusCode, message: impl ToString) -> ApiError {
        ApiError::Http { status, message: message.to_string() }
    }

    /// The `error_code` of the response. Its first three digits are the HTTP status.
    pub fn code(&self) -> u16 {
        match self {
            ApiError::State(error) => state_code(error),
            ApiError::Denied(_) | ApiError::IdDenied { .. } | ApiError::ReferenceDenied { .. } => {
                40301
            }
            ApiError::SchemaNotFound | ApiError::IdNotFound { .. } => 40403,
            ApiError::NoConfig { .. } => 40408,
            ApiError::NoMode { .. } => 40409,
            ApiError::Incompatible { .. } => 409,
            ApiError::Schema(SchemaError::TooLarge { .. }) | ApiError::TooLarge => 42209,
            ApiError::Schema(_) => 42201,
            ApiError::InvalidVersion { .. } => 42202,
            ApiError::InvalidLevel => 42203,
            ApiError::InvalidMode => 42204,
            ApiError::ContextsNotFinalized => 42205,
            ApiError::InvalidSubject { .. } => 42208,
            ApiError::Unsupported { .. } | ApiError::Worker(WorkerError::Rejected(_)) => 422,
            ApiError::Worker(WorkerError::Memory { .. } | WorkerError::CpuTime { .. }) => 42201,
            ApiError::Worker(WorkerError::Unavailable { .. } | WorkerError::Abandoned { .. }) => {
                503
            }
            ApiError::Unavailable { .. } => 50001,
            ApiError::TimedOut { .. } => 50002,
            ApiError::Http { status, .. } => status.as_u16(),
        }
    }

    pub fn status(&self) -> StatusCode {
        let code = self.code();
        StatusCode::from_u16(if code > 999 { code / 100 } else { code })
            .expect("every code starts with a status")
    }
}

fn state_code(error: &RegistryError) -> u16 {
    match error {
        RegistryError::SubjectNotFound { .. } => 40401,
        RegistryError::VersionNotFound { .. } => 40402,
        RegistryError::SubjectSoftDeleted { .. } => 40404,
        RegistryError::SubjectNotSoftDeleted { .. } => 40405,
        RegistryError::VersionSoftDeleted { .. } => 40406,
        RegistryError::VersionNotSoftDeleted { .. } => 40407,
        RegistryError::NotNextVersion { .. } => 42201,
        RegistryError::WrongMode { .. }
        | RegistryError::NotEmpty
        | RegistryError::IdTaken { .. }
        | RegistryError::VersionTaken { .. }
        | RegistryError::Exhausted { .. }
        | RegistryError::TooManyContexts { .. }
        | RegistryError::Full { .. } => 42205,
        RegistryError::AnnotationsTooLarge { .. } => 42209,
        RegistryError::Referenced { .. } => 42206,
        RegistryError::ContextNotEmpty { .. } => 42211,
    }
}
