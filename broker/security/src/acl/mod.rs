//! Access control lists: single ACLs, filters over them, and the index that authorization uses.

mod binding;
mod filter;
mod index;
mod subnet;

pub use binding::{Acl, InvalidAcl, PatternType, Permission};
pub use filter::{AclFilter, PatternFilter};
pub use index::Acls;
pub(crate) use index::Rules;
pub use subnet::Subnet;
