//! The errors of the JSON API, and their HTTP statuses.

use client::{ClientError, ErrorCode};
use http_server::{Denied, LoginError, StatusCode};

use crate::single_sign_on::SignOnError;

pub type Result<T, E = ApiError> = std::result::Result<T, E>;

/// Why a request failed. The message is for the user.
#[derive(Debug, thiserror::Error)]
pub enum ApiError {
    #[error("{0}")]
    Invalid(String),
    #[error(transparent)]
    Login(#[from] LoginError),
    #[error(transparent)]
    SignOn(#[from] SignOnError),
    #[error(transparent)]
    Denied(#[from] Denied),
    #[error("the console is read-only; see millrace.console.read.only")]
    ReadOnly,
    #[error("the console rejects requests from other sites")]
    CrossSite,
    #[error("the console is not served under this host name; add it to millrace.console.hosts")]
    ForeignHost,
    #[error("send the body with Content-Type: application/json")]
    MediaType,
    #[error("{0}")]
    NotFound(String),
    #[error("this route does not have that method")]
    Method,
    #[error("{0}")]
    Conflict(String),
    #[error("{0}")]
    Unavailable(String),
    #[error(transparent)]
    Client(ClientError),
    /// The schema registry's error.
    #[error("{message}")]
    Registry { status: StatusCode, message: String },
}

impl ApiError {
    pub fn invalid(reason: impl ToString) -> ApiError {
        ApiError::Invalid(reason.to_string())
    }

    pub fn status(&self) -> StatusCode {
        match self {
            ApiError::Invalid(_) => StatusCode::BAD_REQUEST,
            ApiError::Login(LoginError::NotReady)
            | ApiError::SignOn(
                SignOnError::Unavailable { .. } | SignOnError::UserInfoRejected(_),
            )
            | ApiError::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
            ApiError::Login(_) | ApiError::SignOn(_) => StatusCode::UNAUTHORIZED,
            ApiError::Denied(_)
            | ApiError::ReadOnly
            | ApiError::CrossSite
            | ApiError::ForeignHost => StatusCode::FORBIDDEN,
            ApiError::MediaType => StatusCode::UNSUPPORTED_MEDIA_TYPE,
            ApiError::NotFound(_) => StatusCode::NOT_FOUND,
            ApiError::Method => StatusCode::METHOD_NOT_ALLOWED,
            ApiError::Conflict(_) => StatusCode::CONFLICT,
            ApiError::Client(error) => {
                error.code().map_or(StatusCode::SERVICE_UNAVAILABLE, status_of)
            }
            ApiError::Registry { status, .. } => *status,
        }
    }

    /// Kafka's name of the error, if a Kafka API returned it.
    pub fn code(&self) -> Option<&'static str> {
        match self {
            ApiError::Client(error) => error.code().map(|code| code.name()),
            _ => None,
        }
    }
}

/// Replaces the messages that advise on the command line.
impl From<ClientError> for ApiError {
    fn from(error: ClientError) -> ApiError {
        match error {
            ClientError::NoTopic { topic } => {
                ApiError::NotFound(format!("topic {topic} does not exist"))
            }
            ClientError::NoGroup { group } => {
                ApiError::NotFound(format!("group {group} does not exist"))
            }
            ClientError::NoPartition { .. } => ApiError::NotFound(error.to_string()),
            ClientError::Build(_) | ClientError::Encode(_) => ApiError::invalid(error),
            ClientError::Broken { cause, .. } => ApiError::Unavailable(cause.to_string()),
            other => ApiError::Client(other),
        }
    }
}

fn status_of(code: ErrorCode) -> StatusCode {
    match code {
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::TransactionalIdAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed => StatusCode::FORBIDDEN,
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::GroupIdNotFound
        | ErrorCode::ResourceNotFound => StatusCode::NOT_FOUND,
        ErrorCode::TopicAlreadyExists
        | ErrorCode::NonEmptyGroup
        | ErrorCode::ReassignmentInProgress
        | ErrorCode::NoReassignmentInProgress
        | ErrorCode::SecurityDisabled => StatusCode::CONFLICT,
        ErrorCode::MessageTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        ErrorCode::ThrottlingQuotaExceeded => StatusCode::TOO_MANY_REQUESTS,
        code if code.is_retriable() => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::BAD_REQUEST,
    }
}
