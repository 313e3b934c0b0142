//! All ACLs of a cluster, indexed by resource pattern and then by principal.
//!
//! Finding the rules for a resource takes a few searches of ordered maps and does not allocate, so
//! it is done for every Produce and Fetch request. Clones share their structure.
//!
//! Invariant: no pattern has an empty list of rules.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use imbl::OrdMap;

use super::binding::WILDCARD;
use super::{Acl, AclFilter, PatternFilter, PatternType, Permission, Subnet};
use crate::{Operation, OperationSet, Principal, Resource, ResourceType};

/// An ACL without its resource pattern.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rule {
    principal: Principal,
    host: Arc<str>,
    operation: Operation,
    permission: Permission,
    /// `host` parsed, if it is an address or a subnet.
    subnet: Option<Subnet>,
}

impl Rule {
    fn of(acl: &Acl) -> Rule {
        Rule {
            principal: acl.principal.clone(),
            host: acl.host.as_str().into(),
            operation: acl.operation,
            permission: acl.permission,
            subnet: Subnet::parse(&acl.host),
        }
    }

    /// The operations that the rule covers. Only grants imply the matching describe operation.
    fn operations(&self) -> OperationSet {
        use Operation::*;
        match (self.operation, self.permission) {
            (All, _) => OperationSet::ALL,
            (Read | Write | Delete | Alter, Permission::Allow) => {
                OperationSet::of(&[self.operation, Describe])
            }
            (AlterConfigs, Permission::Allow) => OperationSet::of(&[AlterConfigs, DescribeConfigs]),
            (operation, _) => OperationSet::of(&[operation]),
        }
    }

    fn is_for(&self, address: IpAddr) -> bool {
        *self.host == *WILDCARD || self.subnet.is_some_and(|subnet| subnet.contains(address))
    }

    fn passes(&self, filter: &AclFilter) -> bool {
        filter.host.as_deref().is_none_or(|host| *self.host == *host)
            && filter.operation.is_none_or(|operation| self.operation == operation)
            && filter.permission.is_none_or(|permission| self.permission == permission)
    }
}

/// The rules of one resource pattern, sorted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rules(Arc<Vec<Rule>>);

impl Rules {
    /// The operations that the rules allow and deny to one principal at an address.
    pub(crate) fn verdict(&self, principal: &str, address: IpAddr) -> (OperationSet, OperationSet) {
        let (mut allowed, mut denied) = (OperationSet::default(), OperationSet::default());
        for rule in self.of_principal(principal) {
            if rule.is_for(address) {
                match rule.permission {
                    Permission::Allow => allowed = allowed | rule.operations(),
                    Permission::Deny => denied = denied | rule.operations(),
                }
            }
        }
        (allowed, denied)
    }

    /// The operations that the rules deny to any role at an address.
    pub(crate) fn denied_to_roles(&self, address: IpAddr) -> OperationSet {
        let denials = self.0.iter().filter(|rule| {
            rule.permission == Permission::Deny && rule.principal.is_role() && rule.is_for(address)
        });
        denials.fold(OperationSet::default(), |denied, rule| denied | rule.operations())
    }

    fn of_principal(&self, principal: &str) -> &[Rule] {
        let rest = &self.0[self.0.partition_point(|rule| rule.principal.as_str() < principal)..];
        &rest[..rest.iter().take_while(|rule| rule.principal.as_str() == principal).count()]
    }
}

type Patterns = OrdMap<Arc<str>, Rules>;

/// A set of ACLs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acls {
    /// No map in it is empty.
    patterns: BTreeMap<(ResourceType, PatternType), Patterns>,
    len: usize,
}

impl Acls {
    /// The number of ACLs.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there is no ACL.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Whether this very ACL is in the set.
    pub fn contains(&self, acl: &Acl) -> bool {
        let rules = self.get(acl.resource_type, acl.pattern_type, &acl.resource_name);
        rules.is_some_and(|(_, rules)| rules.0.binary_search(&Rule::of(acl)).is_ok())
    }

    pub(crate) fn insert(&mut self, acl: &Acl) {
        let patterns = self.patterns.entry((acl.resource_type, acl.pattern_type)).or_default();
        let rules = patterns.entry(acl.resource_name.as_str().into()).or_default();
        let rule = Rule::of(acl);
        if let Err(at) = rules.0.binary_search(&rule) {
            Arc::make_mut(&mut rules.0).insert(at, rule);
            self.len += 1;
        }
    }

    pub(crate) fn remove(&mut self, acl: &Acl) {
        let (key, name) = ((acl.resource_type, acl.pattern_type), acl.resource_name.as_str());
        let Some(patterns) = self.patterns.get_mut(&key) else { return };
        let Some(rules) = patterns.get_mut(name) else { return };
        let Ok(at) = rules.0.binary_search(&Rule::of(acl)) else { return };
        Arc::make_mut(&mut rules.0).remove(at);
        self.len -= 1;
        if rules.0.is_empty() {
            patterns.remove(name);
        }
        if patterns.is_empty() {
            self.patterns.remove(&key);
        }
    }

