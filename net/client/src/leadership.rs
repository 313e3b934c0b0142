//! Maintenance of nodes, pins of leaders to racks, and the leaders of single partitions. Only
//! Millrace serves these requests.

use std::collections::BTreeMap;
use std::str::FromStr;

use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use protocol::{ErrorCode, StrBytes, leadership as keys};

use crate::client::{Client, retry};
use crate::error::ClientError;

/// What a node knows about the leadership in its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeadershipOverview {
    pub nodes_in_maintenance: Vec<i32>,
    pub metadata_leader: Option<i32>,
    pub format_version: Option<u8>,
}

/// What stopping a node would mean now.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MaintenanceStatus {
    pub is_enabled: bool,
    /// The partitions that it leads, although another node could.
    pub partitions_led: usize,
    /// Whether it leads the metadata group, although another node could.
    pub leads_metadata: bool,
    /// Whether it is one of fewer than three metadata voters.
    pub is_needed_by_quorum: bool,
    /// Its partitions that tolerate the loss of no replica.
    pub intolerant_partitions: Vec<String>,
    /// The majority that stopping it would cost, as a sentence.
    pub obstacle: Option<String>,
}

/// The calls that decide which nodes lead.
pub struct Leadership<'a>(&'a mut Client);

/// The keys and values of a described resource.
#[derive(Default)]
struct Entries(Vec<(String, String)>);

impl Entries {
    fn all<T: FromStr>(&self, key: &str) -> impl Iterator<Item = T> {
        self.0.iter().filter(move |(name, _)| name == key).filter_map(|(_, it)| it.parse().ok())
    }

    fn get<T: FromStr>(&self, key: &str) -> Option<T> {
        self.all(key).next()
    }
}

impl<'a> Leadership<'a> {
    pub fn of(client: &'a mut Client) -> Leadership<'a> {
        Leadership(client)
    }

    /// Empty if the broker does not know the request, or the client may not make it.
    pub fn overview(&mut self) -> Result<LeadershipOverview, ClientError> {
        let entries = self.describe_if_served("")?;
        Ok(LeadershipOverview {
            nodes_in_maintenance: entries.all(keys::NODE_IN_MAINTENANCE).collect(),
            metadata_leader: entries.get(keys::METADATA_LEADER),
            format_version: entries.get(keys::FORMAT_VERSION),
        })
    }

    /// The racks of each pinned topic, in order of preference. Empty like [`Self::overview`].
    pub fn pins(&mut self) -> Result<BTreeMap<String, Vec<String>>, ClientError> {
        let pins = self.describe_if_served(keys::PINS)?.0.into_iter();
        Ok(pins.map(|(topic, it)| (topic, it.split(',').map(str::to_owned).collect())).collect())
    }

    /// What stopping a node would mean, whether or not it is in maintenance.
    pub fn maintenance_status(&mut self, node: i32) -> Result<MaintenanceStatus, ClientError> {
        let entries = self.describe(&node.to_string(), || format!("describe node {node}"))?;
        Ok(MaintenanceStatus {
            is_enabled: entries.get(keys::MAINTENANCE).unwrap_or_default(),
            partitions_led: entries.get(keys::PARTITIONS_LED).unwrap_or_default(),
            leads_metadata: entries.get(keys::LEADS_METADATA).unwrap_or_default(),
            is_needed_by_quorum: entries.get(keys::NEEDED_BY_QUORUM).unwrap_or_default(),
            intolerant_partitions: entries.all(keys::INTOLERANT_PARTITION).collect(),
            obstacle: entries.get(keys::OBSTACLE),
        })
    }

    /// Begins or ends the maintenance of a node. Does not wait for its leadership to move.
    pub fn set_maintenance(&mut self, node: i32, is_enabled: bool) -> Result<(), ClientError> {
        let verb = if is_enabled { "enable" } else { "disable" };
        let what = || format!("{verb} the maintenance of node {node}");
        self.alter(node, &[(keys::MAINTENANCE, &is_enabled.to_string())], what)
    }

    /// Begins to make `node` the leader and the preferred leader of one partition.
    pub fn transfer(&mut self, topic: &str, partition: i32, node: i32) -> Result<(), ClientError> {
        let what = || format!("transfer the leadership of {topic}-{partition}");
        self.alter(node, &[(keys::TOPIC, topic), (keys::PARTITION, &partition.to_string())], what)
    }

    fn describe_if_served(&mut self, name: &str) -> Result<Entries, ClientError> {
        use ErrorCode::{ClusterAuthorizationFailed, InvalidRequest};
        match self.describe(name, || "describe the leadership".to_owned()) {
            Err(it) if matches!(it.code(), Some(InvalidRequest | ClusterAuthorizationFailed)) => {
                Ok(Entries::default())
            }
            described => described,
        }
    }

    fn describe(&mut self, name: &str, what: impl Fn() -> String) -> Result<Entries, ClientError> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(keys::RESOURCE_TYPE)
            .with_resource_name(text(name));
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        retry(|| {
            let mut entries = Vec::new();
            for result in self.0.any()?.call(&request)?.results {
                ClientError::check(&what, result.error_code, result.error_message.as_deref())?;
                entries.extend(result.configs.iter().map(|it| {
                    (it.name.to_string(), it.value.as_deref().unwrap_or_default().to_owned())
                }));
            }
            Ok(Entries(entries))
        })
    }

    /// Every change may be repeated, so it is retried.
    fn alter(
        &mut self,
        node: i32,
        entries: &[(&str, &str)],
        what: impl Fn() -> String,
    ) -> Result<(), ClientError> {
        let config = |(key, value): &(&str, &str)| {
            AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)))
        };
        let resource = AlterConfigsResource::default()
            .with_resource_type(keys::RESOURCE_TYPE)
            .with_resource_name(text(&node.to_string()))
            .with_configs(entries.iter().map(config).collect());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        retry(|| {
            let results = self.0.any()?.call(&request)?.responses;
            results.iter().try_for_each(|it| {
                ClientError::check(&what, it.error_code, it.error_message.as_deref())
            })
        })
    }
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
