//! Applies a member's acknowledgements on the shards that host its share partitions.

use std::rc::Rc;

use context::Sharded;
use futures_util::future::join_all;
use metadata::PartitionId;
use runtime::Mutant;
use share_coordinator::{Acknowledgement, Acknowledgements};

use crate::hosted::Hosted;
use crate::{Member, ShareGroupError, ShareShard};

impl ShareShard {
    /// Applies acknowledgements and waits until they are stored. They take effect before a fetch
    /// that is first polled after this future.
    pub async fn acknowledge(
        self: &Rc<Self>,
        member: &Member,
        parts: Vec<(PartitionId, Acknowledgements)>,
    ) -> Vec<(PartitionId, Result<(), ShareGroupError>)> {
        let calls = self.by_shard(parts, |(id, _)| *id).into_iter().map(|(to, parts)| {
            let member = member.clone();
            self.on(to, move |there| {
                let applied = parts.iter().map(|(id, acknowledgements)| {
                    confirm(*id, apply(&there, &member, *id, acknowledgements))
                });
                join_all(applied.collect::<Vec<_>>())
            })
        });
        join_all(calls).await.concat()
    }
}

/// The share partition, and the revision that must be stored before the response.
type Applied = Result<(Rc<Hosted>, Option<u64>), ShareGroupError>;

fn apply(shard: &ShareShard, member: &Member, id: PartitionId, acks: &Acknowledgements) -> Applied {
    let hosted = Hosted::find(shard, &member.group_id, id)?.ok_or(ShareGroupError::NotLoaded)?;
    let applied =
        hosted.update(|machine, now_ms| machine.acknowledge(&member.member_id, acks, now_ms));
    applied.ok_or(ShareGroupError::NotLoaded)??;
    shard.context.metrics.share_records_accepted.add(acks.count(Acknowledgement::Accept));
    shard.context.metrics.share_records_released.add(acks.count(Acknowledgement::Release));
    shard.context.metrics.share_records_rejected.add(acks.count(Acknowledgement::Reject));
    // A retry changes nothing, but must also wait: the first attempt may not be stored yet.
    let revision = hosted.unstored_revision();
    Ok((hosted, revision.filter(|_| !Mutant::ShareAcceptBeforeDurable.is_on())))
}

async fn confirm(id: PartitionId, applied: Applied) -> (PartitionId, Result<(), ShareGroupError>) {
    match applied {
        Ok((hosted, Some(revision))) => (id, hosted.wait_stored(revision).await),
        applied => (id, applied.map(drop)),
    }
}
