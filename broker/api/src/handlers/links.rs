//! Manages links to other clusters, through the config resource of `protocol::link`.
//!
//! A link makes nodes connect to an address of the client's choice, creates topics and sets group
//! offsets, so every change needs ALTER on the cluster. That right can grant itself any ACL or role,
//! but setting quotas takes ALTER_CONFIGS, and so does a link that copies them.

use std::time::Duration;

use cluster_link::{LinkError, LinkStatus, PartitionStatus, Report, ReversalRequest, TopicStatus};
use metadata::{LinkSettings, MirrorState};
use protocol::link::{
    ALLOW_DATA_LOSS, BATCHES, DIGEST, DRY_RUN, FORCE, NOTICE, OPERATION, PARTITION, PROMOTIONS,
    RESOURCE_TYPE, SOURCE_CLUSTER_ID, STATE, TOPIC,
};
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use protocol::messages::{DescribeConfigsResponse, IncrementalAlterConfigsResponse};
use protocol::wire::STRING_BYTES_MAX;
use runtime::task::yield_if_slice_used;
use security::Operation;

use super::access::outcome::{ApiError, Outcome, fields, invalid, wire};
use crate::error_codes::KafkaCode;
use crate::request_context::RequestContext;

/// Bounds the topics that one promotion names.
const ARGUMENTS_MAX: usize = 10_000;
const LEADER_WAIT_MAX: Duration = Duration::from_secs(1);

impl From<LinkError> for ApiError {
    fn from(error: LinkError) -> ApiError {
        ApiError::new(error.code(), error.to_string())
    }
}

/// Reports one link, or all; or responds to the reversal of another cluster.
pub async fn describe(
    ctx: &RequestContext,
    requested: &DescribeConfigsResource,
) -> DescribeConfigsResponse {
    let result = |name: &str| {
        DescribeConfigsResult::default()
            .with_resource_type(RESOURCE_TYPE)
            .with_resource_name(wire(name))
    };
    let described = async {
        if let Some(entries) = describe_for_reversal(ctx, requested).await? {
            return Ok(vec![result(&requested.resource_name).with_configs(entries)]);
        }
        let cluster = ctx.cluster(Operation::DescribeConfigs)?;
        let (image, mut results) = (cluster.image(), Vec::new());
        let names: Vec<&str> = match requested.resource_name.as_str() {
            "" => image.links.iter().map(|link| link.name.as_str()).collect(),
            name => vec![name],
        };
        for name in names {
            let status = cluster_link::status(&cluster.shard().links, name).await?;
            results.push(result(name).with_configs(entries(status).await));
        }
        Ok::<_, ApiError>(results)
    };
    DescribeConfigsResponse::default().with_results(described.await.unwrap_or_else(|error| {
        let (code, message) = fields::<()>(&Err(error));
        vec![result(&requested.resource_name).with_error_code(code).with_error_message(message)]
    }))
}

async fn describe_for_reversal(
    ctx: &RequestContext,
    requested: &DescribeConfigsResource,
) -> Outcome<Option<Vec<DescribeConfigsResourceResult>>> {
    let keys: Vec<&str> = requested.configuration_keys.iter().flatten().map(|it| &**it).collect();
    let entry = |key: &str, value: Option<String>| {
        let value = value.as_deref().map(wire);
        DescribeConfigsResourceResult::default().with_name(wire(key)).with_value(value)
    };
    Ok(match requested.resource_name.as_str() {
        PROMOTIONS => {
            let entries = ctx.describe_promotions(keys.first().unwrap_or(&"")).await;
            Some(entries.into_iter().map(|(key, value)| entry(key, Some(value))).collect())
        }
        BATCHES => {
            let values = ctx.describe_batches(keys).await?;
            Some(values.into_iter().map(|value| entry(PARTITION, value)).collect())
        }
        _ => None,
    })
}

async fn entries(status: LinkStatus) -> Vec<DescribeConfigsResourceResult> {
    let entry = |key: &str, value: &str| {
        let value = wire(&value[..value.floor_char_boundary(STRING_BYTES_MAX)]);
        DescribeConfigsResourceResult::default().with_name(wire(key)).with_value(Some(value))
    };
    let state = match (status.is_promoted, status.is_reversing) {
        (true, _) => "promoted",
        (false, true) => "reversing",
        (false, false) => "active",
    };
    let mut all = vec![entry(STATE, state), entry(SOURCE_CLUSTER_ID, &status.source_cluster_id)];
    all.extend(status.settings.iter().map(|(key, value)| entry(key, value)));
    all.extend(status.notices.iter().map(|notice| entry(NOTICE, notice)));
    for TopicStatus { name, state, partitions } in status.topics {
        all.push(entry(
            TOPIC,
            &match state {
                MirrorState::Mirroring => format!("{name} mirroring"),
                MirrorState::Failed(reason) => format!("{name} failed {reason}"),
                MirrorState::Promoted => format!("{name} promoted"),
                MirrorState::Reversing { .. } => format!("{name} reversing"),
            },
        ));
        for PartitionStatus { end, source_end, error } in partitions {
            let (end, source_end) = (end.unwrap_or(-1), source_end.unwrap_or(-1));
            let value = format!("{end} {source_end} {}", error.unwrap_or_default());
            all.push(entry(PARTITION, value.trim_end()));
            yield_if_slice_used().await;
        }
    }
    all
}

