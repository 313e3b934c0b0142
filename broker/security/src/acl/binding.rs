//! One ACL: a resource pattern and an access rule. Source: Kafka's `AclBinding`, KIP-290.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::operation::wire_enum;
use crate::{NAME_BYTES_MAX, Operation, Principal, Resource, ResourceType, Subnet};

/// The literal resource name, user name or host that matches all.
pub(crate) const WILDCARD: &str = "*";

wire_enum! {
    /// How an ACL's resource name is compared.
    PatternType { Literal = 3, Prefixed = 4 }
}

wire_enum! {
    /// Whether an ACL grants or forbids. A denial overrides every grant.
    Permission { Deny = 2, Allow = 3 }
}

/// Allows or denies one operation on the resources that match a pattern.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Acl {
    /// The type of the resources.
    pub resource_type: ResourceType,
    /// How `resource_name` is compared.
    pub pattern_type: PatternType,
    /// A name, a prefix, or the literal `*` for all resources of the type.
    pub resource_name: String,
    /// A user, a role, or `User:*` for everyone.
    pub principal: Principal,
    /// The client's IP address, a subnet in CIDR notation, or `*` for all.
    pub host: String,
    /// The operation.
    pub operation: Operation,
    /// Whether the operation is allowed or denied.
    pub permission: Permission,
}

/// Why an ACL cannot be stored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidAcl {
    #[error("The only valid name for the CLUSTER resource is kafka-cluster")]
    ClusterName,
    #[error("Invalid empty resource name")]
    EmptyName,
    #[error("A resource name or host may have at most {NAME_BYTES_MAX} bytes")]
    TooLong,
    #[error("Invalid CIDR notation; write a subnet like 10.0.0.0/8 or 2001:db8::/32")]
    Subnet,
}

impl Acl {
    /// Checks an ACL before it is stored.
    ///
    /// # Errors
    /// [`InvalidAcl`].
    pub fn validate(&self) -> Result<(), InvalidAcl> {
        let name = self.resource_name.as_str();
        if self.resource_type == ResourceType::Cluster && name != Resource::CLUSTER.name {
            Err(InvalidAcl::ClusterName)
        } else if name.is_empty() {
            Err(InvalidAcl::EmptyName)
        } else if name.len().max(self.host.len()) > NAME_BYTES_MAX {
            Err(InvalidAcl::TooLong)
        } else if self.has_subnet() && !self.can_match() {
            Err(InvalidAcl::Subnet)
        } else {
            Ok(())
        }
    }

    /// Whether the host is written as a subnet, valid or not.
    pub fn has_subnet(&self) -> bool {
        self.host.contains('/')
    }

    /// False if the host stands for no address. Kafka stores a host name, but never resolves it.
    pub fn can_match(&self) -> bool {
        self.host == WILDCARD || Subnet::parse(&self.host).is_some()
    }
}

impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Acl { resource_type, pattern_type, resource_name, principal, host, .. } = self;
        write!(
            f,
            "{} {principal} from {host} to {} {resource_type}:{pattern_type}:{resource_name}",
            self.permission, self.operation
        )
    }
}
