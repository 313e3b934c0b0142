//! Decides how a link changes this cluster's ACLs, roles and quotas. Pure.
//!
//! It changes or removes only the entries that it owns (`metadata::AccessEntry`). It may use half of
//! each of the cluster's limits, so that a source cannot leave the operators here without room.

use std::collections::{BTreeMap, BTreeSet};

use cluster::Change;
use context::excerpt;
use metadata::{AccessEntry, Image, LinkRecord, MetadataRecord};
use security::{Permission, Principal, ResourceType, SecurityImage, SecurityRecord};

use super::barred_roles::{BarredRoles, is_within};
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
    /// The link's topic prefix.
    pub prefix: String,
    pub super_users: BTreeSet<Principal>,
    pub bytes_max: usize,
}

/// What a change leaves undone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Remainder {
    Nothing,
    ForNextChange,
    WithoutRoom,
}

/// What a reversal does with this cluster's entries.
#[derive(Default)]
pub(crate) struct Takeover {
    /// The entries that the link does not own yet, and must.
    pub adopted: Vec<AccessEntry>,
    /// What the link then changes.
    pub changes: Vec<SecurityRecord>,
    /// The entries that differ and stay as they are.
    pub kept: Vec<AccessEntry>,
}

impl AccessRules {
    pub(crate) fn new(shard: &LinkShard, link: &str, prefix: &str) -> AccessRules {
        let node = &shard.context.node;
        let authorizer = node.config.access.authorizer.as_ref();
        AccessRules {
            link: link.to_owned(),
            prefix: prefix.to_owned(),
            super_users: authorizer.map(|it| it.super_users.clone()).unwrap_or_default(),
            bytes_max: node.memory.access_state_bytes_max() / 2,
        }
    }

    /// Plans that the link owns every entry that it could have copied, unless another link does.
    ///
    /// Sites whose topics have different names are no copies of each other. The source's lack of an
    /// entry then means a revocation only within the link's prefix.
    pub(crate) fn take_over(
        &self,
        image: &Image,
        source: &SourceAccess,
        has_same_names: bool,
    ) -> Takeover {
        let (security, links) = (image.security(), &image.links);
        let barred = self.barred_roles(security);
        let stored = security.to_records().into_iter().filter_map(|it| AccessEntry::of(&it));
        let stored: Vec<_> = stored.filter(|it| source.covers(it)).collect();
        let is_active = |link: &&str| links.get(link).is_some_and(|it| !it.is_promoted);
        let owner = |entry: &AccessEntry| links.owner_of(entry).filter(is_active);
        let has_prefix = |entry: &AccessEntry| {
            let AccessEntry::Acl(acl) = entry else { return false };
            acl.resource_type == ResourceType::Topic
                && !self.prefix.is_empty()
                && is_within(acl, &self.prefix)
        };
        let is_taken = |entry: &&AccessEntry| match owner(entry) {
            Some(link) => link == self.link,
            None if barred.bars(entry) => false,
            None => has_same_names || has_prefix(entry) || source.entries.contains_key(entry),
        };
        let owned: BTreeSet<_> = stored.iter().filter(is_taken).collect();
        let changes = self.differences(image, source, &owned);
        let changed: BTreeSet<_> = changes.iter().filter_map(AccessEntry::of).collect();
        let all: BTreeSet<_> = stored.iter().chain(source.entries.keys()).collect();
        let differing =
            all.into_iter().filter(|it| it.stored_in(security).as_ref() != source.entries.get(it));
        Takeover {
            kept: differing.filter(|it| !changed.contains(it)).cloned().collect(),
            adopted: owned.into_iter().filter(|it| owner(it).is_none()).cloned().collect(),
            changes,
        }
    }

    /// The metadata changes that make the link the owner of `entries`.
    pub(crate) fn adopt(
        &self,
        entries: &[AccessEntry],
    ) -> impl Iterator<Item = Vec<MetadataRecord>> {
        entries.chunks(CHANGES_MAX).map(|all| all.iter().map(|it| self.own(it.clone())).collect())
    }

    fn own(&self, entry: AccessEntry) -> MetadataRecord {
        MetadataRecord::Link(LinkRecord::OwnAccess { link: self.link.clone(), entry })
    }

    /// The records that bring the link's entries in line with the source's.
    pub(crate) fn plan(&self, image: &Image, source: &SourceAccess) -> Change<Remainder> {
        let mut security = image.security().clone();
        let mut change = Change { records: Vec::new(), response: Remainder::Nothing };
        let owned = image.links.owned_by(&self.link).collect();
        for (count, record) in self.differences(image, source, &owned).into_iter().enumerate() {
            let has_room = self.has_room(&security, &record);
            if count == CHANGES_MAX || !has_room {
                change.response =
                    if has_room { Remainder::ForNextChange } else { Remainder::WithoutRoom };
                break;
            }
            security.apply(&record);
            let owned = AccessEntry::of(&record).filter(|it| it.stored_in(&security).is_some());
            change.records.push(MetadataRecord::Security(record));
            change.records.extend(owned.map(|entry| self.own(entry)));
        }
        change
    }

    /// Names a role whose members are not copied because of the prefix.
    pub(super) fn notice(&self, image: &Image, source: &SourceAccess) -> Option<String> {
        let role = self.barred_roles(image.security()).first_beyond_prefix(source)?;
        Some(format!(
            "the members of {} are not copied, because it has ACLs here on topics without the \
             prefix {}",
            excerpt(role.as_str()),
            excerpt(&self.prefix)
        ))
    }

