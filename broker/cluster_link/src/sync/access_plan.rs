//! Decides how a link changes this cluster's ACLs, roles and quotas. Pure.
//!
//! It changes or removes only the entries that it owns (`metadata::AccessEntry`). It may use half of
//! each of the cluster's limits, so that a source cannot leave the operators here without room.

use std::collections::BTreeSet;

use cluster::Change;
use metadata::{AccessEntry, Image, LinkRecord, MetadataRecord};
use security::{
    AclFilter, Operation, Permission, Principal, ResourceType, SecurityImage, SecurityRecord,
};

use crate::LinkShard;
use crate::source::SourceAccess;

/// One metadata change has this many; the next round continues.
const CHANGES_MAX: usize = 2_000;
const ENTRIES_OF_A_KIND_MAX: usize = 100_000;
const ROLES_PER_MEMBER_MAX: usize = 50;

/// What bounds a link on this node.
#[derive(Clone)]
pub(crate) struct AccessRules {
    pub link: String,
    pub super_users: BTreeSet<Principal>,
    pub bytes_max: usize,
}

/// What a change leaves undone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Remainder {
    Nothing,
    ForNextChange,
    WithoutRoom,
}

impl AccessRules {
    pub(crate) fn new(shard: &LinkShard, link: &str) -> AccessRules {
        let node = &shard.context.node;
        let authorizer = node.config.access.authorizer.as_ref();
        AccessRules {
            link: link.to_owned(),
            super_users: authorizer.map(|it| it.super_users.clone()).unwrap_or_default(),
            bytes_max: node.memory.access_state_bytes_max() / 2,
        }
    }

    /// Those of the source's records that are stored here alike and belong to no link, as many as
    /// fit into one change. Members of barred roles are left out: the next sync would remove them.
    pub(crate) fn adoptable(
        &self,
        image: &Image,
        source: impl IntoIterator<Item = SecurityRecord>,
    ) -> Vec<SecurityRecord> {
        let barred = self.barred_roles(image.security());
        let is_barred = |record: &SecurityRecord| matches!(record, SecurityRecord::AddRoleMember { role, .. } if barred.contains(role));
        let equal = source.into_iter().filter(|it| AccessEntry::is_repeated(image, it));
        equal.filter(|it| !is_barred(it)).take(CHANGES_MAX).collect()
    }

    /// The records that make the link the owner of the adoptable ones among the source's records.
    pub(crate) fn adopt(&self, image: &Image, source: Vec<SecurityRecord>) -> Vec<MetadataRecord> {
        let own =
            |entry| MetadataRecord::Link(LinkRecord::OwnAccess { link: self.link.clone(), entry });
        self.adoptable(image, source).iter().filter_map(AccessEntry::of).map(own).collect()
    }

    /// The records that bring the link's entries in line with the source's.
    pub(super) fn plan(&self, image: &Image, source: &SourceAccess) -> Change<Remainder> {
        let mut security = image.security().clone();
        let mut change = Change { records: Vec::new(), response: Remainder::Nothing };
        for (count, record) in self.differences(image, source).into_iter().enumerate() {
            let has_room = self.has_room(&security, &record);
            if count == CHANGES_MAX || !has_room {
                change.response =
                    if has_room { Remainder::ForNextChange } else { Remainder::WithoutRoom };
                break;
            }
            security.apply(&record);
            let owned = AccessEntry::of(&record).filter(|it| it.stored_in(&security).is_some());
            change.records.push(MetadataRecord::Security(record));
            change.records.extend(owned.map(|entry| {
                MetadataRecord::Link(LinkRecord::OwnAccess { link: self.link.clone(), entry })
            }));
        }
        change
    }

    fn differences(&self, image: &Image, source: &SourceAccess) -> Vec<SecurityRecord> {
        let barred = self.barred_roles(image.security());
        let is_barred = |entry: &AccessEntry| matches!(entry, AccessEntry::Member { role, .. } if barred.contains(role));
        let is_revoked =
            |entry: &AccessEntry| source.covers(entry) && !source.entries.contains_key(entry);
        let removed = image.links.owned_by(&self.link).filter(|it| is_revoked(it) || is_barred(it));
        let mut records: Vec<_> = removed.map(AccessEntry::removal).collect();
        for (entry, record) in source.entries.iter().filter(|(entry, _)| !is_barred(entry)) {
            let is_own = || image.links.owner_of(entry) == Some(&*self.link);
            if entry.stored_in(image.security()).is_none_or(|it| it != *record && is_own()) {
                records.push(record.clone());
            }
        }
        records.sort_by_key(stage);
        records
    }

