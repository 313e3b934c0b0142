//! ACLs, roles, SCRAM users and quotas.

use crate::client::{Client, retry};
use crate::error::ClientError;
use protocol::StrBytes;
use protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use protocol::messages::create_acls_request::AclCreation;
use protocol::messages::delete_acls_request::DeleteAclsFilter;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::{
    AlterClientQuotasRequest, AlterUserScramCredentialsRequest, CreateAclsRequest,
    DeleteAclsRequest, DescribeAclsRequest, DescribeClientQuotasRequest, DescribeConfigsRequest,
    DescribeUserScramCredentialsRequest, IncrementalAlterConfigsRequest,
};
use security::{
    Acl, AclFilter, Operation, PatternType, Permission, Principal, QuotaEntity, ResourceType,
    Roles, ScramMechanism,
};
use std::collections::BTreeMap;

/// For each user, the mechanisms that it has a credential for, with their iteration counts.
pub type ScramUsers = BTreeMap<String, Vec<(ScramMechanism, i32)>>;

/// The limits of one entity.
#[derive(Clone, Debug, PartialEq)]
pub struct EntityQuotas {
    /// Names by entity type; `None` is the default entity.
    pub entity: BTreeMap<String, Option<String>>,
    /// Limits by Kafka's key, such as `producer_byte_rate`.
    pub limits: BTreeMap<String, f64>,
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn check(what: &str, code: i16, message: &Option<StrBytes>) -> Result<(), ClientError> {
    ClientError::check(|| what.to_owned(), code, message.as_deref())
}

/// The calls of a [`Client`] that administer access.
pub struct Access<'a>(&'a mut Client);

impl Client {
    /// The calls for ACLs, roles, users and quotas.
    pub fn access(&mut self) -> Access<'_> {
        Access(self)
    }
}

