//! AlterConfigs (key 33) and IncrementalAlterConfigs (key 44, KIP-339): two ways to change
//! overrides.
//!
//! The legacy API replaces all overrides of a resource; the incremental API has an operation per
//! key. Both become a list of alterations, applied to an empty map or to the stored one, and
//! atomically per resource. A request with several problems gets the error that Kafka would return.
//! The order of checks is: request shape, target node, operations that a key does not allow,
//! resource name, values, existence of the resource (`ConfigAdminManager`,
//! `ConfigurationControlManager`).

use std::collections::BTreeMap;

use cluster::Change;
use config::{
    AlterOp, Alteration, DynamicScope, GroupOverrides, InvalidConfig, TopicOverrides, Warning,
};
use metadata::{ConfigChange, ConfigResource, Image, MetadataRecord, ProtectedTopics};
use protocol::messages::incremental_alter_configs_request::AlterableConfig;
use protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse, alter_configs_response, incremental_alter_configs_response,
};
use protocol::{ErrorCode, StrBytes};
use runtime::task::yield_if_slice_used;
use security::Roles;

use super::api_error::ApiError;
use super::{client_metrics, listener_security, loggers, overrides, resource};
use crate::error_codes::KafkaCode;
use crate::handlers::access::roles;
use crate::request_context::{Operation, RequestContext, Resource};

/// Maximum number of brokers, consumer groups and client metrics subscriptions with overrides.
const RESOURCES_MAX: usize = 100_000;
/// Maximum total size of those resources' names and overrides.
const RESOURCES_BYTES_MAX: usize = 64 << 20;
/// Maximum overrides per resource, including keys that only plug-ins know.
const OVERRIDES_MAX: usize = 1_000;

/// The requested change to one resource, from either API.
#[derive(Clone, Debug)]
pub(super) struct AlterResource {
    pub(super) kind: i8,
    pub(super) name: StrBytes,
    /// Whether the stored overrides are discarded first.
    pub(super) replaces: bool,
    pub(super) alterations: Result<Vec<Alteration>, InvalidConfig>,
    /// Whether the client has Alter on the cluster, which TLS and SASL keys need.
    pub(super) may_change_logins: bool,
}

/// The result for one resource.
#[derive(Clone, Debug)]
pub(super) struct AlterResult {
    kind: i8,
    name: StrBytes,
    pub(super) api_error: Option<ApiError>,
}

/// Count and bytes of the stored non-topic resources, including the request's changes so far.
#[derive(Default)]
struct Stored(Option<(usize, usize)>);

impl Stored {
    /// Accounts for replacing one resource's overrides; fails if that exceeds a limit.
    fn replace(
        &mut self,
        image: &Image,
        target: &ConfigResource,
        after: &BTreeMap<String, String>,
    ) -> Result<(), ApiError> {
        let bytes_of = metadata::StoredConfigs::bytes_of;
        let (count, bytes) = self.0.get_or_insert((image.configs.len(), image.configs.bytes()));
        let before = image.configs.get(target);
        let bytes_before = before.map_or(0, |values| bytes_of(target, values));
        let (count_after, bytes_after) = match after.is_empty() {
            true => (*count - usize::from(before.is_some()), *bytes - bytes_before),
            false => (
                *count + usize::from(before.is_none()),
                *bytes - bytes_before + bytes_of(target, after),
            ),
        };
        if count_after > (*count).max(RESOURCES_MAX) {
            let message =
                format!("Only {RESOURCES_MAX} groups and subscriptions can have configs.");
            return Err(ApiError::new(ErrorCode::PolicyViolation, message));
        }
        if bytes_after > (*bytes).max(RESOURCES_BYTES_MAX) {
            let message = format!(
                "Group and subscription configs may total at most {RESOURCES_BYTES_MAX} bytes."
            );
            return Err(ApiError::new(ErrorCode::PolicyViolation, message));
        }
        (*count, *bytes) = (count_after, bytes_after);
        Ok(())
    }
}

/// Handles an AlterConfigs request.
pub async fn replace(ctx: RequestContext, request: AlterConfigsRequest) -> AlterConfigsResponse {
    let requested = request.resources.into_iter().map(|resource| AlterResource {
        kind: resource.resource_type,
        name: resource.resource_name,
        replaces: true,
        may_change_logins: false,
        alterations: Ok(resource
            .configs
            .into_iter()
            .map(|config| Alteration {
                name: config.name.to_string(),
                op: AlterOp::Set,
                value: config.value.map(|value| value.to_string()),
            })
            .collect()),
    });
    let results = alter(&ctx, requested.collect(), request.validate_only).await;
    let responses = results.into_iter().map(|AlterResult { kind, name, api_error }| {
        let (code, message) = wire(api_error);
        alter_configs_response::AlterConfigsResourceResponse::default()
            .with_resource_type(kind)
            .with_resource_name(name)
            .with_error_code(code)
            .with_error_message(message)
    });
    AlterConfigsResponse::default().with_responses(responses.collect())
}

