//! Integration tests of `transport`, in one binary: each further binary costs a link step.

mod peer;
mod reading;
mod writing;
