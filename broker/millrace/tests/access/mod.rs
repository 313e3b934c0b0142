//! Authorization, roles, stored credentials, quotas and the audit log, on a running node.

mod commands;
pub mod guarded;
mod login_keys;
mod quotas;
pub mod rules;
mod visibility;
mod waiting;
