//! DescribeAcls, CreateAcls and DeleteAcls (keys 29 to 31, KIP-140, KIP-290).
//!
//! Source: Kafka's `AclApis` and `AclControlManager`. An unknown code in a request is an
//! INVALID_REQUEST, where Kafka closes the connection for code 0.

use std::collections::BTreeSet;

use bytes::Bytes;
use protocol::messages::create_acls_request::AclCreation;
use protocol::messages::create_acls_response::AclCreationResult;
use protocol::messages::delete_acls_request::DeleteAclsFilter;
use protocol::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsRequest, DescribeAclsResponse,
};
use protocol::{ApiKey, ErrorCode, StrBytes};
use runtime::task::collect_sliced;
use security::{
    Acl, AclFilter, Acls, Operation, PatternFilter, PatternType, Permission, Principal,
    ResourceType, SecurityImage, SecurityRecord,
};
use server::{MemoryPermit, Reply};

use super::listing::{Listing, list};
use super::outcome::{ApiError, Outcome, fields, invalid, too_many, wire};
use crate::codec;
use crate::request_context::{
    Authorized, Cluster, CommitError, RequestContext, SECURITY_RECORDS_MAX,
};

/// Maximum number of ACLs in a cluster.
pub(crate) const ACLS_MAX: usize = 200_000;
/// Maximum filters without a resource name in one DeleteAcls request; each visits every pattern.
const SCANS_MAX: usize = 100;
/// A pattern with more ACLs is listed in several parts, because each part is built as structs.
const ACLS_PER_RESULT_MAX: usize = 10_000;

fn authorize(ctx: &RequestContext, operation: Operation) -> Outcome<Authorized<Cluster<'_>>> {
    let cluster = ctx.cluster(operation)?;
    match ctx.config().access.authorizer {
        Some(_) => Ok(cluster),
        None => Err(ApiError::new(ErrorCode::SecurityDisabled, "No Authorizer is configured.")),
    }
}

/// Handles a DescribeAcls request.
pub async fn describe(mut ctx: RequestContext, body: Bytes, mut permit: MemoryPermit) -> Reply {
    let request: DescribeAclsRequest = match codec::decode(&mut ctx, body, &mut permit).await {
        Ok(request) => request,
        Err(reply) => return reply,
    };
    let requested = DeleteAclsFilter::default()
        .with_resource_type_filter(request.resource_type_filter)
        .with_resource_name_filter(request.resource_name_filter)
        .with_pattern_type_filter(request.pattern_type_filter)
        .with_principal_filter(request.principal_filter)
        .with_host_filter(request.host_filter)
        .with_operation(request.operation)
        .with_permission_type(request.permission_type);
    let image = authorize(&ctx, Operation::Describe).map(|cluster| cluster.image());
    let listed = list(&ctx, ApiKey::DescribeAcls, move |listing| {
        let image = image?;
        write_matching(listing, image.security().acls(), &filter(&requested)?)
    });
    let (code, message) = match listed.await {
        Ok(reply) => return reply,
        failed => fields(&failed),
    };
    let failed = DescribeAclsResponse::default().with_error_code(code).with_error_message(message);
    codec::respond::<DescribeAclsRequest>(&ctx, "", failed, |it| Some(&mut it.throttle_time_ms))
        .await
}

fn write_matching(listing: &mut Listing, acls: &Acls, filter: &AclFilter) -> Outcome {
    let pattern = |acl: &Acl| (acl.resource_type, acl.pattern_type);
    let (mut part, mut written): (Vec<Acl>, Outcome) = (Vec::new(), Ok(()));
    acls.visit_matching(filter, |acl| {
        let is_other =
            |it: &Acl| pattern(it) != pattern(&acl) || it.resource_name != acl.resource_name;
        if part.len() == ACLS_PER_RESULT_MAX || part.last().is_some_and(is_other) {
            if written.is_ok() {
                written = listing.push(&described(&part));
            }
            part.clear();
        }
        part.push(acl);
    });
    written?;
    if part.is_empty() { Ok(()) } else { listing.push(&described(&part)) }
}

/// `acls` is not empty, and has one pattern.
fn described(acls: &[Acl]) -> DescribeAclsResource {
    let description = |acl: &Acl| {
        AclDescription::default()
            .with_principal(wire(acl.principal.as_str()))
            .with_host(wire(&acl.host))
            .with_operation(acl.operation.code())
            .with_permission_type(acl.permission.code())
    };
    DescribeAclsResource::default()
        .with_resource_type(acls[0].resource_type.code())
        .with_resource_name(wire(&acls[0].resource_name))
        .with_pattern_type(acls[0].pattern_type.code())
        .with_acls(acls.iter().map(description).collect())
}

/// Handles a CreateAcls request. Creating an ACL that exists succeeds.
pub async fn create(ctx: RequestContext, request: CreateAclsRequest) -> CreateAclsResponse {
    let count = request.creations.len();
    let created = async {
        let cluster = authorize(&ctx, Operation::Alter)?;
        check_count(count)?;
        let acls = collect_sliced(request.creations.iter().map(acl)).await;
        Ok(cluster.change_security(|image| decide_creations(image, acls)).await?)
    };
    let outcomes = created.await.unwrap_or_else(|error: ApiError| vec![Err(error); count]);
    let results = outcomes.iter().map(fields).map(|(code, message)| {
        AclCreationResult::default()
            .with_error_code(code)
            .with_error_message(message.or(Some(StrBytes::default())))
    });
    CreateAclsResponse::default().with_results(results.collect())
}

