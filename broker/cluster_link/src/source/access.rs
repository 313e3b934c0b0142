//! Reads the ACLs, roles and quotas of the source, and validates them as a client's would be.
//!
//! Only ACLs on topics, groups and transactional ids are taken. With one on the cluster or on a
//! user, the source could make itself an administrator here, or lock this cluster's own out.

use std::collections::BTreeMap;

use context::excerpt;
use metadata::{AccessEntry, FormatVersion};
use protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use protocol::messages::describe_client_quotas_response::EntryData;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_configs_response::DescribeConfigsResult;
use protocol::messages::{
    DescribeAclsRequest, DescribeClientQuotasRequest, DescribeConfigsRequest,
};
use runtime::task::compute;
use security::{
    Acl, AclFilter, Operation, PatternType, Permission, Principal, QuotaEntity, ResourceType,
    Roles, SecurityRecord,
};

use super::{Connection, Pool};
use crate::error::SourceError;
use crate::settings::Copies;

/// The access rules of the source at one time.
#[derive(Debug, Default)]
pub(crate) struct SourceAccess {
    /// The kinds that were read. Nothing is known about the others.
    pub kinds: Copies,
    /// Each with the record that sets it here.
    pub entries: BTreeMap<AccessEntry, SecurityRecord>,
    /// How many entries this cluster would reject.
    pub invalid: usize,
    /// An ACL whose host matches no client here, valid or not. A Deny if there is one.
    pub unmatched: Option<Acl>,
    /// Whether an ACL among the entries has a subnet.
    pub has_subnets: bool,
}

/// The responses, not yet validated.
#[derive(Default)]
struct Responses {
    acls: Vec<DescribeAclsResource>,
    roles: Vec<DescribeConfigsResult>,
    quotas: Vec<EntryData>,
}

/// Reads the kinds that the link copies, all from one broker and all or none: an ACL may deny what a
/// role would otherwise grant. `own_cluster_id` is this cluster's.
pub(crate) async fn read_access(
    pool: &Pool,
    own_cluster_id: &str,
) -> Result<SourceAccess, SourceError> {
    let kinds = pool.source.settings.copies;
    let responses = pool.with_any(async |it| Responses::read(it, kinds).await).await?;
    Ok(validate_off_shard(pool, own_cluster_id, responses).await)
}

/// Like [`read_access`], but fails unless every broker has the same rules. Nothing in a response
/// shows which broker lags.
pub(crate) async fn read_agreed_access(
    pool: &Pool,
    own_cluster_id: &str,
) -> Result<SourceAccess, SourceError> {
    let access = read_access(pool, own_cluster_id).await?;
    pool.with_each(async |it| {
        let responses = Responses::read(it, access.kinds).await?;
        match validate_off_shard(pool, own_cluster_id, responses).await.entries == access.entries {
            true => Ok(()),
            false => Err(SourceError::Disagreement("the access rules".to_owned())),
        }
    })
    .await?;
    Ok(access)
}

async fn validate_off_shard(
    pool: &Pool,
    own_cluster_id: &str,
    responses: Responses,
) -> SourceAccess {
    let (kinds, prefix) = (pool.source.settings.copies, pool.source.settings.prefix.clone());
    let is_loop = pool.source.cluster_id() == own_cluster_id;
    compute(move || responses.validate(kinds, &prefix, is_loop)).await
}

impl Responses {
    async fn read(connection: &mut Connection, kinds: Copies) -> Result<Responses, SourceError> {
        let mut responses = Responses::default();
        if kinds.acls {
            let request = DescribeAclsRequest::default()
                .with_resource_type_filter(AclFilter::ANY)
                .with_resource_name_filter(None)
                .with_pattern_type_filter(AclFilter::ANY)
                .with_principal_filter(None)
                .with_host_filter(None)
                .with_operation(AclFilter::ANY)
                .with_permission_type(AclFilter::ANY);
            let response = connection.call(&request).await?;
            SourceError::check(response.error_code, || "DescribeAcls".to_owned())?;
            responses.acls = response.resources;
        }
        if kinds.roles {
            let all = DescribeConfigsResource::default().with_resource_type(Roles::RESOURCE_TYPE);
            let request = DescribeConfigsRequest::default().with_resources(vec![all]);
            responses.roles = connection.call(&request).await?.results;
            let what = || "the request for roles, which only Millrace has".to_owned();
            responses.roles.iter().try_for_each(|it| SourceError::check(it.error_code, what))?;
        }
        if kinds.quotas {
            let response = connection.call(&DescribeClientQuotasRequest::default()).await?;
            SourceError::check(response.error_code, || "DescribeClientQuotas".to_owned())?;
            responses.quotas = response.entries.unwrap_or_default();
        }
        Ok(responses)
    }