impl Access<'_> {
    /// Creates ACLs; those that exist are left as they are.
    pub fn create_acls(&mut self, acls: &[Acl]) -> Result<(), ClientError> {
        let creations = acls.iter().map(|acl| {
            AclCreation::default()
                .with_resource_type(acl.resource_type.code())
                .with_resource_name(text(&acl.resource_name))
                .with_resource_pattern_type(acl.pattern_type.code())
                .with_principal(text(acl.principal.as_str()))
                .with_host(text(&acl.host))
                .with_operation(acl.operation.code())
                .with_permission_type(acl.permission.code())
        });
        let request = CreateAclsRequest::default().with_creations(creations.collect());
        retry(|| {
            let results = self.0.any()?.call(&request)?.results;
            results.iter().try_for_each(|it| check("create ACLs", it.error_code, &it.error_message))
        })
    }

    /// Deletes exactly these ACLs, and returns how many of them existed.
    pub fn delete_acls(&mut self, acls: &[Acl]) -> Result<usize, ClientError> {
        let filters = acls.iter().map(|acl| {
            DeleteAclsFilter::default()
                .with_resource_type_filter(acl.resource_type.code())
                .with_resource_name_filter(Some(text(&acl.resource_name)))
                .with_pattern_type_filter(acl.pattern_type.code())
                .with_principal_filter(Some(text(acl.principal.as_str())))
                .with_host_filter(Some(text(&acl.host)))
                .with_operation(acl.operation.code())
                .with_permission_type(acl.permission.code())
        });
        let request = DeleteAclsRequest::default().with_filters(filters.collect());
        let results = self.0.any()?.call(&request)?.filter_results;
        let deleted = results.iter().map(|it| {
            check("delete ACLs", it.error_code, &it.error_message).map(|()| it.matching_acls.len())
        });
        deleted.sum()
    }

    /// The ACLs that `filter` selects, sorted. ACLs with a code that this client does not know are
    /// left out.
    pub fn acls(&mut self, filter: &AclFilter) -> Result<Vec<Acl>, ClientError> {
        let any = AclFilter::ANY;
        let response = self.0.ask(
            &DescribeAclsRequest::default()
                .with_resource_type_filter(filter.resource_type.map_or(any, ResourceType::code))
                .with_resource_name_filter(filter.resource_name.as_deref().map(text))
                .with_pattern_type_filter(filter.pattern.code())
                .with_principal_filter(filter.principal.as_deref().map(text))
                .with_host_filter(filter.host.as_deref().map(text))
                .with_operation(filter.operation.map_or(any, Operation::code))
                .with_permission_type(filter.permission.map_or(any, Permission::code)),
        )?;
        check("list ACLs", response.error_code, &response.error_message)?;
        let acls = response.resources.iter().flat_map(|resource| {
            resource.acls.iter().filter_map(|acl| {
                Some(Acl {
                    resource_type: ResourceType::from_code(resource.resource_type)?,
                    pattern_type: PatternType::from_code(resource.pattern_type)?,
                    resource_name: resource.resource_name.to_string(),
                    principal: Principal::try_from(acl.principal.to_string()).ok()?,
                    host: acl.host.to_string(),
                    operation: Operation::from_code(acl.operation)?,
                    permission: Permission::from_code(acl.permission_type)?,
                })
            })
        });
        let mut acls: Vec<Acl> = acls.collect();
        acls.sort();
        Ok(acls)
    }

    /// Adds members to a role, or removes them. Only Millrace has roles.
    pub fn set_role_members(
        &mut self,
        role: &str,
        members: &[Principal],
        are_members: bool,
    ) -> Result<(), ClientError> {
        let configs = members.iter().map(|member| {
            let config = AlterableConfig::default().with_name(text(member.as_str()));
            config.with_config_operation(i8::from(!are_members))
        });
        let resource = AlterConfigsResource::default()
            .with_resource_type(Roles::RESOURCE_TYPE)
            .with_resource_name(text(role))
            .with_configs(configs.collect());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let what = format!("change role {role}");
        retry(|| {
            let results = self.0.any()?.call(&request)?.responses;
            results.iter().try_for_each(|it| check(&what, it.error_code, &it.error_message))
        })
    }

    /// The members of one role, or of all roles.
    pub fn roles(
        &mut self,
        role: Option<&str>,
    ) -> Result<BTreeMap<String, Vec<String>>, ClientError> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(Roles::RESOURCE_TYPE)
            .with_resource_name(text(role.unwrap_or_default()));
        let response =
            self.0.ask(&DescribeConfigsRequest::default().with_resources(vec![resource]))?;
        let roles = response.results.iter().map(|role| {
            check("list roles", role.error_code, &role.error_message)?;
            let members = role.configs.iter().map(|member| member.name.to_string());
            Ok((role.resource_name.to_string(), members.collect()))
        });
        roles.collect()
    }

    /// Sets a user's password for one mechanism. Only a salted hash of it leaves this process.
    pub fn set_password(
        &mut self,
        user: &str,
        mechanism: ScramMechanism,
        password: &str,
        iterations: u16,
    ) -> Result<(), ClientError> {
        let salt = new_salt();
        let salted = mechanism.salted_password(password.as_bytes(), &salt, iterations.into());
        let upsertion = ScramCredentialUpsertion::default()
            .with_name(text(user))
            .with_mechanism(mechanism.code())
            .with_iterations(iterations.into())
            .with_salt(salt.into())
            .with_salted_password(salted.into());
        let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![upsertion]);
        retry(|| self.alter_credentials(&format!("set the password of user {user}"), &request))
    }

    /// Deletes a user's credential for one mechanism.
    pub fn delete_credential(
        &mut self,
        user: &str,
        mechanism: ScramMechanism,
    ) -> Result<(), ClientError> {
        let deletion = ScramCredentialDeletion::default().with_name(text(user));
        let deletions = vec![deletion.with_mechanism(mechanism.code())];
        let request = AlterUserScramCredentialsRequest::default().with_deletions(deletions);
        self.alter_credentials(&format!("delete user {user}"), &request)
    }

    fn alter_credentials(
        &mut self,
        what: &str,
        request: &AlterUserScramCredentialsRequest,
    ) -> Result<(), ClientError> {
        let results = self.0.any()?.call(request)?.results;
        results.iter().try_for_each(|it| check(what, it.error_code, &it.error_message))
    }

    /// All users that have SCRAM credentials.
    pub fn scram_users(&mut self) -> Result<ScramUsers, ClientError> {
        let response =
            self.0.ask(&DescribeUserScramCredentialsRequest::default().with_users(None))?;
        check("list users", response.error_code, &response.error_message)?;
        let users = response.results.iter().map(|user| {
            let infos = user.credential_infos.iter();
            let infos = infos
                .filter_map(|it| Some((ScramMechanism::from_code(it.mechanism)?, it.iterations)));
            (user.user.to_string(), infos.collect())
        });
        Ok(users.collect())
    }

    /// Sets limits of an entity by key, or removes those without a value.
    pub fn alter_quotas(
        &mut self,
        entity: &QuotaEntity,
        changes: &[(&str, Option<f64>)],
    ) -> Result<(), ClientError> {
        let components = entity.components().map(|(kind, name)| {
            EntityData::default().with_entity_type(text(kind)).with_entity_name(name.map(text))
        });
        let ops = changes.iter().map(|(key, value)| {
            let op = OpData::default().with_key(text(key)).with_remove(value.is_none());
            op.with_value(value.unwrap_or_default())
        });
        let entry = EntryData::default().with_entity(components.collect()).with_ops(ops.collect());
        let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
        let what = format!("change the quotas of {entity}");
        retry(|| {
            let results = self.0.any()?.call(&request)?.entries;
            results.iter().try_for_each(|it| check(&what, it.error_code, &it.error_message))
        })
    }

    /// All quotas, sorted by entity.
    pub fn quotas(&mut self) -> Result<Vec<EntityQuotas>, ClientError> {
        let response = self.0.ask(&DescribeClientQuotasRequest::default())?;
        check("list quotas", response.error_code, &response.error_message)?;
        let entries = response.entries.unwrap_or_default().into_iter().map(|entry| {
            let entity = entry.entity.iter().map(|it| {
                (it.entity_type.to_string(), it.entity_name.as_ref().map(StrBytes::to_string))
            });
            let limits = entry.values.iter().map(|it| (it.key.to_string(), it.value));
            EntityQuotas { entity: entity.collect(), limits: limits.collect() }
        });
        let mut entries: Vec<_> = entries.collect();
        entries.sort_by(|a, b| a.entity.cmp(&b.entity));
        Ok(entries)
    }
}

fn new_salt() -> Vec<u8> {
    let salt = ring::rand::generate::<[u8; 32]>(&ring::rand::SystemRandom::new());
    salt.expect("the system provides random bytes").expose().to_vec()
}