fn decide_creations(
    image: &SecurityImage,
    acls: Vec<Outcome<Acl>>,
) -> (Vec<SecurityRecord>, Vec<Outcome>) {
    // Creating an ACL again takes it from the link that copied it.
    let (mut new, mut repeated) = (BTreeSet::new(), BTreeSet::new());
    let outcomes = acls.into_iter().map(|acl| {
        let acl = acl?;
        if image.acls().contains(&acl) {
            repeated.insert(acl);
        } else if !new.contains(&acl) {
            if image.acls().len() + new.len() >= ACLS_MAX {
                return Err(too_many("ACLs", ACLS_MAX));
            }
            new.insert(acl);
        }
        Ok(())
    });
    let outcomes = outcomes.collect();
    (new.into_iter().chain(repeated).map(SecurityRecord::CreateAcl).collect(), outcomes)
}

/// Handles a DeleteAcls request.
pub async fn delete(ctx: RequestContext, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let count = request.filters.len();
    let deleted = async {
        let cluster = authorize(&ctx, Operation::Alter)?;
        check_count(count)?;
        if request.filters.iter().filter(|it| it.resource_name_filter.is_none()).count() > SCANS_MAX
        {
            let message = format!("At most {SCANS_MAX} filters may lack a resource name.");
            return Err(ApiError::new(ErrorCode::PolicyViolation, message));
        }
        let filters = request.filters.iter().map(filter).collect();
        Ok(cluster.change_security(|image| decide_deletions(image, filters)).await?)
    };
    let outcomes = deleted.await.unwrap_or_else(|error: ApiError| vec![Err(error); count]);
    let matching = |acl: Acl| {
        DeleteAclsMatchingAcl::default()
            .with_error_message(None)
            .with_resource_type(acl.resource_type.code())
            .with_resource_name(wire(&acl.resource_name))
            .with_pattern_type(acl.pattern_type.code())
            .with_principal(wire(acl.principal.as_str()))
            .with_host(wire(&acl.host))
            .with_operation(acl.operation.code())
            .with_permission_type(acl.permission.code())
    };
    let results = outcomes.into_iter().map(|outcome| {
        let (code, message) = fields(&outcome);
        DeleteAclsFilterResult::default()
            .with_error_code(code)
            .with_error_message(message)
            .with_matching_acls(outcome.unwrap_or_default().into_iter().map(matching).collect())
    });
    DeleteAclsResponse::default().with_filter_results(results.collect())
}

/// Once the filters have matched more ACLs than one request may delete, the rest fail.
fn decide_deletions(
    image: &SecurityImage,
    filters: Vec<Outcome<AclFilter>>,
) -> (Vec<SecurityRecord>, Vec<Outcome<Vec<Acl>>>) {
    let (mut deleted, mut matched) = (BTreeSet::new(), 0);
    let outcomes = filters.into_iter().map(|filter| {
        check_count(matched)?;
        let mut found = Vec::new();
        image.acls().visit_matching(&filter?, |acl| {
            matched += 1;
            if matched <= SECURITY_RECORDS_MAX {
                found.push(acl);
            }
        });
        check_count(matched)?;
        deleted.extend(found.iter().cloned());
        Ok(found)
    });
    let outcomes = outcomes.collect();
    (deleted.into_iter().map(SecurityRecord::DeleteAcl).collect(), outcomes)
}

fn check_count(count: usize) -> Outcome {
    if count > SECURITY_RECORDS_MAX { Err(CommitError::TooLarge.into()) } else { Ok(()) }
}

fn decode<T>(field: &str, code: i8, from_code: fn(i8) -> Option<T>) -> Outcome<T> {
    from_code(code).ok_or_else(|| invalid(format!("Invalid {field} {code}")))
}

fn acl(creation: &AclCreation) -> Outcome<Acl> {
    let acl = Acl {
        resource_type: decode("resourceType", creation.resource_type, ResourceType::from_code)?,
        pattern_type: decode(
            "patternType",
            creation.resource_pattern_type,
            PatternType::from_code,
        )?,
        resource_name: creation.resource_name.to_string(),
        principal: Principal::parse(&creation.principal).map_err(invalid)?,
        host: creation.host.to_string(),
        operation: decode("operation", creation.operation, Operation::from_code)?,
        permission: decode("permissionType", creation.permission_type, Permission::from_code)?,
    };
    acl.validate().map_err(invalid)?;
    Ok(acl)
}

fn filter(requested: &DeleteAclsFilter) -> Outcome<AclFilter> {
    fn optional<T>(field: &str, code: i8, from_code: fn(i8) -> Option<T>) -> Outcome<Option<T>> {
        (code != AclFilter::ANY).then(|| decode(field, code, from_code)).transpose()
    }
    let text = |field: &Option<StrBytes>| field.as_ref().map(StrBytes::to_string);
    Ok(AclFilter {
        resource_type: optional(
            "resourceType",
            requested.resource_type_filter,
            ResourceType::from_code,
        )?,
        resource_name: text(&requested.resource_name_filter),
        pattern: decode("patternType", requested.pattern_type_filter, PatternFilter::from_code)?,
        principal: text(&requested.principal_filter),
        host: text(&requested.host_filter),
        operation: optional("operation", requested.operation, Operation::from_code)?,
        permission: optional("permissionType", requested.permission_type, Permission::from_code)?,
    })
}
