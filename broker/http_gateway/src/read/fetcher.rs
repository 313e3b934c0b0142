//! Keeps one fetch waiting at each leader, and buffers what they return. Lives on the port's
//! threads, and takes a worker only to write a page.
//!
//! The caller owns the positions. A fetch or a buffer that does not begin at the caller's current
//! position is discarded, so dropping a page or this whole value never skips a record.
//!
//! No partition starves, however rarely or little the caller reads: the first fetches after a pause
//! are awaited together, and the partitions that were served longest ago come first.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use metadata::NodeId;
use metadata::staleness::may_be_stale;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::fetch::{Buffer, Fetched, fetch};
use super::offsets::OutOfRange;
use super::page::{self, Format, Page};
use crate::error::{GatewayError, Result};
use crate::topic_partition::{Positions, TopicPartition};
use crate::user::User;

/// How long the records of one leader wait for the first response of the others.
const GATHER_TIME_MAX: Duration = Duration::from_secs(1);
/// Outlasts an election.
const STALE_TIME_MAX: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct Fetcher {
    leaders: BTreeMap<NodeId, Leader>,
    tasks: JoinSet<(NodeId, u64, Fetched)>,
    /// Numbers the fetches, because an aborted one may have finished already.
    fetches: u64,
    buffers: Vec<Buffer>,
    /// See [`Fetched::ends`].
    ends: Positions,
    /// Numbers the steps of all pages, and has the last of each partition.
    steps: u64,
    last_steps: BTreeMap<TopicPartition, u64>,
    /// Since when this node has been unable to read a partition, and may be cut off.
    stale_since: Option<Instant>,
}

#[derive(Default)]
struct Leader {
    pending: Option<Pending>,
    /// The end of a throttle time, or of the pause after a failure.
    not_before: Option<Instant>,
    /// Whether it has responded since the last pause. Until then a fetch does not wait for records.
    has_responded: bool,
    /// The last fetch did not reach the leader of each partition.
    is_unavailable: bool,
}

struct Pending {
    number: u64,
    wanted: Vec<(TopicPartition, i64)>,
    task: AbortHandle,
    /// Set for the first fetch after a pause.
    awaited_until: Option<Instant>,
}

pub(crate) enum Progress {
    Idle,
    /// [`Fetcher::page`] has batches to read.
    Buffered,
    /// These partitions are not read until the caller changes their positions.
    OutOfRange(Vec<OutOfRange>),
}

impl Fetcher {
    /// Waits for a fetch to return, at most until `deadline`, except for the first fetches after a
    /// pause. Cancelling it loses nothing.
    pub async fn wait(
        &mut self,
        user: &User,
        positions: &Positions,
        deadline: Instant,
    ) -> Result<Progress> {
        self.buffers.retain(|it| {
            positions.get(&it.partition) == Some(&it.next) && user.may_read(&it.partition.topic)
        });
        if self.buffers.is_empty() {
            self.send(user, positions)?;
        }
        loop {
            let joined = match self.gathers_until().or(self.buffers.is_empty().then_some(deadline))
            {
                Some(until) if self.tasks.is_empty() => {
                    sleep_until(until).await;
                    None
                }
                Some(until) => timeout_at(until, self.tasks.join_next()).await.ok().flatten(),
                None => self.tasks.try_join_next(),
            };
            let Some(joined) = joined else { break };
            let Ok((leader, number, fetched)) = joined else { continue };
            let out_of_range = self.receive(leader, number, fetched, positions)?;
            if !out_of_range.is_empty() {
                return Ok(Progress::OutOfRange(out_of_range));
            }
            if self.buffers.is_empty() && self.gathers_until().is_none() {
                break;
            }
        }
        self.buffers.retain(|it| user.may_read(&it.partition.topic));
        self.buffers.sort_by_key(|it| self.last_steps.get(&it.partition));
        Ok(if self.buffers.is_empty() { Progress::Idle } else { Progress::Buffered })
    }

    fn gathers_until(&self) -> Option<Instant> {
        let awaited = self.leaders.values().filter_map(|it| it.pending.as_ref()?.awaited_until);
        awaited.max().filter(|until| *until > Instant::now())
    }

    /// Writes buffered records with about `data_bytes_max` of keys and values, and at least one.
    /// Fails only for the first record, so those before a bad one are delivered.
    pub async fn page<F: Format>(
        &mut self,
        user: &User,
        format: &Arc<F>,
        data_bytes_max: usize,
    ) -> Result<Page> {
        let mut page = loop {
            let mut page = page::write(user, format, &self.buffers, data_bytes_max).await;
            // With the memory of its buffers, a page cannot wait for what only it would free.
            let (mut reservations, bytes) =
                (self.buffers.iter().map(|it| it.memory.reservation()), page.text.len());
            page.memory = reservations.find_map(|it| it.charge(bytes).ok());
            if page.memory.is_some() {
                break page;
            }
            drop(page);
            let first = self.buffers[0].memory.reservation().clone();
            first.await_room(bytes).await.inspect_err(|_| self.release())?;
        };
        self.buffers.drain(..page.finished_buffers);
        if let Some(error) = page.failure.take() {
            let failed = self.buffers.remove(0);
            self.note_served(failed.partition);
            return Err(error);
        }
        if let (Some(buffer), Some(step)) = (self.buffers.first_mut(), page.steps.last())
            && buffer.partition == step.partition
        {
            buffer.next = step.to;
        }
        page.steps.iter().for_each(|step| self.note_served(step.partition.clone()));
        Ok(page)
    }

