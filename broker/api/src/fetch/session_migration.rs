//! Migrates fetch sessions between shards to follow their clients.
//!
//! A session id is valid on every connection of a node (KIP-227), but the kernel decides which
//! shard accepts a connection, and a connection may move. A request whose session is not on this
//! shard therefore asks the others for it. That costs one message per shard, and only in the first
//! request after a move or of a connection that resumes an older session. Ids are 31 random bits;
//! if two shards draw the same id, each keeps its own session.

use std::rc::Rc;

use context::Sharded;
use futures_util::future::join_all;

use super::session::Session;
use crate::shard::ApiShard;

/// Migrates the session to this shard, if another shard has it.
pub async fn migrate_session(shard: &Rc<ApiShard>, id: i32) {
    if id == 0 || shard.count == 1 || shard.sessions.borrow().contains(id) {
        return;
    }
    let others = shard.shards().filter(|to| *to != shard.id);
    let lookups = others.map(|to| {
        shard.on(to, move |there| async move {
            let mut sessions = there.sessions.borrow_mut();
            let parts = sessions.take(id).map(Session::into_parts);
            there.metrics.fetch_sessions.set(sessions.len() as u64);
            parts
        })
    });
    let found = join_all(lookups).await.into_iter().flatten().next();
    if let Some(parts) = found {
        let now_ms = runtime::time::wall_clock_ms().max(0) as u64;
        claim_free_slots(shard);
        let mut sessions = shard.sessions.borrow_mut();
        sessions.put(id, Session::from_parts(parts), now_ms);
        shard.metrics.fetch_sessions.set(sessions.len() as u64);
    }
}

/// Lets this shard use the slots that the others leave free, because the consumers of a hot
/// partition gather on one shard. It always has its equal share, since it can evict only its own
/// sessions; so a node has less than twice its slots.
pub fn claim_free_slots(shard: &ApiShard) {
    let of_node = shard.node.config.limits.fetch_sessions_max;
    let others =
        shard.node.metrics.shards.iter().enumerate().filter(|(at, _)| *at != shard.id.index());
    let elsewhere: usize = others.map(|(_, it)| it.fetch_sessions.get() as usize).sum();
    let equal_share = (of_node / shard.count).max(1);
    shard.sessions.borrow_mut().slots = of_node.saturating_sub(elsewhere).max(equal_share);
}
