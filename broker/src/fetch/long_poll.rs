//! A fetch across shards: read from all of them, then respond, or wait and read again.
//!
//! Runs on the shard that accepted the connection. A read costs one message per shard; a wait costs
//! one per remote shard, and one more to end it. The fetch completes when Kafka's `DelayedFetch`
//! would: on enough bytes, any error, a diverging epoch, a preferred read replica, or the deadline.
//! It also completes when more data exists than one read can return (because of the limits or a
//! segment boundary), since waiting would not add to the response.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{Either, join_all, select, select_all};
use runtime::shards::ShardId;
use runtime::time::Instant;

use super::read::{ReadAnswer, ReadError, ReadLimits, ReadPart};
use super::watch::WatchId;
use crate::ids::PartitionId;
use crate::shard::Shard;

/// The parts of a fetch by owning shard.
pub type Plan = BTreeMap<ShardId, Rc<[ReadPart]>>;

/// The result of a fetch.
pub struct Fetched {
    /// In no particular order; each result carries its slot.
    pub answers: Vec<ReadAnswer>,
    /// Maximum record bytes in the response: the requested limit, or less if the shard's budget is
    /// short.
    pub bytes_max: usize,
}

/// Reads the planned partitions, repeating until the fetch can complete.
///
/// `gone` resolves when the client disconnects, which ends the fetch early.
pub async fn fetch(
    shard: &Rc<Shard>,
    plan: &Plan,
    limits: ReadLimits,
    gone: impl Future<Output = ()>,
) -> Fetched {
    let mut gone = std::pin::pin!(gone);
    let parts = plan.values().flat_map(|parts| parts.iter());
    let of_partitions = parts.map(|part| part.bytes_max.unwrap_or(0)).sum();
    loop {
        let room = shard.answer_room(limits.bytes_max, of_partitions, plan.len());
        let (bytes_max, of_each_shard) = (room.bytes_max(), room.of_each_shard());
        let mut answers =
            read_all(shard, plan, ReadLimits { bytes_max: of_each_shard, ..limits }).await;
        drop(room);
        let wait = limits.deadline.saturating_duration_since(Instant::now());
        if wait.is_zero() || is_due(&answers, limits.bytes_min) {
            let answers = answers.into_iter().map(without_those_ahead).collect();
            return Fetched { answers, bytes_max };
        }
        answers.iter_mut().for_each(drop_records);
        let client_is_gone = {
            let news = std::pin::pin!(wait_for_news(shard, plan, &answers, wait));
            matches!(select(news, gone.as_mut()).await, Either::Right(_))
        };
        if client_is_gone {
            return Fetched { answers, bytes_max };
        }
    }
}

/// A waiting fetch holds no records; it reads everything again when it wakes up.
fn drop_records((_, answer): &mut ReadAnswer) {
    if let Ok(read) = answer {
        read.records = Vec::new();
        read.bytes = 0;
    }
}

/// If a follower has not reached the fetch offset in time, redirects the consumer to the leader.
fn without_those_ahead((slot, answer): ReadAnswer) -> ReadAnswer {
    match answer {
        Ok(read) if read.is_ahead => (slot, Err(ReadError::NotAvailable)),
        answer => (slot, answer),
    }
}

fn is_due(answers: &[ReadAnswer], bytes_min: usize) -> bool {
    let (mut bytes, mut has_more) = (0, false);
    for (_, answer) in answers {
        match answer {
            Ok(read) if read.diverging.is_none() && read.preferred.is_none() => {
                bytes += read.bytes;
                has_more |= read.has_more;
            }
            _ => return true,
        }
    }
    answers.is_empty() || bytes >= bytes_min || (has_more && bytes > 0)
}

async fn read_all(shard: &Rc<Shard>, plan: &Plan, limits: ReadLimits) -> Vec<ReadAnswer> {
    let mut only = plan.iter();
    if let (Some((to, parts)), None) = (only.next(), only.next()) {
        return read_on(shard, *to, parts, limits).await;
    }
    let reads = plan.iter().map(|(to, parts)| read_on(shard, *to, parts, limits));
    join_all(reads).await.concat()
}

async fn read_on(
    shard: &Rc<Shard>,
    to: ShardId,
    parts: &Rc<[ReadPart]>,
    limits: ReadLimits,
) -> Vec<ReadAnswer> {
    if to == shard.id {
        return shard.read_parts(parts, &limits).await;
    }
    let parts = parts.to_vec();
    // The deadline is on this shard's clock, which is harmless: reads do not check it.
    shard.on(to, move |there| async move { there.read_parts(&parts, &limits).await }).await
}

