//! Access to the claims of partitions, on the shards that lead them.

use std::pin::pin;
use std::time::Duration;

use context::Sharded;
use futures_util::future::{select, select_all};
use protocol::claim::ClaimRequest;
use replica::ClaimResult;

use super::{Authorized, ByShard, Partition, RequestContext};

impl RequestContext {
    /// Serves claim requests, and waits up to `wait` for their commits. A claim that they take or
    /// keep is free once this connection closes.
    pub async fn serve_claims(
        &self,
        requests: Vec<(Authorized<Partition>, ClaimRequest)>,
        wait: Duration,
    ) -> Vec<ClaimResult> {
        let connection = self.connection.id.0;
        self.shard.replicas.claims.watch_connection(connection);
        self.stay_on_shard();

        self.scatter(requests, move |replicas, requests| async move {
            replicas.claims.serve(&requests, connection, wait).await
        })
        .await
    }

    /// Returns when one of the claims is free, after `wait`, or when the client is gone.
    pub async fn wait_for_free_claim(
        &self,
        partitions: impl Iterator<Item = Authorized<Partition>>,
        wait: Duration,
    ) {
        let mut by_shard = ByShard::default();
        partitions.for_each(|partition| by_shard.push(partition, partition.id));
        if by_shard.shards() == 0 {
            return;
        }

        let waits = by_shard.0.into_iter().map(|(to, ids)| {
            Box::pin(self.shard.on(to, move |there| async move {
                there.replicas.claims.wait_until_free(&ids, wait).await;
            }))
        });
        select(select_all(waits), pin!(self.connection.gone())).await;
    }
}
