//! Access to the receiver of client telemetry. As in Kafka, every client may use it.

use context::Sharded;
use metadata::TopicId;
use runtime::shards::ShardId;
use telemetry::{Client, Receiver};

use super::RequestContext;
use crate::client_telemetry::subscription_configs;

impl RequestContext {
    /// Whether the cluster has a subscription to client metrics.
    pub fn has_telemetry_subscriptions(&self) -> bool {
        subscription_configs(&self.shard.image()).next().is_some()
    }

    /// Runs `serve` with the receiver, the sender of this request and the wall-clock time.
    pub async fn telemetry<T: Send + 'static>(
        &self,
        instance_id: [u8; 16],
        serve: impl FnOnce(&mut Receiver, &Client, i64) -> T + Send + 'static,
    ) -> T {
        let (software_name, software_version) =
            self.connection.client_software.get().cloned().unwrap_or_default();
        let client = Client {
            // Kafka prints all of its UUIDs alike.
            instance_id: TopicId(instance_id).to_string(),
            user: self.identity.principal.quota_user().to_owned(),
            client_id: self.header.client_id().to_owned(),
            software_name,
            software_version,
            source_address: self.connection.peer.ip().to_canonical().to_string(),
            source_port: self.connection.peer.port().to_string(),
        };
        let served = self.shard.on(ShardId(0), move |there| async move {
            there.telemetry.update(|| there.image()).await;
            let mut receiver = there.telemetry.receiver.borrow_mut();
            serve(&mut receiver, &client, runtime::time::wall_clock_ms())
        });
        served.await
    }
}