/// Resolves at the first update from any shard of the plan, or after `wait`. Safe to cancel.
async fn wait_for_news(shard: &Rc<Shard>, plan: &Plan, answers: &[ReadAnswer], wait: Duration) {
    let slots = answers.iter().map(|(slot, _)| *slot as usize + 1).max().unwrap_or(0);
    let mut high_watermarks = vec![-1; slots];
    for (slot, answer) in answers {
        high_watermarks[*slot as usize] = answer.as_ref().map_or(-1, |read| read.high_watermark);
    }
    let seen = |parts: &[ReadPart]| -> Vec<(PartitionId, i64)> {
        parts.iter().map(|p| (p.partition, high_watermarks[p.slot as usize])).collect()
    };
    let watches = Watches { shard, plan, id: (shard.id, shard.next_watch()) };
    let news = plan.iter().map(|(to, parts)| {
        let (id, parts) = (watches.id, seen(parts));
        Box::pin(shard.on(*to, move |there| there.watch(id, parts)))
    });
    let _ = runtime::time::timeout(wait, select_all(news)).await;
}

/// Guard that ends the watches of one wait, however the wait ends.
struct Watches<'a> {
    shard: &'a Rc<Shard>,
    plan: &'a Plan,
    id: WatchId,
}

impl Drop for Watches<'_> {
    fn drop(&mut self) {
        let id = self.id;
        for to in self.plan.keys() {
            self.shard.tell(*to, move |there| there.end_watch(id));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;
    use crate::shard::bench::{TOPIC, on_a_shard, on_two_shards};

    /// Reads one partition on each of these shards, from offset 0.
    fn plan(shards: &[u16]) -> Plan {
        let part = |shard: &u16| {
            let index = i32::from(*shard);
            let part = ReadPart {
                slot: u32::from(*shard),
                partition: PartitionId { topic: TOPIC, index },
                offset: 0,
                bytes_max: Some(1_000),
                current_leader_epoch: -1,
                last_fetched_epoch: -1,
                preferred: None,
            };
            (ShardId(*shard), Rc::from([part]))
        };
        shards.iter().map(part).collect()
    }

    fn limits(wait: Duration) -> ReadLimits {
        ReadLimits {
            bytes_max: 1_000,
            bytes_min: 1,
            read_committed: false,
            from_any_replica: true,
            deadline: Instant::now() + wait,
        }
    }

    /// The number of active watches on a shard, and of polls registered with its partition.
    async fn remembered(shard: &Rc<Shard>, on: u16) -> (usize, usize) {
        let count = move |there: Rc<Shard>| async move {
            let partition = PartitionId { topic: TOPIC, index: i32::from(on) };
            let polls = there.partition(partition).unwrap().state.borrow().waiters.polls();
            (there.watches.borrow().len(), polls)
        };
        shard.on(ShardId(on), count).await
    }

    #[test]
    fn finished_polls_leave_no_state_on_an_idle_partition() {
        on_a_shard(|bench| async move {
            let (shard, plan) = (&bench.shard, plan(&[0]));
            for _ in 0..3 {
                fetch(shard, &plan, limits(Duration::from_millis(1)), pending()).await;
                assert_eq!(remembered(shard, 0).await, (0, 0));
            }
            let leaves = async { assert_eq!(remembered(shard, 0).await, (1, 1)) };
            fetch(shard, &plan, limits(Duration::MAX), leaves).await;
            assert_eq!(remembered(shard, 0).await, (0, 0));
        });
    }

    #[test]
    fn a_disconnect_ends_a_remote_watch_even_if_it_has_just_started() {
        on_two_shards(|shard| async move {
            let plan = plan(&[0, 1]);
            let leaves = async {
                assert_eq!(remembered(&shard, 0).await, (1, 1));
                assert_eq!(remembered(&shard, 1).await, (1, 1));
            };
            fetch(&shard, &plan, limits(Duration::MAX), leaves).await;
            assert_eq!(remembered(&shard, 1).await, (0, 0));
            fetch(&shard, &plan, limits(Duration::MAX), ready(())).await;
            assert_eq!(remembered(&shard, 1).await, (0, 0));
            assert_eq!(remembered(&shard, 0).await, (0, 0));
        });
    }
}