    fn note_served(&mut self, partition: TopicPartition) {
        self.steps += 1;
        self.last_steps.insert(partition, self.steps);
    }

    /// Fails at intervals while other nodes may serve records that this one cannot reach. Its
    /// client would otherwise take the silence for an idle topic.
    pub fn check_not_cut_off(&mut self) -> Result<()> {
        match self.stale_since.take_if(|since| since.elapsed() >= STALE_TIME_MAX) {
            Some(_) => Err(GatewayError::Unavailable(
                "this node may be cut off; another one may reach the leaders".to_owned(),
            )),
            None => Ok(()),
        }
    }

    /// Frees the buffers and abandons the fetches, for a reader that is not reading.
    pub fn release(&mut self) {
        self.buffers.clear();
        self.tasks = JoinSet::new();
        for leader in self.leaders.values_mut() {
            (leader.pending, leader.has_responded) = (None, false);
        }
    }

    /// Replaces each fetch whose leader has other partitions or positions by now.
    fn send(&mut self, user: &User, positions: &Positions) -> Result<()> {
        let image = user.image()?;
        let mut by_leader: BTreeMap<NodeId, Vec<(TopicPartition, i64)>> = BTreeMap::new();
        for (partition, offset) in positions {
            if let Some(leader) = partition.leader(&image) {
                by_leader.entry(leader).or_default().push((partition.clone(), *offset));
            }
        }
        let is_available = |node| !self.leaders.get(node).is_some_and(|it| it.is_unavailable);
        let available = by_leader.iter().filter(|it| is_available(it.0)).map(|it| it.1.len());
        // A member that cannot reach its coordinator has no positions.
        let is_blocked = positions.is_empty() || available.sum::<usize>() < positions.len();
        let since = self.stale_since.unwrap_or_else(Instant::now);
        self.stale_since = (is_blocked && may_be_stale(&image)).then_some(since);
        for (node, leader) in &mut self.leaders {
            let is_stale = |it: &mut Pending| by_leader.get(node) != Some(&it.wanted);
            if let Some(stale) = leader.pending.take_if(is_stale) {
                stale.task.abort();
            }
        }
        let is_read = |it: &TopicPartition| positions.is_empty() || positions.contains_key(it);
        self.last_steps.retain(|partition, _| is_read(partition));
        self.ends.retain(|partition, _| is_read(partition));
        for (node, wanted) in by_leader {
            let leader = self.leaders.entry(node).or_default();
            if leader.pending.is_some() {
                continue;
            }
            self.fetches += 1;
            let (user, number, not_before) = (user.clone(), self.fetches, leader.not_before);
            let (mut ordered, may_wait) = (wanted.clone(), leader.has_responded);
            ordered.sort_by_key(|it| self.last_steps.get(&it.0));
            let is_at_end = may_wait && wanted.iter().all(|it| self.ends.get(&it.0) == Some(&it.1));
            let task = self.tasks.spawn_local(async move {
                if let Some(time) = not_before {
                    sleep_until(time).await;
                }
                (node, number, fetch(&user, node, &ordered, is_at_end).await)
            });
            let awaited_until = (!may_wait).then(|| Instant::now() + GATHER_TIME_MAX);
            leader.pending = Some(Pending { number, wanted, task, awaited_until });
        }
        Ok(())
    }

    fn receive(
        &mut self,
        node: NodeId,
        number: u64,
        fetched: Fetched,
        positions: &Positions,
    ) -> Result<Vec<OutOfRange>> {
        let leader = self.leaders.entry(node).or_default();
        if leader.pending.take_if(|it| it.number == number).is_none() {
            return Ok(Vec::new());
        }
        let Fetched { mut buffers, mut out_of_range, ends, failure, is_unavailable, pause } =
            fetched;
        self.ends.extend(ends);
        (leader.has_responded, leader.is_unavailable) = (true, is_unavailable);
        leader.not_before = (!pause.is_zero()).then(|| Instant::now() + pause);
        // Positions may have changed since the fetch was sent, and so may a partition's leader.
        let buffered: BTreeSet<_> = self.buffers.iter().map(|it| &it.partition).collect();
        buffers.retain(|it| {
            positions.get(&it.partition) == Some(&it.next) && !buffered.contains(&it.partition)
        });
        out_of_range.retain(|it| positions.get(&it.partition) == Some(&it.offset));
        self.buffers.extend(buffers);
        failure.filter(|_| out_of_range.is_empty()).map_or(Ok(out_of_range), Err)
    }
}