/// Handles an IncrementalAlterConfigs request.
pub async fn change(
    ctx: RequestContext,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let validate_only = request.validate_only;
    if let [link] = &request.resources[..]
        && link.resource_type == protocol::link::RESOURCE_TYPE
    {
        return crate::handlers::links::alter(&ctx, link, validate_only).await;
    }
    if let [store] = &request.resources[..]
        && store.resource_type == protocol::store::RESOURCE_TYPE
    {
        return crate::handlers::store::alter(&ctx, store, validate_only).await;
    }
    if let [node] = &request.resources[..]
        && node.resource_type == protocol::leadership::RESOURCE_TYPE
    {
        return crate::handlers::leadership::alter(&ctx, node, validate_only).await;
    }
    if let [role] = &request.resources[..]
        && role.resource_type == Roles::RESOURCE_TYPE
    {
        return roles::alter(&ctx, role, validate_only).await;
    }
    let mut types = request.resources.iter().map(|it| it.resource_type).peekable();
    if types.peek().is_some() && types.all(|it| it == protocol::copy::RESOURCE_TYPE) {
        return crate::handlers::topic_copy::state::promote(&ctx, request).await;
    }
    let results = alter(&ctx, incremental(request), validate_only).await;
    let responses = results.into_iter().map(|AlterResult { kind, name, api_error }| {
        let (code, message) = wire(api_error);
        incremental_alter_configs_response::AlterConfigsResourceResponse::default()
            .with_resource_type(kind)
            .with_resource_name(name)
            .with_error_code(code)
            .with_error_message(message)
    });
    IncrementalAlterConfigsResponse::default().with_responses(responses.collect())
}

pub(super) fn incremental(request: IncrementalAlterConfigsRequest) -> Vec<AlterResource> {
    let requested = request.resources.into_iter().map(|resource| AlterResource {
        kind: resource.resource_type,
        name: resource.resource_name,
        replaces: false,
        may_change_logins: false,
        alterations: alterations(resource.configs),
    });
    requested.collect()
}

/// An unknown operation takes precedence over every error except a malformed request.
fn alterations(configs: Vec<AlterableConfig>) -> Result<Vec<Alteration>, InvalidConfig> {
    let mut unknown = None;
    let mut alteration = |config: AlterableConfig| Alteration {
        name: config.name.to_string(),
        op: AlterOp::from_wire(config.config_operation).unwrap_or_else(|error| {
            unknown.get_or_insert(error);
            AlterOp::Set
        }),
        value: config.value.map(|value| value.to_string()),
    };
    let alterations: Vec<Alteration> = configs.into_iter().map(&mut alteration).collect();
    match unknown {
        None => Ok(alterations),
        Some(error) => config::check_shape(&alterations).and(Err(error)),
    }
}

fn wire(api_error: Option<ApiError>) -> (i16, Option<StrBytes>) {
    match api_error {
        None => (ErrorCode::None.code(), None),
        Some(api_error) => (api_error.error.code(), api_error.wire_message()),
    }
}

async fn alter(
    ctx: &RequestContext,
    mut requested: Vec<AlterResource>,
    validate_only: bool,
) -> Vec<AlterResult> {
    // Validation reads the files and URLs that the request names.
    if ctx.allows(Operation::Alter, Resource::CLUSTER) {
        requested.iter_mut().for_each(|requested| requested.may_change_logins = true);
        listener_security::validate(ctx, &mut requested).await;
    }
    let (mut authorized, mut local) = (Vec::new(), Vec::new());
    for requested in requested {
        yield_if_slice_used().await;
        let (kind, name) = (requested.kind, requested.name.clone());
        let checked = ctx
            .authorize(Operation::AlterConfigs, resource::guard(kind, &name), requested)
            .map_err(ApiError::from)
            .and_then(|requested| listener_security::authorize(ctx, requested));
        match checked {
            Ok(requested) if kind == resource::BROKER_LOGGER && !requested.replaces => {
                let api_error = loggers::alter(ctx, &requested, validate_only).err();
                local.push(AlterResult { kind, name, api_error });
            }
            Ok(requested) => authorized.push(requested),
            Err(denial) => local.push(AlterResult { kind, name, api_error: Some(denial) }),
        }
    }
    let names: Vec<_> = authorized.iter().map(|it| (it.kind, it.name.clone())).collect();
    let decided = move |image: &Image, requested: Vec<_>| decide(image, &requested, validate_only);
    let mut results = ctx.change_metadata(authorized, decided).await.unwrap_or_else(|error| {
        let api_error = ApiError::new(error.code(), error.to_string());
        let rejected =
            |(kind, name)| AlterResult { kind, name, api_error: Some(api_error.clone()) };
        names.into_iter().map(rejected).collect()
    });
    results.extend(local);
    results
}

