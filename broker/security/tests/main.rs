//! Tests of the security crate through its public API.

mod authorization;
mod credentials;
mod quotas;
mod records;
