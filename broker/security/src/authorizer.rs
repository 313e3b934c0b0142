//! Decides what a client may do. Source: Kafka's `StandardAuthorizer`, extended by roles.
//!
//! A super user may do everything. Otherwise the ACLs of all patterns that apply to the resource
//! are combined, for the user, for `User:*` and for each of the user's roles: an operation is
//! permitted if one allows it and none denies it. A resource to which no pattern applies is open to
//! everyone or to no one, as configured.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::acl::Rules;
use crate::{
    Identity, Operation, OperationSet, PatternType, Principal, Resource, ResourceType,
    SecurityImage,
};

const EVERYONE: &str = "User:*";

/// The sender of a request.
#[derive(Clone, Copy, Debug)]
pub struct Client<'a> {
    /// Who it authenticated as.
    pub identity: &'a Identity,
    /// Where it connects from.
    pub address: IpAddr,
}

/// A node's authorization settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Authorizer {
    /// `super.users`; may name roles.
    pub super_users: BTreeSet<Principal>,
    /// `allow.everyone.if.no.acl.found`.
    pub allow_if_no_acl: bool,
}

impl Authorizer {
    /// Whether the client may perform `operation` on `resource`.
    pub fn allows(
        &self,
        image: &SecurityImage,
        client: Client<'_>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        self.permitted(image, client, resource).contains(operation)
    }

    /// All operations that the client may perform on `resource`, whether or not its type has them.
    pub fn permitted(
        &self,
        image: &SecurityImage,
        client: Client<'_>,
        resource: Resource<'_>,
    ) -> OperationSet {
        let subject = Subject::new(image, client);
        let is_super_user = |principal: &str| self.super_users.contains(principal);
        if client.identity.is_node || subject.principals().any(is_super_user) {
            return OperationSet::ALL;
        }
        let mut rules = image.acls().applying_to(resource).peekable();
        if rules.peek().is_none() && self.allow_if_no_acl {
            return OperationSet::ALL;
        }
        let (allowed, denied) = subject.verdict(rules);
        allowed.difference(denied)
    }

    /// Whether the client may perform `operation` on at least one conceivable resource of a type.
    /// Takes time in proportion to the patterns of the type. Source: KIP-679.
    pub fn allows_any(
        &self,
        image: &SecurityImage,
        client: Client<'_>,
        operation: Operation,
        kind: ResourceType,
    ) -> bool {
        // No literal or prefixed pattern applies to the empty name, so this covers super users,
        // wildcard grants and `allow_if_no_acl`.
        let unnamed = Resource { kind, name: "" };
        if self.allows(image, client, operation, unnamed) {
            return true;
        }
        let (acls, subject) = (image.acls(), Subject::new(image, client));
        if subject.verdict(acls.applying_to(unnamed)).1.contains(operation) {
            return false;
        }
        let granted = |pattern| {
            let grants = |rules| subject.verdict(std::iter::once(rules)).0.contains(operation);
            let patterns = acls.patterns(kind, pattern).filter(move |(_, rules)| grants(*rules));
            patterns.map(|(name, _)| Resource { kind, name })
        };
        granted(PatternType::Literal).any(|named| self.allows(image, client, operation, named))
            || granted(PatternType::Prefixed)
                .any(|prefix| !subject.verdict(acls.prefixes_of(prefix)).1.contains(operation))
    }
}

/// A client with all its roles.
struct Subject<'a> {
    identity: &'a Identity,
    stored_roles: &'a [Principal],
    claimed_roles: &'a [Principal],
    /// The roles of a delegation token, of which only the denials apply.
    denying_roles: &'a [Principal],
    address: IpAddr,
}

impl<'a> Subject<'a> {
    fn new(image: &'a SecurityImage, client: Client<'a>) -> Subject<'a> {
        let (roles, via_token) = (client.identity.roles.as_slice(), client.identity.via_token);
        Subject {
            identity: client.identity,
            claimed_roles: if via_token { &[] } else { roles },
            denying_roles: if via_token { roles } else { &[] },
            stored_roles: image.roles().of(&client.identity.principal),
            address: client.address.to_canonical(),
        }
    }

    fn principals(&self) -> impl Iterator<Item = &'a str> {
        let roles = self.stored_roles.iter().chain(self.claimed_roles);
        std::iter::once(&self.identity.principal).chain(roles).map(Principal::as_str)
    }

    /// The operations that these rules allow, and those that they deny.
    fn verdict<'r>(&self, rules: impl Iterator<Item = &'r Rules>) -> (OperationSet, OperationSet) {
        let (mut allowed, mut denied) = (OperationSet::default(), OperationSet::default());
        for rules in rules {
            for principal in self.principals().chain([EVERYONE]) {
                let (allows, denies) = rules.verdict(principal, self.address);
                (allowed, denied) = (allowed | allows, denied | denies);
            }
            for role in self.denying_roles {
                let denies = match role.name() {
                    Identity::UNKNOWN_ROLES => rules.denied_to_roles(self.address),
                    _ => rules.verdict(role.as_str(), self.address).1,
                };
                denied = denied | denies;
            }
        }
        (allowed, denied)
    }
}
