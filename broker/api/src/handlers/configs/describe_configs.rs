//! DescribeConfigs (key 32): effective values with their sources and documentation (KIP-133,
//! KIP-226, KIP-569).

use std::collections::BTreeSet;

use bytes::Bytes;
use config::{ConfigEntry, ConfigSource, GroupOverrides};
use context::{LogLevels, MemoryShare};
use metadata::{ConfigResource, Image};
use protocol::listing_response::ResultsWriter;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use protocol::{ApiKey, EncodeError, ErrorCode, StrBytes};
use runtime::task::yield_if_slice_used;
use security::Roles;
use server::{MemoryPermit, Reply};

use super::api_error::ApiError;
use super::{client_metrics, loggers, resource};
use crate::codec::{decode, encoding_failed, respond};
use crate::error_codes::KafkaCode;
use crate::handlers::access::roles;
use crate::rejections::{Rejectable, Rejections};
use crate::request_context::{Operation, RequestContext};

/// Maximum values that one request looks up. Ten request bytes can ask for dozens of them.
const VALUES_MAX: usize = 1_000_000;

/// Handles a DescribeConfigs request.
pub async fn handle(mut ctx: RequestContext, body: Bytes, mut permit: MemoryPermit) -> Reply {
    let request: DescribeConfigsRequest = match decode(&mut ctx, body, &mut permit).await {
        Ok(request) => request,
        Err(reply) => return reply,
    };
    if matches!(&request.resources[..], [only] if resource::is_known(only.resource_type)) {
        ctx.wait_for_unsent_responses().await;
    } else {
        ctx.reserve_listing().await;
    }
    if let Some(response) = describe_extension(&ctx, &request).await {
        return respond::<DescribeConfigsRequest>(&ctx, "", response, |it| {
            Some(&mut it.throttle_time_ms)
        })
        .await;
    }
    match write_results(&ctx, request).await {
        Ok(results) => {
            let throttle_time_ms = ctx.throttle_time_ms();
            let frame = results.finish(ctx.header.correlation_id, throttle_time_ms);
            ctx.throttled(Reply::segments(frame), throttle_time_ms)
        }
        Err(error) => encoding_failed(&error),
    }
}

/// The response, if the request is for one of Millrace's own resource types.
async fn describe_extension(
    ctx: &RequestContext,
    request: &DescribeConfigsRequest,
) -> Option<DescribeConfigsResponse> {
    let is_copy = |it: &DescribeConfigsResource| it.resource_type == protocol::copy::RESOURCE_TYPE;
    match &request.resources[..] {
        [link] if link.resource_type == protocol::link::RESOURCE_TYPE => {
            Some(crate::handlers::links::describe(ctx, link).await)
        }
        [store] if store.resource_type == protocol::store::RESOURCE_TYPE => {
            Some(crate::handlers::store::describe(ctx, store).await)
        }
        [node] if node.resource_type == protocol::leadership::RESOURCE_TYPE => {
            Some(crate::handlers::leadership::describe(ctx, node).await)
        }
        [role] if role.resource_type == Roles::RESOURCE_TYPE => Some(roles::describe(ctx, role)),
        all if !all.is_empty() && all.iter().all(is_copy) => {
            Some(crate::handlers::topic_copy::state::describe(ctx, request))
        }
        _ => None,
    }
}

/// Encodes each result as soon as it exists, the denied ones last. Yields between resources, because
/// tools request all topics at once.
async fn write_results(
    ctx: &RequestContext,
    mut request: DescribeConfigsRequest,
) -> Result<ResultsWriter, EncodeError> {
    let (mut checked, mut denied) = (None, Vec::new());
    for requested in std::mem::take(&mut request.resources) {
        yield_if_slice_used().await;
        let guard = resource::guard(requested.resource_type, &requested.resource_name);
        match ctx.authorize(Operation::DescribeConfigs, guard, ()) {
            Ok(authorized) => {
                checked = Some(authorized);
                request.resources.push(requested);
            }
            Err(denial) => denied.push(
                DescribeConfigsResult::default()
                    .with_resource_type(requested.resource_type)
                    .with_resource_name(requested.resource_name.clone())
                    .with_error_code(denial.code().code())
                    .with_error_message(denial.wire_message()),
            ),
        }
    }
    let mut writer = ResultsWriter::new(ApiKey::DescribeConfigs, ctx.version());
    let mut rejections = Rejections::of(ctx);
    let mut counted = ctx.memory().reserve(MemoryShare::Listings, 0);
    let mut write = |result: DescribeConfigsResult| -> Result<usize, EncodeError> {
        writer.push(&result)?;
        counted.resize(writer.bytes());
        let single = DescribeConfigsResponse::default().with_results(vec![result]);
        DescribeConfigsRequest::report(&single, "", &mut rejections);
        Ok(writer.bytes())
    };
    if let Some(checked) = checked {
        let (view, levels) = (ctx.metadata(), ctx.log_levels(&checked));
        let mut describer = Describer::new(&request, VALUES_MAX);
        for requested in &request.resources {
            yield_if_slice_used().await;
            let mut result = describer.describe(view.image_for(&checked), levels, requested);
            show_bound_ports(ctx, &mut result);
            let (bytes, bytes_max) = (write(result)?, ctx.memory().listing_bytes_max());
            if bytes > bytes_max {
                describer.stop_at(bytes_max, "bytes");
            }
        }
    }
    for result in denied {
        yield_if_slice_used().await;
        write(result)?;
    }
    Ok(writer)
}

