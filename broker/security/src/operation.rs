//! Operations and the resources that they apply to, with Kafka's wire codes and names.
//!
//! Source: Kafka's `AclOperation`, `ResourceType` and `AclEntry.supportedOperations`.

use std::fmt;
use std::ops::BitOr;

use serde::{Deserialize, Serialize};

/// Defines an enum whose variants have a wire code and a name. Metadata records store a variant by
/// its position, so new variants go last.
macro_rules! wire_enum {
    ($(#[$meta:meta])* $name:ident { $($variant:ident = $code:literal),* $(,)? }) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum $name {
            $($variant = $code),*
        }

        impl $name {
            /// All variants, by code.
            pub const ALL: &[$name] = &[$($name::$variant),*];

            /// The code in Kafka's protocol.
            pub const fn code(self) -> i8 {
                self as i8
            }

            /// The variant with this code.
            pub fn from_code(code: i8) -> Option<$name> {
                Self::ALL.iter().copied().find(|variant| variant.code() == code)
            }

            /// The name that `kafka-acls` uses.
            pub fn name(self) -> &'static str {
                match self {
                    $($name::$variant => stringify!($variant)),*
                }
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(self.name())
            }
        }
    };
}
pub(crate) use wire_enum;

wire_enum! {
    /// What a principal does to a resource. `All` occurs only in ACLs.
    Operation {
        All = 2,
        Read = 3,
        Write = 4,
        Create = 5,
        Delete = 6,
        Alter = 7,
        Describe = 8,
        ClusterAction = 9,
        DescribeConfigs = 10,
        AlterConfigs = 11,
        IdempotentWrite = 12,
        CreateTokens = 13,
        DescribeTokens = 14,
        TwoPhaseCommit = 15,
    }
}

wire_enum! {
    /// The kinds of resource that access is controlled for.
    ResourceType {
        Topic = 2,
        Group = 3,
        Cluster = 4,
        TransactionalId = 5,
        DelegationToken = 6,
        User = 7,
    }
}

impl ResourceType {
    /// The operations that apply to this type.
    pub fn operations(self) -> OperationSet {
        use Operation::*;
        OperationSet::of(match self {
            ResourceType::Topic => {
                &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs]
            }
            ResourceType::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            ResourceType::Cluster => &[
                Create,
                Alter,
                Describe,
                ClusterAction,
                DescribeConfigs,
                AlterConfigs,
                IdempotentWrite,
            ],
            ResourceType::TransactionalId => &[Write, Describe, TwoPhaseCommit],
            ResourceType::DelegationToken => &[Describe],
            ResourceType::User => &[CreateTokens, DescribeTokens],
        })
    }
}

/// One resource, which need not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resource<'a> {
    /// Its type.
    pub kind: ResourceType,
    /// Its name; for a user, the whole principal.
    pub name: &'a str,
}

impl<'a> Resource<'a> {
    /// The cluster, under the only name that Kafka gives it.
    pub const CLUSTER: Resource<'static> =
        Resource { kind: ResourceType::Cluster, name: "kafka-cluster" };

    /// The topic of this name.
    pub fn topic(name: &'a str) -> Resource<'a> {
        Resource { kind: ResourceType::Topic, name }
    }

    /// The group with this id.
    pub fn group(name: &'a str) -> Resource<'a> {
        Resource { kind: ResourceType::Group, name }
    }

    /// This transactional id.
    pub fn transactional_id(name: &'a str) -> Resource<'a> {
        Resource { kind: ResourceType::TransactionalId, name }
    }
}

impl fmt::Display for Resource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}

/// A set of operations, as in the `authorized_operations` fields: one bit per operation code.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OperationSet(i32);

impl OperationSet {
    /// Every operation.
    pub const ALL: OperationSet = OperationSet(-1);

    /// The set of these operations.
    pub fn of(operations: &[Operation]) -> OperationSet {
        OperationSet(operations.iter().fold(0, |bits, operation| bits | 1 << operation.code()))
    }

    /// Whether `operation` is in the set.
    pub fn contains(self, operation: Operation) -> bool {
        self.0 & 1 << operation.code() != 0
    }

    /// The operations that are also in `other`.
    pub fn intersection(self, other: OperationSet) -> OperationSet {
        OperationSet(self.0 & other.0)
    }

    /// The operations that are not in `other`.
    pub fn difference(self, other: OperationSet) -> OperationSet {
        OperationSet(self.0 & !other.0)
    }

    /// The value on the wire.
    pub fn bits(self) -> i32 {
        self.0
    }
}

impl BitOr for OperationSet {
    type Output = OperationSet;

    fn bitor(self, other: OperationSet) -> OperationSet {
        OperationSet(self.0 | other.0)
    }
}