    fn validate(self, kinds: Copies, prefix: &str, is_loop: bool) -> SourceAccess {
        let mut access = SourceAccess { kinds, ..SourceAccess::default() };
        for resource in &self.acls {
            let kind = ResourceType::from_code(resource.resource_type);
            let Some(kind) = kind.filter(|it| is_copied(*it)) else { continue };
            // A link to this same cluster must not copy its own copies.
            if kind == ResourceType::Topic && is_loop && resource.resource_name.starts_with(prefix)
            {
                continue;
            }
            for rule in &resource.acls {
                access.add_acl(acl(kind, resource, rule, prefix));
            }
        }
        for role in &self.roles {
            role.configs.iter().for_each(|it| access.add(member(&role.resource_name, &it.name)));
        }
        for entry in &self.quotas {
            let components = entry.entity.iter();
            let components = components.map(|it| (&*it.entity_type, it.entity_name.as_deref()));
            let entity = QuotaEntity::from_components(components).ok();
            for limit in &entry.values {
                access.add(entity.clone().and_then(|entity| {
                    let (kind, value) = entity.setting(&limit.key, limit.value).ok()?;
                    Some(SecurityRecord::SetQuota { entity, kind, value: Some(value) })
                }));
            }
        }
        access
    }
}

impl SourceAccess {
    /// Describes the entries that a cluster of this format does not enforce.
    pub(crate) fn notices(&self, format: FormatVersion) -> impl Iterator<Item = String> {
        let invalid = (self.invalid > 0).then(|| {
            format!("{} ACLs, role members or quotas of the source are invalid here", self.invalid)
        });
        let unmatched = self.unmatched.as_ref().map(Acl::to_string).map(|acl| {
            let acl = excerpt(&acl);
            format!("ACLs whose host is no IP address or subnet never apply, such as {acl}")
        });
        // They are copied all the same: without a Deny, no node would enforce it.
        let subnets = (self.has_subnets && format < FormatVersion::V14).then(|| {
            "ACLs with a subnet apply only on upgraded nodes; finish the upgrade".to_owned()
        });
        [invalid, unmatched, subnets].into_iter().flatten()
    }

    fn add_acl(&mut self, acl: Option<Acl>) {
        if acl.as_ref().is_some_and(|it| !it.can_match())
            && self.unmatched.as_ref().is_none_or(|it| it.permission != Permission::Deny)
        {
            self.unmatched.clone_from(&acl);
        }
        let valid = acl.filter(|it| it.validate().is_ok());
        self.has_subnets |= valid.as_ref().is_some_and(Acl::has_subnet);
        self.add(valid.map(SecurityRecord::CreateAcl));
    }

    fn add(&mut self, record: Option<SecurityRecord>) {
        match record.and_then(|record| Some((AccessEntry::of(&record)?, record))) {
            Some((entry, record)) => drop(self.entries.insert(entry, record)),
            None => self.invalid += 1,
        }
    }

    /// Whether entries of this kind were read.
    pub(crate) fn covers(&self, entry: &AccessEntry) -> bool {
        match entry {
            AccessEntry::Acl(acl) => self.kinds.acls && is_copied(acl.resource_type),
            AccessEntry::Member { .. } => self.kinds.roles,
            AccessEntry::Quota { .. } => self.kinds.quotas,
        }
    }
}

fn is_copied(kind: ResourceType) -> bool {
    match kind {
        ResourceType::Topic | ResourceType::Group | ResourceType::TransactionalId => true,
        ResourceType::Cluster | ResourceType::DelegationToken | ResourceType::User => false,
    }
}

/// The ACL as it applies here: one on topics covers only names with the link's prefix.
fn acl(
    resource_type: ResourceType,
    resource: &DescribeAclsResource,
    rule: &AclDescription,
    prefix: &str,
) -> Option<Acl> {
    let mut acl = Acl {
        resource_type,
        pattern_type: PatternType::from_code(resource.pattern_type)?,
        resource_name: resource.resource_name.to_string(),
        principal: Principal::parse(&rule.principal).ok()?,
        host: rule.host.to_string(),
        operation: Operation::from_code(rule.operation)?,
        permission: Permission::from_code(rule.permission_type)?,
    };
    // An empty name stays invalid.
    if resource_type == ResourceType::Topic && !prefix.is_empty() && !acl.resource_name.is_empty() {
        if acl.pattern_type == PatternType::Literal && acl.resource_name == "*" {
            (acl.pattern_type, acl.resource_name) = (PatternType::Prefixed, String::new());
        }
        acl.resource_name.insert_str(0, prefix);
    }
    Some(acl)
}

