//! Routes share session requests to the shard that the member id selects, so that a session works
//! from any connection, or to the shard of a shard-direct port. Closing a session releases
//! the member's records.

use std::collections::BTreeSet;
use std::rc::Rc;

use context::Sharded;
use coordinator_core::partition_of;
use limiter::Requester;
use runtime::shards::ShardId;
use share_coordinator::{INITIAL_EPOCH, PartitionKey, SessionError, SessionFetch};

use crate::hosted::Hosted;
use crate::{Member, ShareShard, partition_id};

impl ShareShard {
    /// Opens or advances the member's session for a fetch on one of this shard's connections.
    pub async fn session_fetch(
        self: &Rc<Self>,
        member: &Member,
        requester: Requester,
        connection_id: u64,
        epoch: i32,
        requested: Vec<PartitionKey>,
        forgotten: Vec<PartitionKey>,
    ) -> Result<SessionFetch, SessionError> {
        if epoch == INITIAL_EPOCH {
            self.session_connections.borrow_mut().insert(connection_id);
        }
        let key = (member.group_id.clone(), member.member_id.clone());
        let update = move |there: Rc<Self>| {
            let mut sessions = there.sessions.borrow_mut();
            if epoch != INITIAL_EPOCH {
                return std::future::ready(sessions.fetch(&key, epoch, requested, &forgotten));
            }
            let holder = requester.holder_of(&key.0);
            let opened = sessions.open(key, connection_id, requested, holder);
            there.context.metrics.share_sessions.set(sessions.count() as u64);
            std::future::ready(opened)
        };
        self.on(self.session_shard(member), update).await
    }

    /// Advances the member's session for a request that only acknowledges.
    pub async fn session_acknowledge(
        self: &Rc<Self>,
        member: &Member,
        epoch: i32,
    ) -> Result<(), SessionError> {
        let key = (member.group_id.clone(), member.member_id.clone());
        let update = move |there: Rc<Self>| {
            std::future::ready(there.sessions.borrow_mut().acknowledge(&key, epoch))
        };
        self.on(self.session_shard(member), update).await
    }

    /// Closes the member's session.
    pub fn close_session(self: &Rc<Self>, member: Member) {
        self.send_to(self.session_shard(&member), move |there| {
            let key = (member.group_id.clone(), member.member_id.clone());
            let partitions = there.sessions.borrow_mut().close(&key);
            release(there, &member, partitions.unwrap_or_default());
        });
    }

    /// Forgets a connection that moves to another shard. Returns whether it has opened a session.
    pub fn connection_left(&self, connection_id: u64) -> bool {
        self.session_connections.borrow_mut().remove(&connection_id)
    }

    /// Takes over a connection that has opened a session on another shard.
    pub fn connection_arrived(&self, connection_id: u64) {
        self.session_connections.borrow_mut().insert(connection_id);
    }

    /// Closes the sessions that one of this shard's connections has opened.
    pub fn connection_closed(self: &Rc<Self>, connection_id: u64) {
        if !self.session_connections.borrow_mut().remove(&connection_id) {
            return;
        }
        for to in self.shards() {
            self.send_to(to, move |there| {
                let closed = there.sessions.borrow_mut().close_all_of(&connection_id);
                for ((group_id, member_id), partitions) in closed {
                    release(there, &Member { group_id, member_id, direct_shard: None }, partitions);
                }
            });
        }
    }

    fn session_shard(&self, member: &Member) -> ShardId {
        let by_id = || ShardId(partition_of(&member.member_id, self.context.count as i32) as u16);
        member.direct_shard.unwrap_or_else(by_id)
    }
}

fn release(shard: &Rc<ShareShard>, member: &Member, partitions: BTreeSet<PartitionKey>) {
    shard.context.metrics.share_sessions.set(shard.sessions.borrow().count() as u64);
    for (to, ids) in shard.by_shard(partitions.into_iter().map(partition_id), |id| *id) {
        let member = member.clone();
        shard.send_to(to, move |there| {
            for id in ids {
                if let Ok(Some(hosted)) = Hosted::find(there, &member.group_id, id) {
                    hosted.update(|machine, _| machine.release_member(&member.member_id));
                }
            }
        });
    }
}
