//! The node's receiver of client telemetry, on shard 0. Requests are rare enough for one shard.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;

use config::TelemetryConfig;
use context::NodeContext;
use metadata::{ConfigResource, Image};
use runtime::sync::Semaphore;
use runtime::task::{compute, yield_if_slice_used};
use telemetry::{Limits, Receiver, Rule, Subscriptions};

type Configs = BTreeMap<String, String>;

/// A receiver that follows the subscriptions in the metadata.
pub struct ClientTelemetry {
    pub receiver: RefCell<Receiver>,
    /// The result for the configs of each subscription; `None` if they exceed a limit.
    rules: RefCell<BTreeMap<Configs, Option<Arc<Rule>>>>,
    /// The version of the image whose subscriptions the receiver has.
    image_version: Cell<Option<u64>>,
    updating: Semaphore,
}

impl ClientTelemetry {
    /// A receiver that exports to the node's metrics.
    pub fn new(node: &NodeContext) -> ClientTelemetry {
        let TelemetryConfig { payload_bytes_max, .. } = TelemetryConfig::of(&node.config.values);
        let limits = Limits {
            payload_bytes_max,
            series: node.pools.telemetry_series.clone(),
            instances: node.pools.telemetry_instances.clone(),
        };
        let receiver = Receiver::new(limits, node.metrics.client_series.clone());
        ClientTelemetry {
            receiver: RefCell::new(receiver),
            rules: RefCell::default(),
            image_version: Cell::new(None),
            updating: Semaphore::new(1),
        }
    }

    /// Gives the receiver the subscriptions of the current image. Each new one is compiled in its
    /// own job on the compute thread.
    pub async fn update(&self, current_image: impl FnOnce() -> Arc<Image>) {
        let _permit = self.updating.acquire(1).await;
        let image = current_image();
        if self.image_version.get() == Some(image.version) {
            return;
        }
        let (mut subscriptions, mut rules) = (Subscriptions::default(), BTreeMap::new());
        for configs in subscription_configs(&image) {
            let known = self.rules.borrow().get(configs).cloned();
            let (is_new, owned) = (known.is_none(), configs.clone());
            let rule = match known {
                Some(rule) => rule,
                None => compute(move || Rule::compile(&owned).map(Arc::new)).await,
            };
            let rule = rule.filter(|rule| subscriptions.add(rule));
            if is_new && rule.is_none() {
                tracing::warn!(
                    "ignoring a subscription to client metrics whose patterns are too complex; \
                     simplify its match config"
                );
            }
            rules.insert(configs.clone(), rule);
            yield_if_slice_used().await;
        }
        self.receiver.borrow_mut().subscriptions = subscriptions;
        self.rules.replace(rules);
        self.image_version.set(Some(image.version));
    }
}

/// The configs of each subscription to client metrics.
pub fn subscription_configs(image: &Image) -> impl Iterator<Item = &BTreeMap<String, String>> {
    let stored = image.configs.range(ConfigResource::ClientMetrics(String::new())..);
    let stored = stored.take_while(|(it, _)| matches!(it, ConfigResource::ClientMetrics(_)));
    stored.map(|(_, configs)| configs).filter(|configs| !configs.is_empty())
}