fn member(role: &str, member: &str) -> Option<SecurityRecord> {
    let is_one = |it: &Principal| !matches!(it.name(), "" | "*");
    let role = Principal::parse(Principal::role(role).as_str()).ok().filter(is_one)?;
    let member = Principal::parse(member).ok().filter(|it| it.is_user() && is_one(it))?;
    Some(SecurityRecord::AddRoleMember { role, member })
}

#[cfg(test)]
mod tests {
    use protocol::StrBytes;
    use protocol::messages::describe_client_quotas_response::{EntityData, ValueData};
    use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;

    use super::*;

    fn text(text: &'static str) -> StrBytes {
        StrBytes::from_static_str(text)
    }

    fn resource(kind: ResourceType, name: &'static str, operation: i8) -> DescribeAclsResource {
        let rule = AclDescription::default()
            .with_principal(text("User:u"))
            .with_host(text("*"))
            .with_operation(operation)
            .with_permission_type(Permission::Allow.code());
        DescribeAclsResource::default()
            .with_resource_type(kind.code())
            .with_resource_name(text(name))
            .with_pattern_type(PatternType::Literal.code())
            .with_acls(vec![rule])
    }

    fn validated(responses: Responses) -> (Vec<String>, usize) {
        let access = responses.validate(Copies::default(), "p.", false);
        (access.entries.values().map(ToString::to_string).collect(), access.invalid)
    }

    #[test]
    fn acls_reach_neither_the_cluster_nor_topics_outside_the_prefix() {
        let all = Operation::All.code();
        let acls = vec![
            resource(ResourceType::Cluster, "kafka-cluster", all),
            resource(ResourceType::User, "User:admin", all),
            resource(ResourceType::Topic, "t", all),
            resource(ResourceType::Topic, "*", all),
            resource(ResourceType::Topic, "", all),
            resource(ResourceType::Group, "g", all),
            resource(ResourceType::Group, "g", 99),
        ];
        let expected = ["Topic:Literal:p.t", "Topic:Prefixed:p.", "Group:Literal:g"];
        let expected = expected.map(|it| format!("created ACL: Allow User:u from * to All {it}"));
        assert_eq!(validated(Responses { acls, ..Responses::default() }), (expected.into(), 2));
    }

    #[test]
    fn an_acl_whose_host_cannot_match_is_reported() {
        for (host, invalid, is_unmatched) in
            [("10.0.0.0/8", 0, false), ("10.0.0.0/33", 1, true), ("fe80::1%eth0", 0, true)]
        {
            let mut acls = vec![resource(ResourceType::Topic, "t", Operation::All.code())];
            acls[0].acls[0].host = text(host);
            let responses = Responses { acls, ..Responses::default() };
            let access = responses.validate(Copies::default(), "", false);
            let reports = |format, text: &str| access.notices(format).any(|it| it.contains(text));
            assert_eq!(
                (access.invalid, reports(FormatVersion::V14, host)),
                (invalid, is_unmatched)
            );
            assert_eq!(reports(FormatVersion::V13, "finish the upgrade"), !is_unmatched);
            assert!(!reports(FormatVersion::V14, "finish the upgrade"));
        }
    }

    #[test]
    fn invalid_members_and_limits_are_counted_and_left_out() {
        let members = ["User:u", "User:*", "Role:other", "nobody"];
        let members =
            members.map(|it| DescribeConfigsResourceResult::default().with_name(text(it)));
        let role = DescribeConfigsResult::default().with_resource_name(text("r"));
        let user = EntityData::default().with_entity_type(text("user")).with_entity_name(None);
        let limit =
            |value| ValueData::default().with_key(text("producer_byte_rate")).with_value(value);
        let limits = [5.0, f64::NAN, -1.0].map(limit);
        let quotas = vec![EntryData::default().with_entity(vec![user]).with_values(limits.into())];
        let roles = vec![role.with_configs(members.into())];
        let (entries, invalid) = validated(Responses { acls: Vec::new(), roles, quotas });
        let expected =
            ["added User:u to Role:r", "set quota producer_byte_rate=5 for user=<default>"];
        assert_eq!((entries, invalid), (expected.map(str::to_owned).into(), 5));
    }
}
