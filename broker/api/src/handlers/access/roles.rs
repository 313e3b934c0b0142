//! Role membership, which Kafka has no API for, as a config resource of Millrace's own.
//!
//! The resource type is [`Roles::RESOURCE_TYPE`], its name is the role's, and each key is a member.
//! IncrementalAlterConfigs adds a member with SET and removes it with DELETE. DescribeConfigs lists
//! one role, or all for an empty name. Such a request has exactly one resource. Membership decides
//! access just as ACLs do, so it takes the same rights on the cluster.

use std::collections::BTreeMap;

use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use protocol::messages::{DescribeConfigsResponse, IncrementalAlterConfigsResponse};
use security::{Operation, Principal, Roles, SecurityImage, SecurityRecord};

use super::listing::check_size;
use super::outcome::{ApiError, Outcome, fields, invalid, too_many, wire};
use crate::request_context::RequestContext;

/// Maximum pairs of role and member in a cluster.
pub(crate) const MEMBERSHIPS_MAX: usize = 200_000;
/// Maximum roles of one member, each of which costs time in every access check.
const ROLES_PER_MEMBER_MAX: usize = 100;
/// The memory of one member in a response, without its name.
const LISTED_MEMBER_BYTES: usize = 192;
const SET: i8 = 0;
const DELETE: i8 = 1;

/// Lists roles with their members.
pub fn describe(
    ctx: &RequestContext,
    requested: &DescribeConfigsResource,
) -> DescribeConfigsResponse {
    let result = |role: &str| {
        DescribeConfigsResult::default()
            .with_resource_type(Roles::RESOURCE_TYPE)
            .with_resource_name(wire(role))
    };
    let name: &str = &requested.resource_name;
    let failed = |error: ApiError| {
        let (code, message) = fields::<()>(&Err(error));
        let failed = result(name).with_error_code(code).with_error_message(message);
        DescribeConfigsResponse::default().with_results(vec![failed])
    };
    let image = match ctx.cluster(Operation::Describe) {
        Ok(cluster) => cluster.image(),
        Err(denied) => return failed(denied.into()),
    };
    let (mut roles, mut bytes) = (BTreeMap::<&str, Vec<_>>::new(), 0);
    for (role, member) in image.security().roles().iter() {
        if name.is_empty() || role.name() == name {
            bytes += LISTED_MEMBER_BYTES + member.as_str().len();
            if let Err(error) = check_size(bytes, ctx.memory().listing_bytes_max()) {
                return failed(error);
            }
            let entry = DescribeConfigsResourceResult::default().with_name(wire(member.as_str()));
            roles.entry(role.name()).or_default().push(entry);
        }
    }
    let results = roles.into_iter().map(|(role, members)| result(role).with_configs(members));
    DescribeConfigsResponse::default().with_results(results.collect())
}

/// Adds and removes members of one role, all or none.
pub async fn alter(
    ctx: &RequestContext,
    requested: &AlterConfigsResource,
    validate_only: bool,
) -> IncrementalAlterConfigsResponse {
    let altered = async {
        let cluster = ctx.cluster(Operation::Alter)?;
        let (role, changes) = parse(requested)?;
        let change = cluster.change_security(move |image| match decide(image, &role, changes) {
            Ok(records) if !validate_only => (records, Ok(())),
            decided => (Vec::new(), decided.map(drop)),
        });
        change.await?
    };
    let (code, message) = fields(&altered.await);
    let response = AlterConfigsResourceResponse::default()
        .with_resource_type(Roles::RESOURCE_TYPE)
        .with_resource_name(requested.resource_name.clone())
        .with_error_code(code)
        .with_error_message(message);
    IncrementalAlterConfigsResponse::default().with_responses(vec![response])
}

/// The role, and for each principal whether it is to be a member.
fn parse(requested: &AlterConfigsResource) -> Outcome<(Principal, BTreeMap<Principal, bool>)> {
    let role = Principal::parse(Principal::role(&requested.resource_name).as_str()).ok();
    let role = role.filter(|role| !matches!(role.name(), "" | "*"));
    let role = role.ok_or_else(|| invalid("A role name has 1 to 1019 bytes and is not *."))?;
    let changes = requested.configs.iter().map(|config| {
        let member = Principal::parse(&config.name).ok();
        let member = member.filter(|it| it.is_user() && !matches!(it.name(), "" | "*"));
        let member = member.ok_or_else(|| invalid("A member is one user, such as User:alice."))?;
        match config.config_operation {
            operation @ (SET | DELETE) => Ok((member, operation == SET)),
            _ => Err(invalid("A member can only be set or deleted.")),
        }
    });
    Ok((role, changes.collect::<Outcome<_>>()?))
}

fn decide(
    image: &SecurityImage,
    role: &Principal,
    changes: BTreeMap<Principal, bool>,
) -> Outcome<Vec<SecurityRecord>> {
    let (mut records, mut memberships) = (Vec::new(), image.roles().memberships());
    for (member, wanted) in changes {
        let (roles, role) = (image.roles().of(&member), role.clone());
        match (roles.contains(&role), wanted) {
            (true, false) => records.push(SecurityRecord::RemoveRoleMember { role, member }),
            (false, true) if roles.len() >= ROLES_PER_MEMBER_MAX => {
                return Err(too_many("roles for one member", ROLES_PER_MEMBER_MAX));
            }
            (false, true) if memberships >= MEMBERSHIPS_MAX => {
                return Err(too_many("role memberships", MEMBERSHIPS_MAX));
            }
            (false, true) => {
                memberships += 1;
                records.push(SecurityRecord::AddRoleMember { role, member });
            }
            // That takes the membership from the link that copied it.
            (true, true) => records.push(SecurityRecord::AddRoleMember { role, member }),
            (false, false) => {}
        }
    }
    Ok(records)
}
