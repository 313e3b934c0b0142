//! Who a client is and what it may do: principals, ACLs, roles, credentials, quotas, audit events.
//!
//! The crate has no I/O, clock or randomness; callers pass them in. Replicated state is a
//! [`SecurityImage`], which is part of the metadata image and changes only by [`SecurityRecord`]s.
#![forbid(unsafe_code)]

pub mod audit;

mod acl;
mod authorizer;
mod image;
mod operation;
mod principal;
mod quota;
mod roles;
mod scram;
mod seal;
mod token;

pub use acl::{Acl, AclFilter, Acls, InvalidAcl, PatternFilter, PatternType, Permission, Subnet};
pub use authorizer::{Authorizer, Client};
pub use image::{SecurityImage, SecurityRecord};
pub use operation::{Operation, OperationSet, Resource, ResourceType};
pub use principal::{Identity, InvalidPrincipal, NAME_BYTES_MAX, Principal};
pub use quota::{
    Balance, EntityName, InvalidQuota, Quota, QuotaBuckets, QuotaEntity, QuotaKind, QuotaValue,
    Quotas,
};
pub use roles::Roles;
pub use scram::{BootstrapUser, InvalidBootstrapUser, ScramCredential, ScramMechanism};
pub use seal::{InvalidSealKey, SealKey};
pub use token::{DelegationToken, TokenLogin, Tokens};