/// Creates, updates, promotes, reverses or deletes one link.
pub async fn alter(
    ctx: &RequestContext,
    requested: &AlterConfigsResource,
    validate_only: bool,
) -> IncrementalAlterConfigsResponse {
    let outcome = perform(ctx, requested, validate_only).await;
    let (code, message) = fields(&outcome);
    let response = AlterConfigsResourceResponse::default()
        .with_resource_type(RESOURCE_TYPE)
        .with_resource_name(requested.resource_name.clone())
        .with_error_code(code)
        .with_error_message(message);
    let mut responses = vec![response];
    for (key, value) in outcome.ok().flatten().into_iter().flat_map(Report::into_entries) {
        let entry = AlterConfigsResourceResponse::default().with_resource_type(RESOURCE_TYPE);
        responses.push(entry.with_resource_name(wire(key)).with_error_message(Some(wire(&value))));
        yield_if_slice_used().await;
    }
    IncrementalAlterConfigsResponse::default().with_responses(responses)
}

async fn perform(
    ctx: &RequestContext,
    requested: &AlterConfigsResource,
    validate_only: bool,
) -> Outcome<Option<Report>> {
    let cluster = ctx.cluster(Operation::Alter)?;
    if validate_only || requested.configs.len() > ARGUMENTS_MAX {
        let limit = format!("has at most {ARGUMENTS_MAX} arguments and cannot be validated alone");
        return Err(invalid(format!("An operation on a link {limit}.")));
    }
    // The preparations read this shard's image, and clients do not retry their errors.
    cluster.refresh_image().await?;
    let (links, name) = (&cluster.shard().links, requested.resource_name.to_string());
    let arguments = || {
        let all = requested.configs.iter();
        all.map(|it| (it.name.as_str(), it.value.as_deref().unwrap_or_default()))
    };
    let values =
        |wanted| arguments().filter(move |(key, _)| *key == wanted).map(|(_, value)| value);
    let is_set = |key| values(key).any(|value| value == "true");
    let force = is_set(FORCE);
    let settings = |other_keys: &[&str]| {
        let given = arguments().filter(|(key, _)| !other_keys.contains(key));
        let given = LinkSettings(given.map(|(key, value)| (key.into(), value.into())).collect());
        if cluster_link::copies_quotas(&cluster.image(), &name, &given) {
            ctx.cluster(Operation::AlterConfigs)?;
        }
        Outcome::Ok(given)
    };
    match values(OPERATION).next() {
        Some(operation @ ("create" | "update")) => {
            let given = settings(&[OPERATION])?;
            let definition =
                cluster_link::define(links, &name, given, operation == "update").await?;
            cluster.change_metadata(|image| definition.decide(image)).await??;
            let topics: Vec<_> =
                cluster.image().links.mirrors_of(&name).map(|(id, _)| id).collect();
            ctx.wait_for_leaders(&topics, LEADER_WAIT_MAX).await;
        }
        Some("promote") => {
            let topics = values(TOPIC).map(str::to_owned).collect();
            let promotion = cluster_link::prepare_promotion(links, &name, topics, force).await?;
            cluster.change_metadata(|image| promotion.decide(image)).await??;
        }
        Some("reverse") => {
            let request = ReversalRequest {
                settings: settings(&[OPERATION, DRY_RUN, ALLOW_DATA_LOSS, DIGEST])?,
                is_dry_run: is_set(DRY_RUN),
                allows_data_loss: is_set(ALLOW_DATA_LOSS),
                digest: values(DIGEST).next().map(str::to_owned),
            };
            let reversal = cluster_link::prepare_reversal(links, &name, request).await?;
            let report = cluster.change_metadata(|image| reversal.decide(image)).await??;
            report.log_losses(&name);
            return Ok(Some(report));
        }
        Some("delete") => {
            cluster
                .change_metadata(move |image| cluster_link::delete(image, &name, force))
                .await??;
        }
        _ => {
            let operations = "create, update, promote, reverse or delete";
            return Err(invalid(format!("The operation on a link is {operations}.")));
        }
    }
    Ok(None)
}
