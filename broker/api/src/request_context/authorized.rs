//! The two outcomes of an access check.

use std::ops::Deref;

use protocol::StrBytes;
use security::ResourceType;

/// A value that passed an access check. Only this module can make one.
#[derive(Clone, Copy, Debug)]
pub struct Authorized<T>(pub(super) T);

impl<T> Authorized<T> {
    /// Converts the value into another form of the same resource.
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Authorized<U> {
        Authorized(convert(self.0))
    }
}

impl<T> Deref for Authorized<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

/// The client may not perform an operation on a resource of this type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Denied(pub ResourceType);

impl Denied {
    /// Kafka's message for the error.
    pub fn message(self) -> &'static str {
        match self.0 {
            ResourceType::Topic => "Topic authorization failed.",
            ResourceType::Group => "Group authorization failed.",
            ResourceType::Cluster => "Cluster authorization failed.",
            ResourceType::TransactionalId => "Transactional Id authorization failed.",
            ResourceType::DelegationToken | ResourceType::User => {
                "Delegation Token authorization failed."
            }
        }
    }

    /// The value for an `error_message` field.
    pub fn wire_message(self) -> Option<StrBytes> {
        Some(StrBytes::from_static_str(self.message()))
    }
}
