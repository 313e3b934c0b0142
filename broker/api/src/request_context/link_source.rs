//! What the old site of a promoted link may learn when it reverses that link. It takes Read on each
//! topic, which the link needs anyway.

use cluster_link::LinkError;
use metadata::Topic;
use security::{Operation, Resource};

use super::RequestContext;

impl RequestContext {
    /// The entries for the readable topics that were promoted from the cluster with this id.
    pub async fn describe_promotions(&self, cluster_id: &str) -> Vec<(&'static str, String)> {
        let image = self.shard.image();
        cluster_link::describe_promotions(&image, cluster_id, |it| self.may_read(it)).await
    }

    /// The summary of batches that each key asks for, if its topic is readable.
    pub async fn describe_batches(
        &self,
        keys: Vec<&str>,
    ) -> Result<Vec<Option<String>>, LinkError> {
        cluster_link::describe_batches(&self.shard.links, keys, &|it| self.may_read(it)).await
    }

    fn may_read(&self, topic: &Topic) -> bool {
        self.allows(Operation::Read, Resource::topic(&topic.name))
    }
}