/// Validates a request and returns its metadata records and results. A duplicate resource gets one
/// result.
pub(super) fn decide(
    image: &Image,
    requested: &[AlterResource],
    validate_only: bool,
) -> Change<Vec<AlterResult>> {
    let (mut records, mut response, mut stored) = (Vec::new(), Vec::new(), Stored::default());
    let mut times: BTreeMap<(i8, &str), usize> = BTreeMap::new();
    for requested in requested {
        *times.entry((requested.kind, &requested.name)).or_default() += 1;
    }
    for requested in requested {
        let mut warnings = Vec::new();
        let outcome = match times.remove(&(requested.kind, &*requested.name)) {
            None => continue,
            Some(1) => altered(image, requested, &mut stored, &mut warnings),
            Some(_) => Err(ApiError::invalid_request("Each resource must appear at most once.")),
        };
        let api_error = match outcome {
            Ok(record) => {
                if !validate_only {
                    records.extend(record);
                    overrides::log_warnings(&requested.name, &warnings);
                }
                None
            }
            Err(api_error) => Some(api_error),
        };
        response.push(AlterResult {
            kind: requested.kind,
            name: requested.name.clone(),
            api_error,
        });
    }
    Change { records, response }
}

/// The record that makes the change, or none if nothing changes.
fn altered(
    image: &Image,
    requested: &AlterResource,
    stored: &mut Stored,
    warnings: &mut Vec<Warning>,
) -> Result<Option<MetadataRecord>, ApiError> {
    let alterations = requested.alterations.as_ref().map_err(|error| match requested.kind {
        // In Kafka the broker validates its own configs, and reports an unknown operation.
        resource::BROKER => ApiError::invalid_request(error.to_string()),
        _ => ApiError::from(error.clone()),
    })?;
    config::check_shape(alterations)?;
    let resolve = || resource::to_alter(image, requested.kind, &requested.name);
    let resolved = match requested.kind {
        resource::TOPIC | resource::GROUP | resource::CLIENT_METRICS => None,
        _ => Some(resolve()?),
    };
    config::check_lists(alterations, |name| resource::is_list(requested.kind, name))?;
    if resource::is_missing_topic(image, requested.kind, &requested.name) {
        TopicOverrides::default().altered(alterations)?;
    }
    let target = match resolved {
        Some(target) => target,
        None => resolve()?,
    };
    let none = BTreeMap::new();
    let before = match &target {
        ConfigResource::Topic(_) => resource::topic(image, &requested.name)?.overrides.as_map(),
        other => image.configs.get(other).unwrap_or(&none),
    };
    let from = if requested.replaces { &none } else { before };
    let after = match &target {
        ConfigResource::Topic(_) => {
            let after = TopicOverrides::from_stored(from.clone()).altered(alterations)?;
            let before = TopicOverrides::from_stored(before.clone());
            overrides::check_topic(image, &before, &after)?;
            ProtectedTopics::check_overrides(
                image,
                resource::topic(image, &requested.name)?,
                &after,
            )
            .map_err(|error| ApiError::new(ErrorCode::PolicyViolation, error.to_string()))?;
            warnings.extend(after.warnings(&before));
            after.as_map().clone()
        }
        ConfigResource::Group(_) => {
            let from = GroupOverrides::from_stored(from.clone());
            let after = from.altered(alterations, image.defaults())?;
            overrides::check_format(image, after.as_map(), config::group_key)?;
            warnings.extend(after.warnings(&from));
            after.as_map().clone()
        }
        ConfigResource::Broker(node) => {
            // This image may have keys that the requesting shard has not seen yet.
            if !requested.may_change_logins && listener_security::changes_logins(image, requested) {
                return Err(listener_security::denial());
            }
            overrides::check_broker_format(image, alterations)?;
            let scope = node.map_or(DynamicScope::Cluster, |_| DynamicScope::Node);
            // As in Kafka, both APIs store unknown keys for plug-ins.
            let after = image.defaults().alter_dynamic(scope, from, alterations);
            after.map_err(|error| ApiError::invalid_request(error.to_string()))?
        }
        ConfigResource::ClientMetrics(_) => {
            let after = client_metrics::altered(from, alterations)?;
            client_metrics::check_format(image, &after)?;
            after
        }
    };
    if after.len() > OVERRIDES_MAX {
        let message = format!("A resource may have {OVERRIDES_MAX} overrides at most.");
        return Err(ApiError::new(ErrorCode::InvalidConfig, message));
    }
    if !matches!(target, ConfigResource::Topic(_)) {
        stored.replace(image, &target, &after)?;
    }
    Ok(difference(target, before, after))
}

/// The difference between two maps of overrides, as one record.
fn difference(
    resource: ConfigResource,
    before: &BTreeMap<String, String>,
    after: BTreeMap<String, String>,
) -> Option<MetadataRecord> {
    let removed = before.keys().filter(|key| !after.contains_key(*key));
    let mut changes: Vec<ConfigChange> =
        removed.map(|key| ConfigChange { key: key.clone(), value: None }).collect();
    for (key, value) in after {
        if before.get(&key) != Some(&value) {
            let value = Some(value);
            changes.push(ConfigChange { key, value });
        }
    }
    (!changes.is_empty()).then_some(MetadataRecord::AlterConfig { resource, changes })
}
