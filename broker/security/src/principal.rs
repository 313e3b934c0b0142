//! Principals, and the identity of a connection. Source: Kafka's `KafkaPrincipal`.

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// Maximum length of a principal, resource name, host or client id that is stored in metadata.
pub const NAME_BYTES_MAX: usize = 1024;

const USER: &str = "User";
const ROLE: &str = "Role";
const LOCAL: &str = "Local";

/// A type and a name, such as `User:alice` or `Role:traders`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Principal(Arc<str>);

/// Text that does not have the form `type:name`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a principal has the form type:name, such as User:alice, and at most 1024 bytes")]
pub struct InvalidPrincipal;

impl Principal {
    /// The principal of this type and name.
    pub fn new(kind: &str, name: &str) -> Principal {
        Principal(format!("{kind}:{name}").into())
    }

    /// `User:name`.
    pub fn user(name: &str) -> Principal {
        Principal::new(USER, name)
    }

    /// `Role:name`.
    pub fn role(name: &str) -> Principal {
        Principal::new(ROLE, name)
    }

    /// `Local:name` for a user of a node's host, who connects to a Unix socket, and else `User:name`.
    /// Every login over the network gives a `User`, so no name that it may choose is a local one.
    pub fn of_client(name: &str, is_local: bool) -> Principal {
        Principal::new(if is_local { LOCAL } else { USER }, name)
    }

    /// The principal of a client that has not authenticated.
    pub fn anonymous() -> Principal {
        Principal::user("ANONYMOUS")
    }

    /// Parses `type:name`. The name may contain colons.
    ///
    /// # Errors
    /// [`InvalidPrincipal`] if there is no colon or the text exceeds [`NAME_BYTES_MAX`].
    pub fn parse(text: &str) -> Result<Principal, InvalidPrincipal> {
        match text.contains(':') && text.len() <= NAME_BYTES_MAX {
            true => Ok(Principal(text.into())),
            false => Err(InvalidPrincipal),
        }
    }

    /// The type, such as `User`.
    pub fn kind(&self) -> &str {
        self.0.split_once(':').map_or("", |(kind, _)| kind)
    }

    /// The name without the type.
    pub fn name(&self) -> &str {
        self.0.split_once(':').map_or("", |(_, name)| name)
    }

    /// The `user` of the quotas that apply. Quotas have no principal types, so a local user keeps
    /// its type, and so does a network user whose name could be mistaken for such a result.
    pub fn quota_user(&self) -> &str {
        // Every request comes here, and `trim_start_matches` would build a substring searcher.
        let mut rest = self.as_str();
        while let Some(name) = rest.strip_prefix("User:") {
            rest = name;
        }
        let uid = rest.strip_prefix("Local:");
        let is_uid = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
        if uid.is_some_and(is_uid) { self.as_str() } else { self.name() }
    }

    /// Whether the type is `User`.
    pub fn is_user(&self) -> bool {
        self.kind() == USER
    }

    /// Whether the type is `Role`.
    pub fn is_role(&self) -> bool {
        self.kind() == ROLE
    }

    /// `type:name`.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Borrow<str> for Principal {
    fn borrow(&self) -> &str {
        &self.0
    }
}

/// Decodes a stored principal, to which the length limit of new ones does not apply.
impl TryFrom<String> for Principal {
    type Error = InvalidPrincipal;

    fn try_from(text: String) -> Result<Principal, InvalidPrincipal> {
        if text.contains(':') { Ok(Principal(text.into())) } else { Err(InvalidPrincipal) }
    }
}

impl From<Principal> for String {
    fn from(principal: Principal) -> String {
        principal.0.to_string()
    }
}

/// What authentication has established about a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The user that requests are authorized as.
    pub principal: Principal,
    /// Roles from an OAuth groups claim. With `via_token` they only deny, and may be
    /// [`Identity::UNKNOWN_ROLES`].
    pub roles: Vec<Principal>,
    /// Whether the client logged in with a delegation token of `principal`.
    pub via_token: bool,
    /// False on a plaintext listener, and with TLS without a client certificate.
    pub authenticated: bool,
    /// The broker's own in-process client, to which no ACL or quota applies. No login sets this.
    pub is_node: bool,
}

impl Identity {
    /// The role name for a delegation token whose owner's claims are unknown. The denials of every
    /// role apply to it.
    pub const UNKNOWN_ROLES: &str = "*";

    /// An authenticated principal without roles.
    pub fn new(principal: Principal) -> Identity {
        let roles = Vec::new();
        Identity { principal, roles, via_token: false, authenticated: true, is_node: false }
    }

    /// The identity with which node `id` itself makes requests.
    pub fn node(id: i32) -> Identity {
        Identity { is_node: true, ..Identity::new(Principal::new("Node", &id.to_string())) }
    }

    /// The identity of a client that has not authenticated.
    pub fn anonymous() -> Identity {
        Identity { authenticated: false, ..Identity::new(Principal::anonymous()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_network_user_shares_a_principal_or_a_quota_with_a_local_user() {
        let local = Principal::of_client("1000", true);
        assert_eq!((local.as_str(), local.quota_user()), ("Local:1000", "Local:1000"));
        for (name, quota_user) in [
            ("1000", "1000"),
            ("Local:1000", "User:Local:1000"),
            ("User:Local:1000", "User:User:Local:1000"),
            ("Local:alice", "Local:alice"),
            ("User:alice", "User:alice"),
        ] {
            let user = Principal::of_client(name, false);
            assert!(user.is_user() && user != local);
            assert_eq!(user.quota_user(), quota_user);
        }
    }
}