    /// The ACLs that `filter` selects, grouped by pattern.
    pub fn matching(&self, filter: &AclFilter) -> Vec<Acl> {
        let mut found = Vec::new();
        self.visit_matching(filter, |acl| found.push(acl));
        found
    }

    /// Like [`Acls::matching`], without holding all of them in memory.
    pub fn visit_matching(&self, filter: &AclFilter, mut visit: impl FnMut(Acl)) {
        for (&(resource_type, pattern_type), patterns) in &self.patterns {
            if filter.resource_type.is_some_and(|wanted| wanted != resource_type)
                || matches!(filter.pattern, PatternFilter::Exact(wanted) if wanted != pattern_type)
            {
                continue;
            }
            let mut collect = |(name, rules): (&Arc<str>, &Rules)| {
                let rules = match &filter.principal {
                    Some(principal) => rules.of_principal(principal),
                    None => &rules.0,
                };
                for rule in rules.iter().filter(|rule| rule.passes(filter)) {
                    visit(Acl {
                        resource_type,
                        pattern_type,
                        resource_name: name.to_string(),
                        principal: rule.principal.clone(),
                        host: rule.host.to_string(),
                        operation: rule.operation,
                        permission: rule.permission,
                    });
                }
            };
            match (filter.resource_name.as_deref(), filter.pattern, pattern_type) {
                (None, ..) => patterns.iter().for_each(collect),
                (Some(name), PatternFilter::Match, PatternType::Literal) => {
                    literals(patterns, name).for_each(collect);
                }
                (Some(name), PatternFilter::Match, PatternType::Prefixed) => {
                    prefixes(patterns, name).for_each(collect);
                }
                (Some(name), ..) => patterns.get_key_value(name).into_iter().for_each(&mut collect),
            }
        }
    }

    /// The rules of every pattern that applies to `resource`.
    pub(crate) fn applying_to<'a>(
        &'a self,
        resource: Resource<'a>,
    ) -> impl Iterator<Item = &'a Rules> {
        let literal = self.patterns.get(&(resource.kind, PatternType::Literal));
        let literal = literal.into_iter().flat_map(move |all| literals(all, resource.name));
        literal.map(|(_, rules)| rules).chain(self.prefixes_of(resource))
    }

    /// The rules of the prefixed patterns that apply to `resource`.
    pub(crate) fn prefixes_of<'a>(
        &'a self,
        resource: Resource<'a>,
    ) -> impl Iterator<Item = &'a Rules> {
        let prefixed = self.patterns.get(&(resource.kind, PatternType::Prefixed));
        let found = prefixed.into_iter().flat_map(move |all| prefixes(all, resource.name));
        found.map(|(_, rules)| rules)
    }

    /// All patterns of one resource type and pattern type.
    pub(crate) fn patterns(
        &self,
        kind: ResourceType,
        pattern: PatternType,
    ) -> impl Iterator<Item = (&Arc<str>, &Rules)> {
        self.patterns.get(&(kind, pattern)).into_iter().flatten()
    }

    /// The rules of one pattern.
    pub(crate) fn get(
        &self,
        kind: ResourceType,
        pattern: PatternType,
        name: &str,
    ) -> Option<(&Arc<str>, &Rules)> {
        self.patterns.get(&(kind, pattern))?.get_key_value(name)
    }
}

/// The literal patterns that apply to `name`: its own and the wildcard.
fn literals<'a>(all: &'a Patterns, name: &str) -> impl Iterator<Item = (&'a Arc<str>, &'a Rules)> {
    let own = all.get_key_value(name).filter(|_| name != WILDCARD);
    own.into_iter().chain(all.get_key_value(WILDCARD))
}

/// The patterns that are prefixes of `name`, longest first.
///
/// The greatest pattern not above `name` is either a prefix of it, or shares a prefix with it that
/// every remaining match must be within. Each step therefore shortens the name to search for.
fn prefixes<'a>(
    all: &'a Patterns,
    mut name: &'a str,
) -> impl Iterator<Item = (&'a Arc<str>, &'a Rules)> {
    std::iter::from_fn(move || {
        while !name.is_empty() {
            let (pattern, rules) = all.get_prev(name)?;
            let shared = pattern.bytes().zip(name.bytes()).take_while(|(a, b)| a == b).count();
            let is_prefix = shared == pattern.len();
            let next = if is_prefix { shared.saturating_sub(1) } else { shared };
            name = &name[..name.floor_char_boundary(next)];
            if is_prefix {
                return Some((pattern, rules));
            }
        }
        None
    })
}
