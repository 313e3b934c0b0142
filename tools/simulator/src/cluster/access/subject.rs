//! The requests that create, delete and look up one ACL, role member, SCRAM user or quota.

use crate::cluster::client::Client;
use crate::shared::{RETRY_PAUSE, text, topic_name};
use protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use protocol::messages::create_acls_request::AclCreation;
use protocol::messages::delete_acls_request::DeleteAclsFilter;
use protocol::messages::describe_client_quotas_request::ComponentData;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_user_scram_credentials_request::UserName;
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::*;
use protocol::{ApiRequest, ErrorCode};
use runtime::time::sleep;
use security::{AclFilter, Operation, PatternType, Permission, ResourceType, Roles};

#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// An ACL that denies everything on the topics that start with this name and a dot.
    Acl,
    RoleMember,
    ScramUser,
    Quota,
}

/// A name that no other client uses, and whether it must exist.
#[derive(Clone, Debug)]
pub struct Subject {
    pub kind: Kind,
    pub name: String,
    pub exists: bool,
}

/// Retries until the change is acknowledged.
async fn commit<R: ApiRequest>(client: &mut Client, request: &R, code: fn(&R::Response) -> i16) {
    loop {
        match client.until(request, code).await {
            // An earlier attempt deleted the user.
            Ok(_) | Err(Some(ErrorCode::ResourceNotFound)) => return,
            // The format version is not finalized until all nodes are up.
            Err(Some(ErrorCode::UnsupportedVersion)) => sleep(RETRY_PAUSE).await,
            Err(error) => return client.cluster.violation(format!("{:?}: {error:?}", R::API)),
        }
    }
}

/// Limits the byte rate of every user's producers.
pub async fn set_default_quota(client: &mut Client, rate: f64) {
    commit(client, &quota(None, Some(rate)), |it| it.entries[0].error_code).await;
}

fn quota(user: Option<&str>, rate: Option<f64>) -> AlterClientQuotasRequest {
    let user =
        EntityData::default().with_entity_type(text("user")).with_entity_name(user.map(text));
    let op = OpData::default().with_key(text("producer_byte_rate")).with_remove(rate.is_none());
    let ops = vec![op.with_value(rate.unwrap_or_default())];
    let entry = EntryData::default().with_entity(vec![user]).with_ops(ops);
    AlterClientQuotasRequest::default().with_entries(vec![entry])
}

/// Creates or deletes the subject, and retries until that is acknowledged.
pub async fn apply(client: &mut Client, Subject { kind, name, exists }: &Subject) {
    match (kind, exists) {
        (Kind::Acl, true) => {
            let acl = AclCreation::default()
                .with_resource_type(ResourceType::Topic.code())
                .with_resource_name(text(&format!("{name}.")))
                .with_resource_pattern_type(PatternType::Prefixed.code())
                .with_principal(text("User:*"))
                .with_host(text("*"))
                .with_operation(Operation::All.code())
                .with_permission_type(Permission::Deny.code());

            let request = CreateAclsRequest::default().with_creations(vec![acl]);
            commit(client, &request, |it| it.results[0].error_code).await;
        }
        (Kind::Acl, false) => {
            let filter = DeleteAclsFilter::default()
                .with_resource_type_filter(AclFilter::ANY)
                .with_resource_name_filter(Some(text(&format!("{name}."))))
                .with_pattern_type_filter(AclFilter::ANY)
                .with_principal_filter(None)
                .with_host_filter(None)
                .with_operation(AclFilter::ANY)
                .with_permission_type(AclFilter::ANY);
            let request = DeleteAclsRequest::default().with_filters(vec![filter]);
            commit(client, &request, |it| it.filter_results[0].error_code).await;
        }
        (Kind::RoleMember, _) => {
            let member = AlterableConfig::default().with_name(text("User:ANONYMOUS"));
            let role = AlterConfigsResource::default()
                .with_resource_type(Roles::RESOURCE_TYPE)
                .with_resource_name(text(name))
                .with_configs(vec![member.with_config_operation(i8::from(!exists))]);
            let request = IncrementalAlterConfigsRequest::default().with_resources(vec![role]);
            commit(client, &request, |it| it.responses[0].error_code).await;
        }
        (Kind::ScramUser, _) => {
            let mut request = AlterUserScramCredentialsRequest::default();
            if *exists {
                let user = ScramCredentialUpsertion::default().with_name(text(name));
                request.upsertions.push(user.with_mechanism(1).with_iterations(4096));
            } else {
                let user = ScramCredentialDeletion::default().with_name(text(name));
                request.deletions.push(user.with_mechanism(1));
            }
            commit(client, &request, |it| it.results[0].error_code).await;
        }
        (Kind::Quota, _) => {
            let request = quota(Some(name), exists.then_some(1.0));
            commit(client, &request, |it| it.entries[0].error_code).await;
        }
    }
}

/// Whether a subject exists on a node, which for an ACL means that it is enforced.
pub async fn exists(client: &mut Client, node: usize, subject: &Subject) -> Option<bool> {
    let name = text(&subject.name);
    Some(match subject.kind {
        Kind::Acl => {
            let topic = Some(topic_name(&format!("{name}.topic")));
            let topics = vec![MetadataRequestTopic::default().with_name(topic)];
            let request = MetadataRequest::default().with_topics(Some(topics));
            let response = client.send_request(node, &request).await.ok()?;
            response.topics[0].error_code == ErrorCode::TopicAuthorizationFailed.code()
        }
        Kind::RoleMember => {
            let role = DescribeConfigsResource::default().with_resource_type(Roles::RESOURCE_TYPE);
            let roles = vec![role.with_resource_name(name)];
            let request = DescribeConfigsRequest::default().with_resources(roles);
            !client.send_request(node, &request).await.ok()?.results.is_empty()
        }
        Kind::ScramUser => {
            let users = vec![UserName::default().with_name(name)];
            let request = DescribeUserScramCredentialsRequest::default().with_users(Some(users));
            client.send_request(node, &request).await.ok()?.results[0].error_code == 0
        }
        Kind::Quota => {
            let user = ComponentData::default().with_entity_type(text("user"));
            let filter = vec![user.with_match(Some(name))];
            let request = DescribeClientQuotasRequest::default().with_components(filter);
            !client.send_request(node, &request).await.ok()?.entries?.is_empty()
        }
    })
}