/// Reports the bound ports of the schema registry and the metrics, by which the command line finds
/// them. The configured port may be 0, or in use by another node.
fn show_bound_ports(ctx: &RequestContext, result: &mut DescribeConfigsResult) {
    if result.resource_type != resource::BROKER {
        return;
    }
    for config in &mut result.configs {
        let bound = match &*config.name {
            "millrace.registry.listen" => ctx.node().registry_address.get().copied(),
            "millrace.metrics.listen" => ctx.node().metrics_address.get().copied(),
            _ => None,
        };
        let Some(bound) = bound else { continue };
        let host = config.value.as_ref().and_then(|value| value.rsplit_once(':'));
        config.value = host.map(|(host, _)| format!("{host}:{}", bound.port()).into());
    }
}

/// Describes the resources of one request, until `values_max` values have been looked up.
pub(super) struct Describer {
    show: Show,
    /// An error here is the result of all further resources.
    state: Result<(), ApiError>,
    values: usize,
    values_max: usize,
}

impl Describer {
    pub(super) fn new(request: &DescribeConfigsRequest, values_max: usize) -> Describer {
        let (synonyms, documentation) = (request.include_synonyms, request.include_documentation);
        let show = Show { synonyms, documentation };
        Describer { show, state: check_types(request), values: 0, values_max }
    }

    pub(super) fn describe(
        &mut self,
        image: &Image,
        levels: Option<&LogLevels>,
        requested: &DescribeConfigsResource,
    ) -> DescribeConfigsResult {
        let entries = self.state.clone().and_then(|()| entries(image, levels, requested));
        self.values += entries.as_ref().map_or(0, Vec::len);
        if self.values >= self.values_max {
            self.stop_at(self.values_max, "values");
        }
        self.show.resource(image, requested, entries)
    }

    fn stop_at(&mut self, limit: usize, unit: &str) {
        if self.state.is_ok() {
            self.state = Err(ApiError::invalid_request(format!(
                "A response is limited to about {limit} {unit}; request fewer resources."
            )));
        }
    }
}

/// An unknown resource type fails the whole request.
fn check_types(request: &DescribeConfigsRequest) -> Result<(), ApiError> {
    let mut types = request.resources.iter().map(|requested| requested.resource_type);
    match types.find(|kind| !resource::is_known(*kind)) {
        Some(kind) => Err(ApiError::invalid_request(format!("Unexpected resource type {kind}"))),
        None => Ok(()),
    }
}

fn entries(
    image: &Image,
    levels: Option<&LogLevels>,
    requested: &DescribeConfigsResource,
) -> Result<Vec<ConfigEntry>, ApiError> {
    let name: &str = &requested.resource_name;
    match requested.resource_type {
        resource::TOPIC => {
            let topic = resource::topic(image, name)?;
            Ok(topic.overrides_in_effect(image.defaults()).describe(image.defaults()))
        }
        resource::BROKER => match resource::broker(image, name)? {
            None => Ok(image.defaults().describe_cluster_default()),
            Some(id) if id == image.node => Ok(image.defaults().describe()),
            Some(id) => Err(ApiError::invalid_request(format!(
                "Unexpected broker id, expected {} or empty string, but received {}",
                image.node.0, id.0
            ))),
        },
        resource::GROUP if name.is_empty() => {
            Err(ApiError::invalid_request("Group name must not be empty"))
        }
        resource::GROUP => {
            let stored = image.configs.get(&ConfigResource::Group(name.to_owned()));
            let overrides = GroupOverrides::from_stored(stored.cloned().unwrap_or_default());
            Ok(overrides.describe(image.defaults()))
        }
        resource::BROKER_LOGGER if name.is_empty() => {
            Err(ApiError::invalid_request("Broker id must not be empty"))
        }
        resource::BROKER_LOGGER => match resource::broker(image, name)? {
            Some(id) if id == image.node => Ok(loggers::describe(levels)),
            _ => Err(ApiError::invalid_request(format!(
                "Unexpected broker id, expected {} but received {name}",
                image.node.0
            ))),
        },
        resource::CLIENT_METRICS if name.is_empty() => {
            Err(ApiError::invalid_request("Client metrics subscription name must not be empty"))
        }
        resource::CLIENT_METRICS => Ok(Vec::new()), // see `Show::client_metrics`
        other => Err(ApiError::invalid_request(format!("Unsupported resource type: {other}"))),
    }
}