    /// The principals that can administer this cluster, or are denied something on it. A link gives
    /// such a role no members: the source could make an administrator, or lock one out.
    fn barred_roles(&self, security: &SecurityImage) -> BTreeSet<Principal> {
        let mut found = self.super_users.clone();
        for kind in [ResourceType::Cluster, ResourceType::User] {
            let (resource_type, permission) = (Some(kind), Some(Permission::Allow));
            let filter = AclFilter { resource_type, permission, ..AclFilter::default() };
            security.acls().visit_matching(&filter, |acl| {
                let harmless = [
                    Operation::Describe,
                    Operation::DescribeConfigs,
                    Operation::Create,
                    Operation::IdempotentWrite,
                ];
                if !harmless.contains(&acl.operation) {
                    found.insert(acl.principal);
                }
            });
        }
        let (resource_type, permission) = (Some(ResourceType::Cluster), Some(Permission::Deny));
        let filter = AclFilter { resource_type, permission, ..AclFilter::default() };
        security.acls().visit_matching(&filter, |acl| {
            found.insert(acl.principal);
        });
        found
    }

    fn has_room(&self, security: &SecurityImage, record: &SecurityRecord) -> bool {
        let growth = security.growth(record);
        let entry = AccessEntry::of(record).filter(|_| growth > 0);
        let count = match &entry {
            None => return true,
            Some(AccessEntry::Acl(_)) => security.acls().len(),
            Some(AccessEntry::Quota { .. }) => security.quotas().len(),
            Some(AccessEntry::Member { member, .. }) => {
                if security.roles().of(member).len() >= ROLES_PER_MEMBER_MAX {
                    return false;
                }
                security.roles().memberships()
            }
        };
        count < ENTRIES_OF_A_KIND_MAX
            && security.bytes().saturating_add_signed(growth) <= self.bytes_max
    }
}

