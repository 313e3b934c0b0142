//! The roles to which a link adds no members, because the source would gain or take away rights
//! beyond what the link gives it. Pure.
//!
//! Putting the link's prefix into the names of copied roles was rejected: a copied Deny would no
//! longer reach the users who have that role through an OAuth claim.

use std::collections::{BTreeMap, BTreeSet};

use metadata::AccessEntry;
use security::{
    Acl, AclFilter, Operation, PatternType, Permission, Principal, ResourceType, SecurityImage,
};

use crate::source::SourceAccess;

pub(super) struct BarredRoles {
    /// They can administer this cluster, or are denied something on it: the source could make an
    /// administrator, or lock one out.
    on_cluster: BTreeSet<Principal>,
    /// They have an ACL here that covers a topic without the link's prefix.
    beyond_prefix: BTreeSet<Principal>,
}

impl BarredRoles {
    pub(super) fn of(
        security: &SecurityImage,
        super_users: &BTreeSet<Principal>,
        prefix: &str,
    ) -> BarredRoles {
        let principals = |kind, is_barred: &dyn Fn(&Acl) -> bool| {
            let filter = AclFilter { resource_type: Some(kind), ..AclFilter::default() };
            let mut found = BTreeSet::new();
            security.acls().visit_matching(&filter, |acl| {
                if acl.principal.is_role() && is_barred(&acl) {
                    found.insert(acl.principal);
                }
            });
            found
        };
        let is_denial = |acl: &Acl| acl.permission == Permission::Deny;
        let mut on_cluster = super_users.clone();
        on_cluster
            .extend(principals(ResourceType::Cluster, &|it| is_denial(it) || administers(it)));
        on_cluster.extend(principals(ResourceType::User, &administers));
        let beyond_prefix = match prefix.is_empty() {
            true => BTreeSet::new(),
            false => principals(ResourceType::Topic, &|it| !is_within(it, prefix)),
        };
        BarredRoles { on_cluster, beyond_prefix }
    }

    /// Whether the entry is a membership in a barred role.
    pub(super) fn bars(&self, entry: &AccessEntry) -> bool {
        matches!(entry, AccessEntry::Member { role, .. } if self.contains(role))
    }

    fn contains(&self, role: &Principal) -> bool {
        self.on_cluster.contains(role) || self.beyond_prefix.contains(role)
    }

    /// The first of the source's roles whose members the prefix keeps from being copied.
    pub(super) fn first_beyond_prefix<'a>(
        &self,
        source: &'a SourceAccess,
    ) -> Option<&'a Principal> {
        memberships(source).map(|(role, _)| role).find(|role| self.beyond_prefix.contains(*role))
    }

    /// The source's denials of barred roles, for each of their members. Without them, leaving a
    /// member out would let it do here what the source denies it.
    pub(super) fn denials_of_members(&self, source: &SourceAccess, count_max: usize) -> Vec<Acl> {
        let mut members = BTreeMap::<&Principal, Vec<&Principal>>::new();
        for (role, member) in memberships(source).filter(|(role, _)| self.contains(role)) {
            members.entry(role).or_default().push(member);
        }
        let denials = source.entries.keys().filter_map(|entry| match entry {
            AccessEntry::Acl(acl) => (acl.permission == Permission::Deny).then_some(acl),
            AccessEntry::Member { .. } | AccessEntry::Quota { .. } => None,
        });
        let of_members = denials.flat_map(|acl| {
            let members = members.get(&acl.principal).into_iter().flatten();
            members.map(move |member| Acl { principal: (*member).clone(), ..acl.clone() })
        });
        of_members.take(count_max).collect()
    }
}

fn memberships(source: &SourceAccess) -> impl Iterator<Item = (&Principal, &Principal)> {
    source.entries.keys().filter_map(|entry| match entry {
        AccessEntry::Member { role, member } => Some((role, member)),
        AccessEntry::Acl(_) | AccessEntry::Quota { .. } => None,
    })
}

fn administers(acl: &Acl) -> bool {
    let harmless = [
        Operation::Describe,
        Operation::DescribeConfigs,
        Operation::Create,
        Operation::IdempotentWrite,
    ];
    acl.permission == Permission::Allow && !harmless.contains(&acl.operation)
}

/// Whether every topic that the ACL covers has the prefix.
pub(super) fn is_within(acl: &Acl, prefix: &str) -> bool {
    let is_wildcard = acl.pattern_type == PatternType::Literal && acl.resource_name == "*";
    !is_wildcard && acl.resource_name.starts_with(prefix)
}