struct Show {
    synonyms: bool,
    documentation: bool,
}

impl Show {
    fn resource(
        &self,
        image: &Image,
        requested: &DescribeConfigsResource,
        entries: Result<Vec<ConfigEntry>, ApiError>,
    ) -> DescribeConfigsResult {
        let result = DescribeConfigsResult::default()
            .with_resource_type(requested.resource_type)
            .with_resource_name(requested.resource_name.clone());
        match entries {
            Err(api_error) => result
                .with_error_code(api_error.error.code())
                .with_error_message(Some(StrBytes::from_string(api_error.message))),
            Ok(entries) => {
                // An empty key list means all keys, as in Kafka.
                let keys = requested.configuration_keys.as_deref().filter(|keys| !keys.is_empty());
                let keys: Option<BTreeSet<&str>> =
                    keys.map(|keys| keys.iter().map(|key| &**key).collect());
                let is_wanted = |key: &str| keys.as_ref().is_none_or(|keys| keys.contains(key));
                let configs = entries.into_iter().filter(|entry| is_wanted(&entry.name));
                let configs = configs.map(|entry| self.entry(entry));
                let mut configs: Vec<_> = configs.collect();
                if requested.resource_type == resource::CLIENT_METRICS {
                    let rows = self.client_metrics(image, &requested.resource_name);
                    configs.extend(rows.into_iter().filter(|row| is_wanted(&row.name)));
                }
                result
                    .with_error_code(ErrorCode::None.code())
                    .with_error_message(Some(StrBytes::from_static_str("")))
                    .with_configs(configs)
            }
        }
    }

    fn client_metrics(&self, image: &Image, name: &str) -> Vec<DescribeConfigsResourceResult> {
        let stored = image.configs.get(&ConfigResource::ClientMetrics(name.to_owned()));
        let row = |(key, default, config_type, _): (&'static str, &'static str, i8, _)| {
            let key = StrBytes::from_static_str(key);
            let row = DescribeConfigsResourceResult::default()
                .with_name(key.clone())
                .with_config_type(config_type)
                .with_documentation(None);
            let Some(value) = stored.and_then(|values| values.get(&*key)) else {
                return row
                    .with_value(Some(StrBytes::from_static_str(default)))
                    .with_config_source(ConfigSource::Default.wire());
            };
            let value = Some(StrBytes::from_string(value.clone()));
            let synonym = DescribeConfigsSynonym::default()
                .with_name(key)
                .with_value(value.clone())
                .with_source(client_metrics::SOURCE);
            row.with_value(value)
                .with_config_source(client_metrics::SOURCE)
                .with_synonyms(if self.synonyms { vec![synonym] } else { Vec::new() })
        };
        client_metrics::KEYS.into_iter().map(row).collect()
    }

    fn entry(&self, entry: ConfigEntry) -> DescribeConfigsResourceResult {
        let config_type = entry.type_wire();
        let synonym = |synonym: config::Synonym| {
            DescribeConfigsSynonym::default()
                .with_name(StrBytes::from_string(synonym.name))
                .with_value(synonym.value.map(StrBytes::from_string))
                .with_source(synonym.source.wire())
        };
        let synonyms = match self.synonyms {
            true => entry.synonyms.into_iter().map(synonym).collect(),
            false => Vec::new(),
        };
        let documentation = entry.documentation;
        DescribeConfigsResourceResult::default()
            .with_name(StrBytes::from_string(entry.name))
            .with_value(entry.value.map(StrBytes::from_string))
            .with_read_only(entry.read_only)
            .with_config_source(entry.source.wire())
            .with_is_sensitive(entry.sensitive)
            .with_synonyms(synonyms)
            .with_config_type(config_type)
            .with_documentation(
                self.documentation.then(|| StrBytes::from_static_str(documentation)),
            )
    }
}
