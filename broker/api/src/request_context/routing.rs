//! How a request's connection relates to the shards: which brokers its client sees, which
//! partitions its port serves, and whether it should move.

use context::Sharded;
use metadata::{ClientListener, NodeId, broker_id};
use protocol::ErrorCode;
use runtime::shards::ShardId;
use server::{Entrance, ReadPace, ShardAffinity};

use super::{Authorized, AuthorizedTopic, ByShard, Partition, RequestContext};
use crate::connection_moves::Traffic;
use crate::fetch::session_migration::claim_free_slots;

impl RequestContext {
    /// The source of the broker ids and addresses in the response.
    pub fn client_listener(&self) -> ClientListener<'_> {
        let connection = &self.connection;
        let shows_shards = connection.entrance != Entrance::InProcess;
        let config = self.config();
        match config.socket_listeners.iter().find(|it| *it.name == *connection.listener) {
            None => ClientListener { name: &connection.listener, socket: None, shows_shards },
            Some(socket) => ClientListener {
                name: config.listeners.first().map_or("", |first| first.name.as_str()),
                socket: Some(&socket.advertised),
                shows_shards,
            },
        }
    }

    /// This shard, if the client connected to its shard-direct port.
    pub fn direct_shard(&self) -> Option<ShardId> {
        (self.connection.entrance == Entrance::ShardPort).then_some(self.shard.id)
    }

    /// The id of the broker that the client is connected to.
    pub fn own_broker_id(&self) -> NodeId {
        broker_id(self.shard.node.node_id(), self.direct_shard().unwrap_or(ShardId(0)))
    }

    /// The shards that make up that broker. Clients add up the listings of all brokers.
    pub fn own_shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        let only = self.direct_shard();
        self.shard.shards().filter(move |shard| only.is_none_or(|only| only == *shard))
    }

    /// Whether the client must send its writes and reads of a partition to the port of another
    /// shard. Serving them here would leave it on the wrong port until its next metadata refresh.
    pub fn redirects(&self, partition: &Partition) -> bool {
        let redirects = self.direct_shard().is_some_and(|shard| shard != partition.shard);
        if redirects {
            self.metrics().shard_direct_redirects.add(1);
        }
        redirects
    }

    /// The partition that a Produce or Fetch request names, if this port serves it.
    pub fn locate(
        &self,
        topic: &AuthorizedTopic<'_>,
        index: i32,
    ) -> Result<Authorized<Partition>, ErrorCode> {
        let partition = topic.partition(index).ok_or(ErrorCode::UnknownTopicOrPartition)?;

        let is_redirected = self.redirects(&partition);
        if is_redirected {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        Ok(partition)
    }

    /// Counts a request that writes or reads `parts`, and moves the connection if that is due.
    pub fn record_traffic<P>(&self, parts: &ByShard<P>) {
        let RequestContext { shard, connection, .. } = self;
        if shard.count == 1 || parts.0.is_empty() {
            return;
        }

        let crosses_shards = parts.0.iter().any(|(owner, _)| *owner != shard.id);
        if crosses_shards {
            shard.metrics.cross_shard_requests.add(1);
        }

        let may_move =
            connection.entrance == Entrance::SharedPort && shard.node.config.moves_connections;
        if !may_move {
            return;
        }

        // The request's owner is the shard with more than half of its parts, if there is one.
        let total: usize = parts.0.iter().map(|(_, parts)| parts.len()).sum();
        let owner = parts.0.iter().find(|(_, parts)| 2 * parts.len() > total).map(|it| it.0);
        let busy = |of: ShardId| {
            let load = shard.node.metrics.shards[of.index()].load.get();
            load.map(|load| load.busy()).unwrap_or_default()
        };
        let is_slow = connection.read_pace() == ReadPace::Slow;
        let traffic = Traffic { here: shard.id, owner, is_slow };

        // Not the time of receipt: a fetch is counted after its wait.
        let now = runtime::time::Instant::now();
        connection.update_affinity(|it| shard.move_policy.record(it, traffic, now, busy));
    }

    /// Prepares this shard for a new fetch session.
    pub fn claim_fetch_session_slots(&self) {
        claim_free_slots(&self.shard);
    }

    /// Keeps the connection here for the requests in flight, which need state of this shard.
    pub fn stay_on_shard(&self) {
        self.connection.update_affinity(ShardAffinity::reset);
    }
}
