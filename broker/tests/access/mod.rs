//! Authorization, roles, stored credentials, quotas and the audit log, on a running node.

mod commands;
pub mod guarded;
mod login_keys;
mod quotas;
mod rules;
mod visibility;
