//! The node's receiver of client telemetry, on shard 0. Requests are rare enough for one shard.

use std::collections::BTreeMap;

use config::TelemetryConfig;
use context::NodeContext;
use metadata::{ConfigResource, Image};
use telemetry::{Limits, Receiver, Subscriptions};

/// A receiver that follows the subscriptions in the metadata.
pub struct ClientTelemetry {
    receiver: Receiver,
    /// The configs that the receiver's subscriptions were compiled from.
    configs: Vec<BTreeMap<String, String>>,
    /// The version of the last image that `configs` were compared with.
    image_version: Option<u64>,
}

impl ClientTelemetry {
    /// A receiver that exports to the node's metrics.
    pub fn new(node: &NodeContext) -> ClientTelemetry {
        let TelemetryConfig { payload_bytes_max, series_max } =
            TelemetryConfig::of(&node.config.values);
        let limits = Limits { payload_bytes_max, series_max };
        let receiver = Receiver::new(limits, node.metrics.client_series.clone());
        ClientTelemetry { receiver, configs: Vec::new(), image_version: None }
    }

    /// The receiver, with the subscriptions of `image`.
    pub fn receiver(&mut self, image: &Image) -> &mut Receiver {
        if self.image_version.replace(image.version) != Some(image.version)
            && !subscription_configs(image).eq(&self.configs)
        {
            self.configs = subscription_configs(image).cloned().collect();
            self.receiver.subscriptions = Subscriptions::compile(self.configs.iter());
        }
        &mut self.receiver
    }
}

/// The configs of each subscription to client metrics.
pub fn subscription_configs(image: &Image) -> impl Iterator<Item = &BTreeMap<String, String>> {
    let stored = image.configs.range(ConfigResource::ClientMetrics(String::new())..);
    let stored = stored.take_while(|(it, _)| matches!(it, ConfigResource::ClientMetrics(_)));
    stored.map(|(_, configs)| configs).filter(|configs| !configs.is_empty())
}
