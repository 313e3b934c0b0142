//! Access to transactional ids, through their coordinators, and to transaction markers.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use cluster::ChangeError;
use context::Sharded;
use coordinator_core::Marker;
use futures_util::future::join_all;
use limiter::Requester;
use metadata::staleness::working_leader;
use metadata::{FormatVersion, PartitionPlacement};
use protocol::coverage::Coverage;
use security::{Operation, Resource};
use transaction_coordinator::{self as txn, ListFilter, Listing, Reply, Request, TransactionError};
use transactions::{MarkerError, MarkerWriter, TRANSACTIONS_TOPIC, TransactionShard};

use super::{Authorized, Cluster, Denied, Partition, RequestContext};
use crate::shard::ApiShard;

/// A transactional id, which need not exist.
pub struct Transaction<'a> {
    coordinators: Rc<TransactionShard>,
    requester: Requester,
    id: &'a str,
}

fn coordinators(shard: &ApiShard) -> Rc<TransactionShard> {
    shard.transactions.coordinators.clone()
}

impl RequestContext {
    /// Checks an operation on a transactional id.
    pub fn transaction<'a>(
        &self,
        operation: Operation,
        id: &'a str,
    ) -> Result<Authorized<Transaction<'a>>, Denied> {
        let id = self.transactional_id(operation, id)?;
        let (coordinators, requester) = (coordinators(&self.shard), self.requester());
        Ok(id.map(|id| Transaction { coordinators, requester, id }))
    }

    /// Whether every node supports transactions.
    pub fn has_transactions(&self) -> bool {
        self.shard.image().format_version() >= FormatVersion::V3
    }

    /// Creates the topic of the transaction coordinators, unless it exists.
    pub async fn ensure_transactions_topic(&self) -> Result<(), ChangeError> {
        coordinators(&self.shard).ensure_topic().await
    }

    /// The transactional ids on this node that pass `filter` and that the client may describe.
    pub async fn list_transactions(
        &self,
        filter: ListFilter,
    ) -> Result<Vec<Listing>, TransactionError> {
        let may_describe =
            |id: &str| self.allows(Operation::Describe, Resource::transactional_id(id));
        self.list_transactions_where(filter, may_describe).await
    }

    /// The partitions of `topic` in the transactions of these producers, whatever their ids; `None`
    /// unless the client may read the topic. Such a client sees those transactions open anyway.
    pub async fn transaction_coverage(
        &self,
        topic: &str,
        producer_ids: BTreeSet<i64>,
    ) -> Result<Option<Coverage>, TransactionError> {
        if !self.allows(Operation::Read, Resource::topic(topic)) {
            return Ok(None);
        }
        let leaders = self.coordinator_leaders();
        let filter = ListFilter { producer_ids: Some(producer_ids), ..ListFilter::default() };
        let mut covered = Vec::new();
        for listing in self.list_transactions_where(filter, |_| true).await? {
            let (coordinators, requester) = (coordinators(&self.shard), self.requester());
            let id = &*listing.transactional_id;
            match (Transaction { coordinators, requester, id }).describe().await {
                Ok(found) => {
                    let partitions = found.partitions.get(topic).into_iter().flatten();
                    covered.extend(partitions.map(|index| (found.producer.id, *index)));
                }
                Err(TransactionError::TransactionalIdNotFound) => {}
                Err(error) => return Err(error),
            }
        }
        match self.coordinator_leaders() == leaders {
            true => Ok(Some(Coverage { leaders, covered })),
            false => Err(TransactionError::CoordinatorNotAvailable),
        }
    }

    fn coordinator_leaders(&self) -> Vec<Option<i32>> {
        let image = self.shard.image();
        let Some(topic) = image.topic(TRANSACTIONS_TOPIC) else { return Vec::new() };
        let placements = (0..).map_while(|index| image.placement(topic, index));
        placements.map(|it| working_leader(&image, &it).map(|leader| leader.0)).collect()
    }

    async fn list_transactions_where(
        &self,
        filter: ListFilter,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<Vec<Listing>, TransactionError> {
        let (shard, request) = (coordinators(&self.shard), Request::List(Arc::new(filter)));
        let calls = self.own_shards().map(|to| {
            let request = request.clone();
            shard.on(to, move |there| async move { there.call_local_coordinators(request).await })
        });
        let mut listings = Vec::new();
        for response in join_all(calls).await.into_iter().flatten() {
            match response.flatten() {
                Ok(Reply::Listed(listed)) => {
                    listings
                        .extend(listed.into_iter().filter(|it| is_wanted(&it.transactional_id)));
                    runtime::task::yield_if_slice_used().await;
                }
                Ok(other) => unreachable!("{other:?} is not a list of transactions"),
                // The partition has moved to another node, which lists it.
                Err(TransactionError::NotCoordinator) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(listings)
    }

    /// Writes markers to partitions that this node leads. The results are in the order given.
    pub async fn write_markers(
        &self,
        markers: Vec<(Authorized<Partition>, Marker)>,
    ) -> Vec<Result<(), MarkerError>> {
        self.scatter(markers, |there, markers| {
            there.shard.router.service::<MarkerWriter>().write(markers)
        })
        .await
    }
}

impl<'a> Transaction<'a> {
    /// Any transactional id, for a client that acts as a node of the cluster.
    pub fn of_cluster(cluster: &Cluster<'_>, id: &'a str) -> Authorized<Transaction<'a>> {
        let coordinators = coordinators(cluster.shard());
        Authorized(Transaction { coordinators, requester: Requester::default(), id })
    }

    /// Runs an operation in the id's coordinator.
    pub async fn operate(&self, operation: txn::Operation) -> txn::Response {
        self.call(Request::Operate(self.id.into(), operation)).await
    }

    /// The id's producer and its current or last transaction.
    pub async fn describe(&self) -> Result<txn::Transaction, TransactionError> {
        match self.call(Request::Describe(self.id.into())).await? {
            Reply::Described(transaction) => Ok(transaction),
            other => unreachable!("{other:?} is not a transaction"),
        }
    }

    /// The partition whose leader coordinates the id, once its topic exists.
    pub fn coordinator(&self) -> Option<PartitionPlacement> {
        self.coordinators.placement_of(self.id)
    }

    async fn call(&self, request: Request) -> txn::Response {
        if self.id.is_empty() {
            return Err(TransactionError::InvalidTransactionalId);
        }
        if self.coordinators.images.current().format_version() < FormatVersion::V3 {
            return Err(TransactionError::CoordinatorNotAvailable);
        }
        self.coordinators
            .call_coordinator_for(self.requester.clone(), self.id, request)
            .await
            .flatten()
    }
}
