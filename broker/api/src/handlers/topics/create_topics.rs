//! CreateTopics (key 19; KIP-4, KIP-464, KIP-525).
//!
//! A successful response means that every shard of this node knows the topic and, normally, its
//! leaders. Checks run in Kafka's order, because the first failure determines the error.

use std::collections::{BTreeMap, BTreeSet};

use cluster::Change;
use config::{ConfigEntry, ConfigSource, NodeConfig, TopicConfig, TopicOverrides};
use metadata::{
    INTERNAL_TOPICS, Image, MetadataRecord, MirrorWriter, OriginRecord, PartitionRecord,
    PartitionRoom, Placer, ProtectedTopicError, SCHEMAS_TOPIC, TopicId,
};
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use protocol::messages::{CreateTopicsRequest, CreateTopicsResponse, TopicName};
use protocol::{ErrorCode, StrBytes, Uuid};
use runtime::task::yield_if_slice_used;

use super::assignment::{check_replicas, place, place_on};
use super::name::{check_collision, check_name};
use super::partition_limit::{admit, is_exempt};
use super::{ApiError, NEW_PARTITIONS_MAX, leader_wait_timeout};
use crate::error_codes::KafkaCode;
use crate::handlers::configs::overrides::{check_topic, log_warnings};
use crate::handlers::topic_copy::state::{is_copy, source_of};
use crate::request_context::{Operation, RequestContext, Resource};

/// The name of Kafka's metadata log, which no topic may use.
const CLUSTER_METADATA: &str = "__cluster_metadata";
/// First version whose response describes the new topics.
const CONFIGS_FROM: i16 = 5;
/// First version whose clients repeat a creation after THROTTLING_QUOTA_EXCEEDED.
const THROTTLING_FROM: i16 = 6;

/// Handles a CreateTopics request.
pub async fn handle(ctx: RequestContext, mut request: CreateTopicsRequest) -> CreateTopicsResponse {
    let view = ctx.metadata().or_on_cluster(Operation::Create);
    let (mut authorized, mut denied) = (Vec::new(), BTreeMap::new());
    for topic in std::mem::take(&mut request.topics) {
        yield_if_slice_used().await;
        let name = topic.name.clone();
        let may_copy =
            if is_copy(&topic) { ctx.cluster(Operation::Alter).map(drop) } else { Ok(()) };
        match may_copy.and_then(|()| view.authorize_topic(Operation::Create, &name, topic)) {
            Ok(topic) => authorized.push(topic),
            Err(denial) => drop(denied.insert(name, denial.into())),
        }
    }
    let mut failed: Vec<(TopicName, ApiError)> = denied.into_iter().collect();
    let names: Vec<_> = authorized.iter().map(|topic| topic.name.clone()).collect();
    drop(view);
    ctx.wait_for_names(names.iter().map(|name| name.as_str())).await;
    let (node, timeout) = (ctx.node(), leader_wait_timeout(request.timeout_ms));
    let create =
        move |image: &Image, topics| decide(image, &node.config, request.with_topics(topics));
    let mut topics = ctx.change_metadata(authorized, create).await.unwrap_or_else(|error| {
        let api_error = ApiError::new(error.code(), error.to_string());
        failed.extend(names.into_iter().map(|name| (name, api_error.clone())));
        Vec::new()
    });
    // A deleted topic still holds the name, and clients would not retry a timeout.
    for topic in topics.iter_mut().filter(|it| it.error_code == ErrorCode::RequestTimedOut.code()) {
        if ctx.version() >= THROTTLING_FROM {
            topic.error_code = ErrorCode::ThrottlingQuotaExceeded.code();
        }
    }
    let mut created = Vec::new();
    for topic in topics.iter_mut().filter(|topic| topic.error_code == 0) {
        yield_if_slice_used().await;
        created.push(TopicId(topic.topic_id.into_bytes()));
        if !ctx.allows(Operation::DescribeConfigs, Resource::topic(&topic.name)) {
            hide_configs(topic, ctx.version());
        }
    }
    ctx.wait_for_leaders(&created, timeout).await;
    topics.extend(failed.into_iter().map(|(name, api_error)| {
        rejected(CreatableTopicResult::default().with_name(name), api_error)
    }));
    CreateTopicsResponse::default().with_topics(topics)
}

fn hide_configs(topic: &mut CreatableTopicResult, version: i16) {
    (topic.num_partitions, topic.replication_factor, topic.configs) = (-1, -1, Some(Vec::new()));
    if version >= CONFIGS_FROM {
        topic.topic_config_error_code = ErrorCode::TopicAuthorizationFailed.code();
    }
}

