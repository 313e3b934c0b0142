//! Counts and logs the errors in responses.

mod limiter;
mod report;
mod response_errors;

pub(crate) use limiter::RejectionLimiter;
pub(crate) use report::{Rejections, close};
pub(crate) use response_errors::Rejectable;
