//! The error for one topic or partition of a request.

use protocol::{ErrorCode, StrBytes};

use crate::error_codes::KafkaCode;
use crate::request_context::{CommitError, Denied};

/// An error code and message, as carried in a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError {
    pub error: ErrorCode,
    pub message: String,
}

impl ApiError {
    pub fn new(error: ErrorCode, message: impl Into<String>) -> ApiError {
        ApiError { error, message: message.into() }
    }

    /// Like Kafka, sends no message with UNKNOWN_SERVER_ERROR.
    pub fn wire_message(self) -> Option<StrBytes> {
        (self.error != ErrorCode::UnknownServerError).then(|| StrBytes::from_string(self.message))
    }
}

impl From<Denied> for ApiError {
    fn from(denied: Denied) -> ApiError {
        ApiError::new(denied.code(), denied.message())
    }
}

impl From<CommitError> for ApiError {
    fn from(error: CommitError) -> ApiError {
        ApiError::new(error.code(), error.to_string())
    }
}
