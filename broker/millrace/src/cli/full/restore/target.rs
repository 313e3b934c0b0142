//! What a restore knows of the cluster that it loads.

use std::collections::BTreeMap;
use std::error::Error;

use client::{Client, ClientError, ConfigEntry, ConfigResource, Configs, ErrorCode};
use config::BrokerValues;
use remote_log::{CatalogTopic, TopicCatalog, TopicId};

/// Config keys with their values.
pub(super) type Values = BTreeMap<String, String>;

/// The cluster's id and topics. A command that needs no cluster has the default.
#[derive(Default)]
pub(super) struct Target {
    pub id: Option<String>,
    pub topics: BTreeMap<String, TopicId>,
}

impl Target {
    pub fn fetch(args: Option<&cli::LoadArgs>) -> Result<Target, Box<dyn Error>> {
        let Some(args) = args else { return Ok(Target::default()) };
        let mut client = connect(args)?;
        let topics = client.topics()?.into_iter().filter(|it| !it.internal);
        let topics = topics.map(|it| (it.name, *it.id.as_bytes())).collect();
        Ok(Target { id: client.cluster_id()?, topics })
    }

    /// Whether it has this very topic, and not only its name.
    pub fn has(&self, topic: &CatalogTopic) -> bool {
        self.topics.get(&topic.name) == Some(&topic.id)
    }

    /// Whether it is the cluster that wrote the catalog.
    pub fn wrote(&self, catalog: &TopicCatalog) -> bool {
        self.id.as_ref() == Some(&catalog.cluster_id)
    }
}

pub(super) fn connect(args: &cli::LoadArgs) -> Result<Client, String> {
    args.client().map_err(|error| format!("{error:#}"))
}

/// A live node, with its configs as it describes them.
pub(super) struct TargetNode {
    pub id: i32,
    pub rack: Option<String>,
    pub configs: Vec<ConfigEntry>,
}

impl TargetNode {
    /// All live nodes; none if the user may not read their configs.
    pub fn fetch_all(cluster: &mut Client) -> Result<Vec<TargetNode>, ClientError> {
        let nodes = cluster.live_nodes()?.into_iter().map(|node| {
            let configs = Configs::of(cluster).describe(&ConfigResource::Broker(node.id))?;
            Ok(TargetNode { id: node.id, rack: node.rack, configs })
        });
        match nodes.collect::<Result<_, ClientError>>() {
            Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
                Ok(Vec::new())
            }
            nodes => nodes,
        }
    }

    /// Its effective values once these dynamic configs of the cluster and of the node are added.
    pub fn values_with(&self, of_cluster: &Values, of_node: &Values) -> BrokerValues {
        let layer = |is_own: bool, added: &Values| {
            let entries = self.configs.iter().filter(|it| (it.source == "node") == is_own);
            let entries = entries.filter_map(|it| Some((it.name.clone(), it.value.clone()?)));
            Values::from_iter(entries.chain(added.clone()))
        };
        let mut values = BrokerValues::default();
        values.set_dynamic(&layer(false, of_cluster), &layer(true, of_node));
        values
    }
}