    fn differences(
        &self,
        image: &Image,
        source: &SourceAccess,
        owned: &BTreeSet<&AccessEntry>,
    ) -> Vec<SecurityRecord> {
        let barred = self.barred_roles(image.security());
        // One more than fit, so that an excess is reported.
        let denials = barred.denials_of_members(source, ENTRIES_OF_A_KIND_MAX + 1).into_iter();
        let denials =
            denials.map(|acl| (AccessEntry::Acl(acl.clone()), SecurityRecord::CreateAcl(acl)));
        let denials: Vec<_> = denials.collect();
        let copied = source.entries.iter().filter(|(entry, _)| !barred.bars(entry));
        let wanted: BTreeMap<_, _> =
            copied.chain(denials.iter().map(|(entry, record)| (entry, record))).collect();
        let is_revoked = |entry: &AccessEntry| source.covers(entry) && !wanted.contains_key(entry);
        let removed = owned.iter().copied().filter(|it| is_revoked(it) || barred.bars(it));
        let mut records: Vec<_> = removed.map(AccessEntry::removal).collect();
        for (entry, record) in wanted {
            let is_own = || owned.contains(entry);
            if entry.stored_in(image.security()).is_none_or(|it| it != *record && is_own()) {
                records.push(record.clone());
            }
        }
        records.sort_by_key(stage);
        records
    }

    fn barred_roles(&self, security: &SecurityImage) -> BarredRoles {
        BarredRoles::of(security, &self.super_users, &self.prefix)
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
    use security::{Acl, EntityName, Operation, PatternType, QuotaEntity};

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
        AccessRules { link: "l".into(), prefix: String::new(), super_users, bytes_max: usize::MAX }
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

    fn source(records: &[SecurityRecord]) -> SourceAccess {
        let entries = records.iter().map(|it| (AccessEntry::of(it).unwrap(), it.clone())).collect();
        SourceAccess {
            kinds: Copies::parse("acls,roles,quotas").unwrap(),
            entries,
            ..SourceAccess::default()
        }
    }

    fn sync(rules: &AccessRules, image: &mut Image, records: &[SecurityRecord]) -> Remainder {
        let change = rules.plan(image, &source(records));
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
    fn with_a_prefix_a_role_with_an_acl_on_other_topics_has_no_copied_members() {
        let rules = AccessRules { prefix: "far.".into(), ..rules() };
        for (pattern_type, name, permission, is_copied) in [
            (PatternType::Literal, "far.t", Permission::Allow, true),
            (PatternType::Prefixed, "far.", Permission::Allow, true),
            (PatternType::Literal, "own", Permission::Allow, false),
            (PatternType::Literal, "own", Permission::Deny, false),
            (PatternType::Literal, "*", Permission::Allow, false),
            (PatternType::Prefixed, "far", Permission::Allow, false),
        ] {
            let mut image = image();
            let has_member = |image: &Image| image.security().to_records().contains(&member("ops"));
            sync(&rules, &mut image, &[member("ops")]);
            assert!(has_member(&image));
            let acl = Acl { pattern_type, ..rule(name, permission) };
            set(&mut image, &[SecurityRecord::CreateAcl(acl)]);
            sync(&rules, &mut image, &[member("ops")]);
            assert_eq!(has_member(&image), is_copied, "{pattern_type:?} {name} {permission:?}");
        }
    }

    #[test]
    fn a_member_that_is_left_out_is_still_denied_what_its_role_is() {
        let (mut image, rules) = (image(), AccessRules { prefix: "far.".into(), ..rules() });
        let of_role = rule("far.t", Permission::Deny);
        let of_user = Acl { principal: Principal::user("u"), ..of_role.clone() };
        let source = [SecurityRecord::CreateAcl(of_role), member("ops")];
        set(&mut image, &[allow("own")]);
        for _ in 0..2 {
            sync(&rules, &mut image, &source);
            assert!(image.security().acls().contains(&of_user));
        }
        sync(&rules, &mut image, &source[..1]);
        assert!(!image.security().acls().contains(&of_user));
    }

    #[test]
    fn after_a_takeover_the_source_decides_everything_but_the_administrators() {
        let (mut image, rules) = (image(), rules());
        let on_cluster = rule("kafka-cluster", Permission::Allow);
        let on_cluster = Acl { resource_type: ResourceType::Cluster, ..on_cluster };
        let admins = [SecurityRecord::CreateAcl(on_cluster), member("root")];
        let revoked: Vec<_> = (0..CHANGES_MAX).map(|at| allow(&at.to_string())).collect();
        set(
            &mut image,
            &[&admins[..], &revoked, &[allow("both"), member("r"), quota("q", 1.0)]].concat(),
        );
        let taken = rules.take_over(&image, &source(&[allow("both"), quota("q", 2.0)]), true);
        assert_eq!(taken.changes.len(), revoked.len() + 2);
        assert_eq!(taken.kept, [AccessEntry::of(&member("root")).unwrap()]);
        for records in rules.adopt(&taken.adopted) {
            image.apply_all(&records).unwrap();
        }
        while sync(&rules, &mut image, &[]) == Remainder::ForNextChange {}
        assert_eq!(image.security().to_records(), admins);
    }

    #[test]
    fn a_takeover_spares_the_entries_of_other_links_and_those_outside_its_prefix() {
        let mut image = image();
        sync(&rules(), &mut image, &[allow("far.linked")]);
        set(&mut image, &[allow("far.t"), allow("own"), quota("own", 1.0), quota("q", 1.0)]);
        let rules = AccessRules { link: "back".into(), prefix: "far.".into(), ..rules() };
        let taken = rules.take_over(&image, &source(&[quota("q", 2.0)]), false);
        let revoked = SecurityRecord::DeleteAcl(rule("far.t", Permission::Allow));
        assert_eq!((taken.changes, taken.kept.len()), (vec![revoked, quota("q", 2.0)], 3));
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
