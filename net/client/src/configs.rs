//! Reads and changes the configs of topics, nodes and groups (DescribeConfigs and
//! IncrementalAlterConfigs).

use crate::client::{Client, retry};
use crate::connection::Connection;
use crate::error::ClientError;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use protocol::{ErrorCode, StrBytes};
use std::fmt;

const SET: i8 = 0;
const DELETE: i8 = 1;

/// What a config belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConfigResource {
    Topic(String),
    Broker(i32),
    /// The dynamic defaults of all nodes.
    BrokerDefaults,
    /// The log levels of a node.
    BrokerLogger(i32),
    Group(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConfigEntry {
    pub name: String,
    /// `None` if the value is null or sensitive.
    pub value: Option<String>,
    /// Where the value is set: `topic`, `node`, `cluster`, `file`, `default`, `logger`, `group` or
    /// `unknown`.
    pub source: &'static str,
    pub is_sensitive: bool,
    pub is_read_only: bool,
}

/// The config requests of a client.
pub struct Configs<'a> {
    client: &'a mut Client,
}

impl<'a> Configs<'a> {
    pub fn of(client: &'a mut Client) -> Self {
        Self { client }
    }

    /// All configs of a resource, defaults included, sorted by name.
    pub fn describe(&mut self, resource: &ConfigResource) -> Result<Vec<ConfigEntry>, ClientError> {
        let entry = |config: DescribeConfigsResourceResult| ConfigEntry {
            name: config.name.to_string(),
            value: config.value.map(|value| value.to_string()),
            source: source_name(config.config_source),
            is_sensitive: config.is_sensitive,
            is_read_only: config.read_only,
        };
        let mut entries = Vec::from_iter(self.request(resource, None)?.into_iter().map(entry));
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }

    /// The value that a key has on a node without dynamic configs: that of its file, or the default.
    pub fn static_value(&mut self, node: i32, key: &str) -> Result<Option<String>, ClientError> {
        let configs = self.request(&ConfigResource::Broker(node), Some(key))?;
        let mut synonyms = configs.into_iter().flat_map(|config| config.synonyms);
        let found = synonyms.find(|it| matches!(source_name(it.source), "file" | "default"));
        Ok(found.and_then(|it| it.value).map(|value| value.to_string()))
    }

    /// All configs, or one with its synonyms.
    fn request(
        &mut self,
        resource: &ConfigResource,
        key: Option<&str>,
    ) -> Result<Vec<DescribeConfigsResourceResult>, ClientError> {
        let (kind, name) = resource.on_the_wire();
        let requested = DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(name)
            .with_configuration_keys(key.map(|key| vec![StrBytes::from_string(key.to_owned())]));
        let request = DescribeConfigsRequest::default()
            .with_resources(vec![requested])
            .with_include_synonyms(key.is_some());
        self.check_node(resource)?;
        let response = retry(|| self.connection(resource)?.call(&request))?;
        let mut configs = Vec::new();
        for result in response.results {
            resource.check("read", result.error_code, result.error_message.as_deref())?;
            configs.extend(result.configs);
        }
        Ok(configs)
    }

    /// Sets keys, and deletes those without a value. All changes apply, or none does.
    pub fn alter(
        &mut self,
        resource: &ConfigResource,
        changes: &[(String, Option<String>)],
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let configs = changes.iter().map(|(key, value)| {
            AlterableConfig::default()
                .with_name(StrBytes::from_string(key.clone()))
                .with_config_operation(if value.is_some() { SET } else { DELETE })
                .with_value(value.clone().map(StrBytes::from_string))
        });
        let (kind, name) = resource.on_the_wire();
        let altered = AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(name)
            .with_configs(configs.collect());
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(vec![altered])
            .with_validate_only(validate_only);
        self.check_node(resource)?;
        let response = retry(|| self.connection(resource)?.call(&request))?;
        response.responses.iter().try_for_each(|result| {
            resource.check("change", result.error_code, result.error_message.as_deref())
        })
    }

    /// Only a node itself serves its configs, so it must be alive.
    fn check_node(&mut self, resource: &ConfigResource) -> Result<(), ClientError> {
        let Some(id) = resource.node() else { return Ok(()) };
        if self.client.live_nodes()?.iter().any(|node| node.id == id) {
            return Ok(());
        }
        Err(ClientError::Refused {
            what: format!("reach node {id}"),
            code: ErrorCode::BrokerNotAvailable,
            reason: "no live node has that id; `millrace cluster nodes` lists them".to_owned(),
        })
    }

    fn connection(&mut self, resource: &ConfigResource) -> Result<&mut Connection, ClientError> {
        match resource.node() {
            Some(id) => self.client.node(id),
            None => self.client.any(),
        }
    }
}

impl ConfigResource {
    fn on_the_wire(&self) -> (i8, StrBytes) {
        let (kind, name) = match self {
            Self::Topic(name) => (2, name.clone()),
            Self::Broker(id) => (4, id.to_string()),
            Self::BrokerDefaults => (4, String::new()),
            Self::BrokerLogger(id) => (8, id.to_string()),
            Self::Group(name) => (32, name.clone()),
        };
        (kind, StrBytes::from_string(name))
    }

    fn node(&self) -> Option<i32> {
        match self {
            Self::Broker(id) | Self::BrokerLogger(id) => Some(*id),
            _ => None,
        }
    }

    fn check(&self, verb: &str, code: i16, message: Option<&str>) -> Result<(), ClientError> {
        match self {
            Self::Topic(topic) if code == ErrorCode::UnknownTopicOrPartition.code() => {
                Err(ClientError::NoTopic { topic: topic.clone() })
            }
            _ => {
                ClientError::check(|| format!("{verb} the configuration of {self}"), code, message)
            }
        }
    }
}

impl fmt::Display for ConfigResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(name) => write!(f, "topic {name}"),
            Self::Broker(id) => write!(f, "node {id}"),
            Self::BrokerDefaults => f.write_str("the cluster"),
            Self::BrokerLogger(id) => write!(f, "the loggers of node {id}"),
            Self::Group(name) => write!(f, "group {name}"),
        }
    }
}

/// Kafka's `DescribeConfigsResponse.ConfigSource`.
fn source_name(source: i8) -> &'static str {
    match source {
        1 => "topic",
        2 => "node",
        3 => "cluster",
        4 => "file",
        5 => "default",
        6 => "logger",
        8 => "group",
        _ => "unknown",
    }
}
