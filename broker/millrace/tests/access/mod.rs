//! Authorization, roles, stored credentials, quotas and the audit log, on a running node.

mod clients;
mod commands;
pub mod guarded;
mod login_keys;
pub mod pools;
mod quotas;
pub mod rules;
mod visibility;
mod waiting;
