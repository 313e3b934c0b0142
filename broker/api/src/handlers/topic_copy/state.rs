//! Creates, describes and promotes copies, through CreateTopics and a config resource.

use cluster::Change;
use metadata::{FormatVersion, INTERNAL_TOPICS, Image, MetadataRecord, MirrorWriter, OriginRecord};
use protocol::ErrorCode;
use protocol::copy::{PROMOTE_KEY, READ_ONLY_KEY, RESOURCE_TYPE, SOURCE_BYTES_MAX, SOURCE_KEY};
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use protocol::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};
use record::mirrored::PRODUCER_ID_MIN;

use crate::error_codes::KafkaCode;
use crate::handlers::access::outcome::{ApiError, Outcome, fields, invalid, wire};
use crate::request_context::{Operation, RequestContext};

/// Promotion never moves the next producer id beyond this, far from the ids of copied batches.
const NEXT_PRODUCER_ID_MAX: i64 = PRODUCER_ID_MIN / 2;

/// Whether the topic is to be created as a copy.
pub fn is_copy(topic: &CreatableTopic) -> bool {
    topic.configs.iter().any(|config| *config.name == *SOURCE_KEY)
}

/// The source of a new topic, if it is to be a copy.
pub fn source_of(image: &Image, topic: &CreatableTopic) -> Outcome<Option<String>> {
    let Some(config) = topic.configs.iter().rfind(|config| *config.name == *SOURCE_KEY) else {
        return Ok(None);
    };
    if image.format_version() < FormatVersion::V5 {
        let (feature, version) = (FormatVersion::FEATURE, FormatVersion::V5);
        let message =
            format!("A copy needs {feature} {version}; finish the upgrade of all nodes first.");
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
    }
    if INTERNAL_TOPICS.contains(&topic.name.as_str()) {
        return Err(invalid("An internal topic cannot be a copy."));
    }
    match config.value.as_deref().filter(|source| (1..=SOURCE_BYTES_MAX).contains(&source.len())) {
        Some(source) => Ok(Some(source.to_owned())),
        None => Err(invalid(format!("{SOURCE_KEY} must have 1 to {SOURCE_BYTES_MAX} bytes."))),
    }
}

/// Reports the source and state of each topic; one that is not a copy has no entries.
pub fn describe(ctx: &RequestContext, request: &DescribeConfigsRequest) -> DescribeConfigsResponse {
    let view = ctx.metadata();
    let entry = |name: &str, value: &str| {
        let entry = DescribeConfigsResourceResult::default().with_name(wire(name));
        entry.with_value(Some(wire(value))).with_read_only(true)
    };
    let results = request.resources.iter().map(|resource| {
        let result = DescribeConfigsResult::default()
            .with_resource_type(RESOURCE_TYPE)
            .with_resource_name(resource.resource_name.clone())
            .with_error_message(None);
        match view.topic(Operation::Describe, &resource.resource_name) {
            Ok(topic) => {
                let entries = topic.origin.iter().flat_map(|origin| {
                    let is_read_only = origin.is_read_only.to_string();
                    [entry(SOURCE_KEY, &origin.source), entry(READ_ONLY_KEY, &is_read_only)]
                });
                result.with_configs(entries.collect())
            }
            Err(error) => result.with_error_code(error.code().code()),
        }
    });
    DescribeConfigsResponse::default().with_results(results.collect())
}

/// Promotes the topics of the request, all or none.
pub async fn promote(
    ctx: &RequestContext,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let names: Vec<_> = request.resources.iter().map(|it| it.resource_name.clone()).collect();
    let promoted = async {
        let cluster = ctx.cluster(Operation::Alter)?;
        let change =
            cluster.change_metadata(move |image| match decide(image, &request.resources) {
                Ok(records) if !request.validate_only => Change { records, response: Ok(()) },
                decided => Change { records: Vec::new(), response: decided.map(drop) },
            });
        change.await?
    };
    let (code, message) = fields(&promoted.await);
    let responses = names.into_iter().map(|name| {
        AlterConfigsResourceResponse::default()
            .with_resource_type(RESOURCE_TYPE)
            .with_resource_name(name)
            .with_error_code(code)
            .with_error_message(message.clone())
    });
    IncrementalAlterConfigsResponse::default().with_responses(responses.collect())
}

fn decide(image: &Image, resources: &[AlterConfigsResource]) -> Outcome<Vec<MetadataRecord>> {
    let (mut records, mut next) = (Vec::new(), 0);
    for resource in resources {
        let next_producer_id = match &resource.configs[..] {
            [config] if *config.name == *PROMOTE_KEY => config.value.as_deref(),
            _ => None,
        };
        let next_producer_id = next_producer_id.and_then(|text| text.parse::<i64>().ok());
        let usage = || invalid(format!("Set only {PROMOTE_KEY}, to a producer id."));
        next = next.max(next_producer_id.ok_or_else(usage)?);
        let unknown =
            || ApiError::new(ErrorCode::UnknownTopicOrPartition, "A topic does not exist.");
        let topic = image.visible_topic(&resource.resource_name).ok_or_else(unknown)?;
        match topic.origin.as_deref().filter(|origin| origin.writer == MirrorWriter::Client) {
            Some(origin) if origin.is_read_only => {
                records.push(MetadataRecord::Origin(OriginRecord::Promote { topic: topic.id }));
            }
            Some(_) => {}
            None => return Err(invalid(format!("Topic {} was not imported.", topic.name))),
        }
    }
    // A producer of the source that reconnects to this cluster keeps its id.
    if (image.next_producer_id + 1..=NEXT_PRODUCER_ID_MAX).contains(&next) {
        records.push(MetadataRecord::ProducerIds { next });
    }
    Ok(records)
}
