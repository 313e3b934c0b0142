//! Who a client is, and the operations and resources that access is checked for.
//!
//! The crate has no I/O, clock or randomness.
#![forbid(unsafe_code)]

mod operation;
mod principal;

pub use operation::{Operation, OperationSet, Resource, ResourceType};
pub use principal::{Identity, InvalidPrincipal, NAME_BYTES_MAX, Principal};
