//! What a bad item costs: its whole request, or only itself.
//!
//! A log shipper cannot take one line out of a batch. It repeats the batch for ever, or drops it.

use crate::call::Call;
use crate::error::{GatewayError, Result};

pub(crate) const PARAMETER: &str = "invalid";
/// For senders that cannot add a parameter, such as those of gRPC.
const HEADER: &str = "millrace-invalid";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnInvalid {
    Reject,
    Skip,
}

impl OnInvalid {
    pub fn of(call: &Call) -> Result<OnInvalid> {
        match call.query(PARAMETER).or_else(|| call.header(HEADER)) {
            None | Some("reject") => Ok(OnInvalid::Reject),
            Some("skip") => Ok(OnInvalid::Skip),
            Some(_) => Err(GatewayError::Invalid(format!(
                "the parameter {PARAMETER} and the header {HEADER} must be reject or skip"
            ))),
        }
    }

    /// Succeeds with the `error` of an item if the request continues without that item.
    pub fn tolerate(self, error: GatewayError) -> Result<GatewayError> {
        match (self, error.status().as_u16()) {
            (OnInvalid::Skip, 400 | 413 | 422) => Ok(error),
            _ => Err(error),
        }
    }
}