/// Orders the records so that a sync which stops halfway has revoked before it grants.
fn stage(record: &SecurityRecord) -> u8 {
    if let SecurityRecord::CreateAcl(acl) = record {
        return if acl.permission == Permission::Deny { 1 } else { 3 };
    }
    match record {
        SecurityRecord::DeleteAcl(acl) if acl.permission == Permission::Deny => 4,
        SecurityRecord::AddRoleMember { .. } | SecurityRecord::SetQuota { value: Some(_), .. } => 2,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use metadata::{FormatVersion, Link, NodeId};
    use security::{Acl, EntityName, PatternType, QuotaEntity};

    use super::*;
    use crate::settings::Copies;

    fn image() -> Image {
        let (config, _) = config::NodeConfig::from_properties("node.id=1\nlog.dirs=/d").unwrap();
        let mut image = Image::empty("c", NodeId(1), 1, config.values.into());
        let link = Link {
            name: "l".into(),
            source_cluster_id: "s".into(),
            settings: Default::default(),
            is_promoted: false,
            promoted_topics: Default::default(),
        };
        let finalize = MetadataRecord::FinalizeFormat { version: FormatVersion::V9 };
        image.apply_all(&[finalize, MetadataRecord::Link(LinkRecord::SetLink(link))]).unwrap();
        image
    }

    fn rules() -> AccessRules {
        let super_users = [Principal::role("root")].into();
        AccessRules { link: "l".into(), super_users, bytes_max: usize::MAX }
    }

    fn rule(name: &str, permission: Permission) -> Acl {
        Acl {
            resource_type: ResourceType::Topic,
            pattern_type: PatternType::Literal,
            resource_name: name.into(),
            principal: Principal::role("ops"),
            host: "*".into(),
            operation: Operation::Alter,
            permission,
        }
    }

    fn allow(name: &str) -> SecurityRecord {
        SecurityRecord::CreateAcl(rule(name, Permission::Allow))
    }

    fn member(role: &str) -> SecurityRecord {
        SecurityRecord::AddRoleMember { role: Principal::role(role), member: Principal::user("u") }
    }

    fn quota(user: &str, value: f64) -> SecurityRecord {
        let entity = QuotaEntity { user: EntityName::Named(user.into()), ..Default::default() };
        let (kind, value) = entity.setting("producer_byte_rate", value).unwrap();
        SecurityRecord::SetQuota { entity, kind, value: Some(value) }
    }

    fn set(image: &mut Image, records: &[SecurityRecord]) {
        records.iter().for_each(|it| image.apply(&MetadataRecord::Security(it.clone())).unwrap());
    }

    fn sync(rules: &AccessRules, image: &mut Image, records: &[SecurityRecord]) -> Remainder {
        let entries = records.iter().map(|it| (AccessEntry::of(it).unwrap(), it.clone())).collect();
        let kinds = Copies::parse("acls,roles,quotas").unwrap();
        let change = rules.plan(image, &SourceAccess { kinds, entries, invalid: 0 });
        image.apply_all(&change.records).unwrap();
        change.response
    }

    #[test]
    fn a_sync_changes_and_removes_only_what_it_created() {
        let mut image = image();
        set(&mut image, &[allow("before"), quota("local", 1.0)]);
        let source = [allow("before"), allow("copied"), allow("taken"), member("r")];
        sync(&rules(), &mut image, &[&source[..], &[quota("copied", 1.0)]].concat());
        sync(
            &rules(),
            &mut image,
            &[&source[..], &[quota("copied", 2.0), quota("local", 2.0)]].concat(),
        );
        let quotas = [quota("copied", 2.0), quota("local", 1.0)];
        assert_eq!(image.security().to_records(), [&source[..], &quotas].concat());
        assert!(!AccessEntry::is_repeated(&image, &allow("taken")));
        set(&mut image, &[allow("taken")]);
        assert!(AccessEntry::is_repeated(&image, &allow("taken")));
        sync(&rules(), &mut image, &[]);
        let own = [allow("before"), allow("taken"), quota("local", 1.0)];
        assert_eq!(image.security().to_records(), own);
    }

    #[test]
    fn a_kind_that_was_not_read_is_left_alone() {
        let mut image = image();
        sync(&rules(), &mut image, &[allow("t")]);
        assert!(rules().plan(&image, &SourceAccess::default()).records.is_empty());
    }

    #[test]
    fn a_role_that_administers_this_cluster_gets_no_members() {
        let (mut image, source) = (image(), [member("ops"), member("root")]);
        sync(&rules(), &mut image, &source);
        assert_eq!(image.security().to_records(), [member("ops")]);
        let on_cluster = rule("kafka-cluster", Permission::Allow);
        let on_cluster =
            [SecurityRecord::CreateAcl(Acl { resource_type: ResourceType::Cluster, ..on_cluster })];
        set(&mut image, &on_cluster);
        sync(&rules(), &mut image, &source);
        assert_eq!(image.security().to_records(), on_cluster);
    }

    #[test]
    fn a_role_that_is_denied_something_on_this_cluster_gets_no_members() {
        let (mut image, deny) = (image(), rule("kafka-cluster", Permission::Deny));
        let deny =
            [SecurityRecord::CreateAcl(Acl { resource_type: ResourceType::Cluster, ..deny })];
        set(&mut image, &deny);
        sync(&rules(), &mut image, &[member("ops")]);
        assert_eq!(image.security().to_records(), deny);
    }

    #[test]
    fn the_members_of_a_barred_role_are_removed_although_the_source_was_not_read() {
        let mut image = image();
        sync(&rules(), &mut image, &[member("ops"), member("r")]);
        let rules = AccessRules { super_users: [Principal::role("ops")].into(), ..rules() };
        let change = rules.plan(&image, &SourceAccess::default());
        image.apply_all(&change.records).unwrap();
        assert_eq!(image.security().to_records(), [member("r")]);
    }

    #[test]
    fn adopted_entries_follow_the_source_and_administrators_are_not_adopted() {
        let mut image = image();
        set(&mut image, &[allow("both"), allow("local"), member("root"), quota("q", 1.0)]);
        let records = rules().adopt(&image, vec![allow("both"), member("root"), quota("q", 2.0)]);
        image.apply_all(&records).unwrap();
        sync(&rules(), &mut image, &[]);
        assert_eq!(
            image.security().to_records(),
            [allow("local"), member("root"), quota("q", 1.0)]
        );
    }

    #[test]
    fn without_room_for_everything_denials_come_before_grants() {
        let (mut image, deny) = (image(), SecurityRecord::CreateAcl(rule("z", Permission::Deny)));
        let rules = AccessRules { bytes_max: image.security().growth(&deny) as usize, ..rules() };
        assert_eq!(sync(&rules, &mut image, &[allow("a"), deny.clone()]), Remainder::WithoutRoom);
        assert_eq!(image.security().to_records(), [deny]);
    }

    #[test]
    fn a_large_difference_takes_several_changes() {
        let source: Vec<_> = (0..=CHANGES_MAX).map(|at| allow(&at.to_string())).collect();
        let mut image = image();
        assert_eq!(sync(&rules(), &mut image, &source), Remainder::ForNextChange);
        assert_eq!(sync(&rules(), &mut image, &source), Remainder::Nothing);
        assert_eq!(image.security().acls().len(), source.len());
    }
}
