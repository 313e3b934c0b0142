//! The error for a config resource that cannot be described or altered.

use config::InvalidConfig;
use protocol::{ErrorCode, StrBytes};

use crate::error_codes::KafkaCode;
use crate::request_context::Denied;

/// An error code and message, as carried in a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ApiError {
    pub error: ErrorCode,
    pub message: String,
}

impl ApiError {
    pub fn new(error: ErrorCode, message: impl Into<String>) -> ApiError {
        ApiError { error, message: message.into() }
    }

    pub fn invalid_request(message: impl Into<String>) -> ApiError {
        ApiError::new(ErrorCode::InvalidRequest, message)
    }

    /// Like Kafka, sends no message with UNKNOWN_SERVER_ERROR.
    pub fn wire_message(self) -> Option<StrBytes> {
        (self.error != ErrorCode::UnknownServerError).then(|| StrBytes::from_string(self.message))
    }
}

impl From<InvalidConfig> for ApiError {
    fn from(invalid: InvalidConfig) -> ApiError {
        let error = match &invalid {
            InvalidConfig::UnknownOperation { .. } => ErrorCode::UnknownServerError,
            invalid if invalid.is_request_error() => ErrorCode::InvalidRequest,
            _ => ErrorCode::InvalidConfig,
        };
        ApiError::new(error, invalid.to_string())
    }
}

impl From<Denied> for ApiError {
    fn from(denied: Denied) -> ApiError {
        ApiError::new(denied.code(), denied.message())
    }
}
