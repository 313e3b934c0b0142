//! Access to the data side of a share group: its sessions, records and offsets.

use std::rc::Rc;
use std::sync::Arc;

use config::ShareGroupConfig;
use group_coordinator::{GroupError, Request, Response};
use metadata::{FormatVersion, PartitionId, TopicId};
use runtime::time::Instant;
use security::{Operation, Resource};
use share::{Acquired, FetchLimits, FetchPart, Member, Position, ShareGroupError};
use share_coordinator::{Acknowledgements, PartitionKey, SessionError, SessionFetch};

use super::{Authorized, Denied, Partition, RequestContext, is_login_expired};
use crate::fetch::response_budget::{response_budget, wait_for_room};

/// A share group, which need not exist.
pub struct ShareGroup<'a> {
    ctx: &'a RequestContext,
    id: Arc<str>,
}

impl RequestContext {
    /// Checks an operation on a share group.
    pub fn share_group(
        &self,
        operation: Operation,
        id: &str,
    ) -> Result<Authorized<ShareGroup<'_>>, Denied> {
        self.authorize(operation, Resource::group(id), ShareGroup { ctx: self, id: id.into() })
    }

    /// Whether every node of the cluster knows share groups.
    pub fn has_share_groups(&self) -> bool {
        self.shard.image().format_version() >= FormatVersion::V3
    }

    /// Creates the topic of the share coordinators, unless it exists.
    pub async fn ensure_share_state_topic(&self) -> Result<(), cluster::ChangeError> {
        self.shard.share.coordinators.ensure_topic().await
    }
}

impl ShareGroup<'_> {
    /// The group's effective configs.
    pub fn config(&self) -> Rc<ShareGroupConfig> {
        self.ctx.shard.share.group_config(&self.id)
    }

    /// One of the group's members.
    pub fn member(&self, member_id: &str) -> Member {
        let direct_shard = self.ctx.direct_shard();
        Member { group_id: self.id.clone(), member_id: member_id.into(), direct_shard }
    }

    /// Opens or advances a member's session for a fetch.
    pub async fn session_fetch(
        &self,
        member: &Member,
        epoch: i32,
        requested: Vec<PartitionKey>,
        forgotten: Vec<PartitionKey>,
    ) -> Result<SessionFetch, SessionError> {
        let (share, connection) = (&self.ctx.shard.share, self.ctx.connection.id.0);
        share
            .session_fetch(member, self.ctx.requester(), connection, epoch, requested, forgotten)
            .await
    }

    /// Advances a member's session for a request that only acknowledges.
    pub async fn session_acknowledge(
        &self,
        member: &Member,
        epoch: i32,
    ) -> Result<(), SessionError> {
        self.ctx.shard.share.session_acknowledge(member, epoch).await
    }

    /// Closes a member's session and releases its records.
    pub fn close_session(&self, member: Member) {
        self.ctx.shard.share.close_session(member);
    }

    /// Applies acknowledgements and waits until they are stored.
    pub async fn acknowledge(
        &self,
        member: &Member,
        parts: Vec<(Authorized<Partition>, Acknowledgements)>,
    ) -> Vec<(PartitionId, Result<(), ShareGroupError>)> {
        let parts = parts.into_iter().map(|(partition, acks)| (partition.id, acks)).collect();
        self.ctx.shard.share.acknowledge(member, parts).await
    }

    /// Acquires records within `limits`, the client's quota and the shard's response budget. Waits
    /// until `deadline`, or until the client disconnects. A client over its quota gets nothing.
    pub async fn fetch(
        &self,
        member: &Member,
        parts: Vec<Authorized<FetchPart>>,
        limits: FetchLimits,
        deadline: Instant,
    ) -> Vec<(PartitionId, Result<Acquired, ShareGroupError>)> {
        let (shard, connection) = (&self.ctx.shard, &self.ctx.connection);
        let budgeted = async || {
            let has_room = wait_for_room(shard, connection.read_pace(), connection.gone()).await;
            // Checked after every wait, in which the client's other connections may use the quota.
            let is_within_quota = !self.ctx.is_out_of_fetch_credit();
            (has_room && is_within_quota && self.may_acquire()).then(|| {
                let bytes_max =
                    limits.bytes_max.min(self.ctx.fetch_quota_bytes().unwrap_or(usize::MAX));
                let budget = response_budget(shard, bytes_max, bytes_max, 1);
                (FetchLimits { bytes_max: budget.bytes_max(), ..limits }, budget)
            })
        };
        let parts = parts.into_iter().map(|part| part.0).collect();
        shard.share.fetch(member, parts, budgeted, deadline, self.ctx.connection.gone()).await
    }

    /// Checked before each attempt of a waiting fetch, because acquiring counts as a delivery.
    fn may_acquire(&self) -> bool {
        !is_login_expired(self.ctx) && self.ctx.allows(Operation::Read, Resource::group(&self.id))
    }

    /// Checks Read on the group again, after a wait.
    pub fn reauthorize(&self) -> Result<(), Denied> {
        self.ctx.authorize(Operation::Read, Resource::group(&self.id), ()).map(|_| ())
    }

    /// The group's positions in the `wanted` partitions that it has fetched, ordered by id.
    pub async fn describe_offsets(
        &self,
        wanted: impl Fn(PartitionId) -> bool,
    ) -> Result<Vec<Position>, ShareGroupError> {
        self.ctx.shard.share.describe_offsets(&self.id, wanted).await
    }

    /// Sets start offsets of an empty group, which is created if it does not exist.
    pub async fn reset_offsets(
        &self,
        offsets: Vec<(Authorized<Partition>, i64)>,
    ) -> Result<(), GroupError> {
        self.check_empty(true).await?;
        let offsets = offsets.into_iter().map(|(partition, offset)| (partition.id, offset));
        let reset = self.ctx.shard.share.reset_offsets(&self.id, offsets).await;
        reset.map_err(|_| GroupError::CoordinatorNotAvailable)
    }

    /// Deletes the offsets of an empty group in these topics, or in all. Returns the topics that had
    /// offsets.
    pub async fn delete_offsets(
        &self,
        topics: Option<Vec<Authorized<TopicId>>>,
    ) -> Result<Vec<TopicId>, GroupError> {
        let share = &self.ctx.shard.share;
        if topics.is_none() && !share.has_state() {
            return Ok(Vec::new());
        }
        self.check_empty(false).await?;
        let topics = topics.map(|topics| topics.into_iter().map(|topic| topic.0).collect());
        share
            .delete_offsets(&self.id, topics)
            .await
            .map_err(|_| GroupError::CoordinatorNotAvailable)
    }

    async fn check_empty(&self, create: bool) -> Result<(), GroupError> {
        let request = Request::CheckShareGroup { group_id: self.id.clone(), create };
        match self
            .ctx
            .shard
            .groups
            .call_coordinator_for(self.ctx.requester(), &self.id, request)
            .await?
        {
            Response::CheckShareGroup(is_empty) if is_empty? => Ok(()),
            _ => Err(GroupError::NonEmptyGroup),
        }
    }
}
