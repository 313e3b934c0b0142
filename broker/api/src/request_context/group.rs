//! Access to groups, through their coordinators.

use cluster::ChangeError;
use context::Sharded;
use futures_util::future::join_all;
use group_coordinator::{GroupError, Request, Response};
use metadata::PartitionPlacement;
use runtime::task::yield_if_slice_used;
use security::{Operation, Resource};
use server::MemoryPermit;

use super::{Authorized, Denied, RequestContext};

/// A group, which need not exist.
pub struct Group<'a> {
    ctx: &'a RequestContext,
    id: &'a str,
}

impl RequestContext {
    /// Checks an operation on a group.
    pub fn group<'a>(
        &'a self,
        operation: Operation,
        id: &'a str,
    ) -> Result<Authorized<Group<'a>>, Denied> {
        self.authorize(operation, Resource::group(id), Group { ctx: self, id })
    }

    /// Creates the topic of the group coordinators, unless it exists.
    pub async fn ensure_offsets_topic(&self) -> Result<(), ChangeError> {
        self.shard.groups.ensure_topic().await
    }

    /// Asks every coordinator of this broker for its groups, and keeps those that the client may see:
    /// all with DESCRIBE on the cluster, otherwise those that it may describe.
    pub async fn list_groups(
        &self,
        request: group_coordinator::ListGroupsRequest,
    ) -> Vec<Result<Response, GroupError>> {
        let calls = self.own_shards().map(|to| {
            let request = Request::ListGroups(request.clone());
            self.shard.on(to, move |there| async move {
                there.groups.call_local_coordinators(request).await
            })
        });
        let mut responses: Vec<_> = join_all(calls).await.into_iter().flatten().collect();
        if !self.allows(Operation::Describe, Resource::CLUSTER) {
            for response in &mut responses {
                yield_if_slice_used().await;
                if let Ok(Response::ListGroups(listed)) = response {
                    let is_visible =
                        |id: &str| self.allows(Operation::Describe, Resource::group(id));
                    listed.groups.retain(|group| is_visible(&group.group_id));
                }
            }
        }
        responses
    }
}

impl Group<'_> {
    /// Sends a request to the group's coordinator.
    pub async fn call(&self, request: Request) -> Result<Response, GroupError> {
        self.ctx.shard.groups.call_coordinator_for(self.ctx.requester(), self.id, request).await
    }

    /// Like [`Group::call`], for requests that may wait for a whole rebalance. `held` is released
    /// once the coordinator has the request.
    pub async fn call_deferred(
        &self,
        request: Request,
        held: MemoryPermit,
    ) -> Result<Response, GroupError> {
        self.ctx
            .shard
            .groups
            .call_coordinator_deferred(self.ctx.requester(), self.id, request, held)
            .await
    }

    /// The index of the group's `__consumer_offsets` partition, once the topic exists.
    pub fn offsets_partition(&self) -> Option<i32> {
        Some(self.ctx.shard.groups.placement_of(self.id)?.id.index)
    }

    /// The partition whose leader coordinates the group, once its topic exists.
    pub fn coordinator(&self) -> Option<PartitionPlacement> {
        self.ctx.shard.groups.placement_of(self.id)
    }
}
