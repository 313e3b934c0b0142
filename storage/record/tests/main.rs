//! Integration tests of `record`, in one binary: each further binary costs a link step.

mod kafka_validation;
mod properties;
