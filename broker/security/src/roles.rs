//! Role membership. A role is a principal `Role:name` that ACLs can name; it exists as long as it
//! has members. Roles do not nest.

use std::sync::Arc;

use imbl::OrdMap;

use crate::Principal;

/// The members of all roles, indexed by member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roles {
    /// Each list is sorted and not empty.
    by_member: OrdMap<Principal, Arc<Vec<Principal>>>,
    memberships: usize,
}

impl Roles {
    /// The config resource type through which clients manage roles, far from Kafka's own types.
    pub const RESOURCE_TYPE: i8 = 82;

    /// The roles of `member`, sorted.
    pub fn of(&self, member: &Principal) -> &[Principal] {
        self.by_member.get(member).map_or(&[], |roles| roles)
    }

    /// The number of pairs of role and member.
    pub fn memberships(&self) -> usize {
        self.memberships
    }

    /// Every pair of role and member, by member.
    pub fn iter(&self) -> impl Iterator<Item = (&Principal, &Principal)> {
        let by_member = self.by_member.iter();
        by_member.flat_map(|(member, roles)| roles.iter().map(move |role| (role, member)))
    }

    pub(crate) fn add(&mut self, role: &Principal, member: &Principal) {
        let roles = self.by_member.entry(member.clone()).or_default();
        if let Err(at) = roles.binary_search(role) {
            Arc::make_mut(roles).insert(at, role.clone());
            self.memberships += 1;
        }
    }

    pub(crate) fn remove(&mut self, role: &Principal, member: &Principal) {
        let Some(roles) = self.by_member.get_mut(member) else { return };
        let Ok(at) = roles.binary_search(role) else { return };
        Arc::make_mut(roles).remove(at);
        self.memberships -= 1;
        if roles.is_empty() {
            self.by_member.remove(member);
        }
    }
}
