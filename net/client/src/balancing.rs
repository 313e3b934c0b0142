//! Moves between shards, and the balancer's report. Only Millrace serves these.

use crate::client::Client;
use crate::error::ClientError;
use crate::placement::Assigned;
use protocol::balancing::{self, Query};

/// The requests about shards and load. Each query returns JSON, whose fields
/// `docs/operate/balancing.md` lists, or `None` if the broker does not know it.
pub struct Balancing<'a>(&'a mut Client);

impl<'a> Balancing<'a> {
    pub fn new(client: &'a mut Client) -> Balancing<'a> {
        Balancing(client)
    }

    /// How many partitions are moving between nodes or shards.
    pub fn progress(&mut self) -> Result<Option<Vec<u8>>, ClientError> {
        self.query(Query::Progress, "count the partitions that are moving")
    }

    /// The moves that would spread every topic over the shards of its nodes.
    pub fn shard_plan(&mut self) -> Result<Option<Vec<u8>>, ClientError> {
        self.query(Query::ShardPlan, "plan the moves between shards")
    }

    /// The balancer's state and plan, and the load of all nodes and shards.
    pub fn report(&mut self) -> Result<Option<Vec<u8>>, ClientError> {
        self.query(Query::Balancer, "describe the balancer")
    }

    /// Reassigns each partition to its replicas and its shard. Returns once the moves have started.
    pub fn move_to_shards(&mut self, wanted: &[(Assigned, i16)]) -> Result<(), ClientError> {
        // The request lists its topics by name.
        let mut sorted: Vec<_> = wanted.iter().collect();
        sorted.sort_by(|(one, _), (other, _)| one.topic.cmp(&other.topic));
        let shards: Vec<i16> = sorted.iter().map(|(_, shard)| *shard).collect();
        let partitions =
            sorted.iter().map(|(it, _)| (it.topic.as_str(), it.partition, Some(&it.replicas)));
        self.0.alter(partitions, &shards)
    }

    fn query(&mut self, query: Query, what: &str) -> Result<Option<Vec<u8>>, ClientError> {
        let response = self.0.ask(&query.request())?;
        let message = response.error_message.as_ref().map(ToString::to_string);
        ClientError::check(|| what.to_owned(), response.error_code, message.as_deref())?;
        Ok(balancing::result(&response).map(|json| json.to_vec()))
    }
}
