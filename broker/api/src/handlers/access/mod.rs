//! The admin APIs for ACLs, roles, SCRAM credentials, delegation tokens and quotas.
//!
//! Describing reads this shard's image. A change is validated against the latest image and committed
//! as one entry, so the valid parts of a request take effect together.

pub mod acls;
pub mod quotas;
pub mod roles;
pub mod scram;
pub mod tokens;

mod listing;
pub(super) mod outcome;