/// Validates a request and returns its metadata records and results.
pub(crate) fn decide(
    image: &Image,
    config: &NodeConfig,
    request: CreateTopicsRequest,
) -> Change<Vec<CreatableTopicResult>> {
    let too_many = new_partitions(config, &request) > NEW_PARTITIONS_MAX;
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for topic in &request.topics {
        *counts.entry(topic.name.to_string()).or_default() += 1;
    }
    let (mut placer, mut room) = (Placer::new(image), PartitionRoom::new(image));
    let (mut records, mut response, mut seen) = (Vec::new(), Vec::new(), BTreeSet::new());
    for topic in &request.topics {
        let result = CreatableTopicResult::default().with_name(topic.name.clone());
        let plan = match counts[&**topic.name] {
            1 if too_many => Err(ApiError::new(
                ErrorCode::PolicyViolation,
                "Excessively large number of partitions per request.",
            )),
            1 => plan(image, config, &mut placer, topic).and_then(|plan| {
                if !is_exempt(&topic.name, plan.partitions.len()) {
                    admit(&mut room, &placer, &plan.partitions)?;
                }
                Ok(plan)
            }),
            _ => Err(ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name.")),
        };
        if !seen.insert(&**topic.name) {
            continue;
        }
        match plan {
            Ok(plan) => {
                response.push(plan.describe(image, result));
                if !request.validate_only {
                    log_warnings(&topic.name, &plan.overrides.warnings(&TopicOverrides::default()));
                    let (id, source) = (plan.id, plan.copy_source.clone());
                    records.push(plan.into_record(&topic.name));
                    records.extend(source.map(|source| {
                        let writer = MirrorWriter::Client;
                        MetadataRecord::Origin(OriginRecord::Begin { topic: id, writer, source })
                    }));
                }
            }
            Err(api_error) => response.push(rejected(result, api_error)),
        }
    }
    if !records.is_empty() {
        records.splice(0..0, placer.take_created());
    }
    Change { records, response }
}

fn new_partitions(config: &NodeConfig, request: &CreateTopicsRequest) -> usize {
    let count = |topic: &CreatableTopic| match (topic.assignments.len(), topic.num_partitions) {
        (0, -1) => config.num_partitions.max(0) as usize,
        (0, count) => count.max(0) as usize,
        (assigned, _) => assigned,
    };
    request.topics.iter().map(count).sum()
}

/// A topic that can be created.
struct Plan {
    id: TopicId,
    partitions: Vec<PartitionRecord>,
    replicas: usize,
    overrides: TopicOverrides,
    /// Set if the topic is to be a read-only copy.
    copy_source: Option<String>,
}

fn plan(
    image: &Image,
    config: &NodeConfig,
    placer: &mut Placer<'_>,
    topic: &CreatableTopic,
) -> Result<Plan, ApiError> {
    let name: &str = &topic.name;
    if name == CLUSTER_METADATA {
        let message = format!("Creation of internal topic {name} is prohibited.");
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    }
    check_name(name)?;
    check_collision(image, name)?;
    if image.topic(name).is_some_and(|it| !it.is_visible()) {
        let message = format!("The deleted topic '{name}' is still being uploaded; try again.");
        return Err(ApiError::new(ErrorCode::RequestTimedOut, message));
    }
    if image.topic(name).is_some() {
        let message = format!("Topic '{name}' already exists.");
        return Err(ApiError::new(ErrorCode::TopicAlreadyExists, message));
    }
    let copy_source = source_of(image, topic)?;
    let pairs = topic.configs.iter().filter(|c| *c.name != *protocol::copy::SOURCE_KEY);
    let pairs = pairs.map(|c| (&*c.name, c.value.as_deref()));
    // The broker's default policy would let retention delete the state that these topics hold.
    let is_internal = INTERNAL_TOPICS.contains(&name);
    let policy =
        (is_internal || name == SCHEMAS_TOPIC).then_some(("cleanup.policy", Some("compact")));
    let overrides = TopicOverrides::from_request(policy.into_iter().chain(pairs))
        .and_then(|new| check_topic(image, &TopicOverrides::default(), &new).map(|()| new))
        .map_err(|e| ApiError::new(ErrorCode::InvalidConfig, e.to_string()))?;
    // The registry checks its own topic, which may be a copy with the policy of its source.
    if is_internal && TopicConfig::resolve(&overrides, image.defaults()).cleanup_policy.delete {
        let message = ProtectedTopicError::Retention(name.to_owned()).to_string();
        return Err(ApiError::new(ErrorCode::PolicyViolation, message));
    }
    placer.begin_new_topic(&overrides);
    let (partitions, replicas) = match topic.assignments.is_empty() {
        true => place_anywhere(image, config, placer, topic)?,
        false => place_as_assigned(image, placer, topic)?,
    };
    let id = TopicId::random();
    Ok(Plan { id, partitions, replicas, overrides, copy_source })
}

fn place_anywhere(
    image: &Image,
    config: &NodeConfig,
    placer: &mut Placer<'_>,
    topic: &CreatableTopic,
) -> Result<(Vec<PartitionRecord>, usize), ApiError> {
    let replicas = match topic.replication_factor {
        -1 => config.default_replication_factor,
        given => given,
    };
    let count = match topic.num_partitions {
        -1 => config.num_partitions,
        given => given,
    };
    let replicas = usize::try_from(replicas).ok().filter(|n| *n > 0);
    let replicas = replicas.ok_or_else(|| {
        ApiError::new(
            ErrorCode::InvalidReplicationFactor,
            "Replication factor must be larger than 0, or -1 to use the default value.",
        )
    })?;
    if count <= 0 {
        return Err(ApiError::new(
            ErrorCode::InvalidPartitions,
            "Number of partitions was set to an invalid non-positive value.",
        ));
    }
    let partitions = (0..count).map(|_| place(image, placer, replicas));
    Ok((partitions.collect::<Result<_, _>>()?, replicas))
}

fn place_as_assigned(
    image: &Image,
    placer: &mut Placer<'_>,
    topic: &CreatableTopic,
) -> Result<(Vec<PartitionRecord>, usize), ApiError> {
    let invalid = |message: &str| Err(ApiError::new(ErrorCode::InvalidRequest, message));
    if topic.replication_factor != -1 {
        return invalid(
            "A manual partition assignment was specified, but replication factor was not set to -1.",
        );
    }
    if topic.num_partitions != -1 {
        return invalid(
            "A manual partition assignment was specified, but numPartitions was not set to -1.",
        );
    }
    let mut lists = BTreeMap::new();
    let mut replicas = None;
    for assignment in &topic.assignments {
        let index = assignment.partition_index;
        if lists.insert(index, &assignment.broker_ids).is_some() {
            return Err(ApiError::new(
                ErrorCode::InvalidReplicaAssignment,
                format!("Found multiple manual partition assignments for partition {index}"),
            ));
        }
        check_replicas(image, &assignment.broker_ids, replicas)?;
        replicas.get_or_insert(assignment.broker_ids.len());
    }
    if !lists.keys().copied().eq(0..lists.len() as i32) {
        return Err(ApiError::new(
            ErrorCode::InvalidReplicaAssignment,
            "partitions should be a consecutive 0-based integer sequence",
        ));
    }
    let partitions = lists.values().map(|list| place_on(placer, list));
    Ok((partitions.collect::<Result<_, _>>()?, replicas.unwrap_or_default()))
}

impl Plan {
    fn describe(&self, image: &Image, result: CreatableTopicResult) -> CreatableTopicResult {
        // Millrace's own keys are shown only if set, because clients expect Kafka's list.
        let is_reported = |entry: &ConfigEntry| {
            !entry.name.starts_with("millrace.") || entry.source == ConfigSource::DynamicTopic
        };
        let configs = self.overrides.describe(image.defaults()).into_iter().filter(is_reported);
        let configs = configs.map(|entry| {
            CreatableTopicConfigs::default()
                .with_name(StrBytes::from_string(entry.name))
                .with_value(entry.value.map(StrBytes::from_string))
                .with_read_only(entry.read_only)
                .with_config_source(entry.source.wire())
                .with_is_sensitive(entry.sensitive)
        });
        result
            .with_topic_id(Uuid::from_bytes(self.id.0))
            .with_error_message(None)
            .with_num_partitions(self.partitions.len() as i32)
            .with_replication_factor(self.replicas as i16)
            .with_configs(Some(configs.collect()))
    }

    fn into_record(self, name: &str) -> MetadataRecord {
        let configs = self.overrides.iter();
        MetadataRecord::CreateTopic {
            topic: self.id,
            name: name.to_owned(),
            partitions: self.partitions,
            configs: configs.map(|(k, v)| (k.to_owned(), v.to_owned())).collect(),
        }
    }
}

fn rejected(result: CreatableTopicResult, api_error: ApiError) -> CreatableTopicResult {
    result
        .with_error_code(api_error.error.code())
        .with_error_message(api_error.wire_message())
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_configs(Some(Vec::new()))
}
