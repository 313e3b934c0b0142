//! Selects ACLs to describe or delete. Source: Kafka's `AclBindingFilter`.

use super::{PatternType, Permission};
use crate::{Operation, ResourceType};

/// How a filter's resource name selects patterns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PatternFilter {
    /// Patterns of either type with exactly this name.
    #[default]
    Any,
    /// Every pattern that applies to the resource of this name: literal, wildcard and prefixed.
    Match,
    /// Patterns of this type with exactly this name.
    Exact(PatternType),
}

impl PatternFilter {
    /// The code in Kafka's protocol.
    pub fn code(self) -> i8 {
        match self {
            PatternFilter::Any => AclFilter::ANY,
            PatternFilter::Match => 2,
            PatternFilter::Exact(pattern) => pattern.code(),
        }
    }

    /// The filter with this code.
    pub fn from_code(code: i8) -> Option<PatternFilter> {
        let inexact = [PatternFilter::Any, PatternFilter::Match].into_iter();
        inexact.chain(PatternType::from_code(code).map(Self::Exact)).find(|it| it.code() == code)
    }
}

/// Selects the ACLs that equal every field that is set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AclFilter {
    /// The type of the resources.
    pub resource_type: Option<ResourceType>,
    /// The name, compared as `pattern` says.
    pub resource_name: Option<String>,
    /// How `resource_name` is compared.
    pub pattern: PatternFilter,
    /// The principal; `User:*` selects only ACLs with that very principal.
    pub principal: Option<String>,
    /// The host; `*` selects only ACLs with that very host.
    pub host: Option<String>,
    /// The operation.
    pub operation: Option<Operation>,
    /// The permission.
    pub permission: Option<Permission>,
}

impl AclFilter {
    /// The code in Kafka's protocol for a field that is not set.
    pub const ANY: i8 = 1;
}
