//! The error for a config resource that cannot be described or altered.

use config::InvalidConfig;
use protocol::{ErrorCode, StrBytes};

/// An error code and message, as carried in a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Refusal {
    pub error: ErrorCode,
    pub message: String,
}

impl Refusal {
    pub fn new(error: ErrorCode, message: impl Into<String>) -> Refusal {
        Refusal { error, message: message.into() }
    }

    pub fn invalid_request(message: impl Into<String>) -> Refusal {
        Refusal::new(ErrorCode::InvalidRequest, message)
    }

    /// Like Kafka, sends no message with UNKNOWN_SERVER_ERROR.
    pub fn wire_message(self) -> Option<StrBytes> {
        (self.error != ErrorCode::UnknownServerError).then(|| StrBytes::from_string(self.message))
    }
}

impl From<InvalidConfig> for Refusal {
    fn from(invalid: InvalidConfig) -> Refusal {
        let error = match &invalid {
            InvalidConfig::UnknownOperation { .. } => ErrorCode::UnknownServerError,
            invalid if invalid.is_request_error() => ErrorCode::InvalidRequest,
            _ => ErrorCode::InvalidConfig,
        };
        Refusal::new(error, invalid.to_string())
    }
}
