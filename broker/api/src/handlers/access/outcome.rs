//! The result of one item of a request, and its form in a response.

use protocol::{ErrorCode, StrBytes};

pub use crate::handlers::topics::api_error::ApiError;

/// Success, or the error for a response.
pub type Outcome<T = ()> = Result<T, ApiError>;

/// An INVALID_REQUEST error.
pub fn invalid(message: impl ToString) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message.to_string())
}

/// The error for a change that would store more than `max` of `what`.
pub fn too_many(what: &str, max: usize) -> ApiError {
    ApiError::new(ErrorCode::PolicyViolation, format!("A cluster may have at most {max} {what}."))
}

/// The `error_code` and `error_message` fields.
pub fn fields<T>(outcome: &Outcome<T>) -> (i16, Option<StrBytes>) {
    match outcome {
        Ok(_) => (ErrorCode::None.code(), None),
        Err(error) => (error.error.code(), error.clone().wire_message()),
    }
}

/// A string for a response.
pub fn wire(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
