//! The group membership of `consume --group`.
//!
//! Offsets are committed only after their records have been flushed to standard output or
//! filtered out, so a crash or an eviction can repeat records but never skips any.

use client::{Client, ClientError, Member, TopicOffsets};
use std::time::{Duration, Instant};

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

pub struct Membership {
    member: Member,
    /// When the coordinator last confirmed the assignment; `None` while the member must join.
    confirmed_at: Option<Instant>,
    committed: TopicOffsets,
    /// Where to start in partitions without a committed offset.
    starts: TopicOffsets,
}

impl Membership {
    pub fn new(group: &str, topics: &[String], starts: TopicOffsets) -> Self {
        let (member, committed) = (Member::new(group, topics), TopicOffsets::new());
        Self { member, confirmed_at: None, committed, starts }
    }

    pub fn is_assigned(&self) -> bool {
        self.confirmed_at.is_some()
    }

    /// Takes part in a rebalance and returns the new positions, or `None` if it must be repeated.
    pub fn join(&mut self, client: &mut Client) -> Result<Option<TopicOffsets>, ClientError> {
        let Some(committed) = self.member.join(client)? else { return Ok(None) };
        let mut positions = committed.clone();
        for (partition, offset) in positions.iter_mut().filter(|(_, offset)| **offset < 0) {
            // A partition that was added since the start holds only new records.
            *offset = self.starts.get(partition).copied().unwrap_or(0);
        }
        (self.committed, self.confirmed_at) = (committed, Some(Instant::now()));
        Ok(Some(positions))
    }

    /// Sends a heartbeat if one is due.
    pub fn heartbeat(&mut self, client: &mut Client) -> Result<(), ClientError> {
        if self.confirmed_at.is_some_and(|at| at.elapsed() >= HEARTBEAT_INTERVAL) {
            self.confirmed_at = self.member.heartbeat(client)?.then(Instant::now);
        }
        Ok(())
    }

    /// Commits the offsets that have changed. Returns false if the group has moved on without this
    /// member.
    pub fn commit(
        &mut self,
        client: &mut Client,
        printed: &TopicOffsets,
    ) -> Result<bool, ClientError> {
        let changed =
            printed.iter().filter(|(at, offset)| self.committed.get(*at) != Some(*offset));
        let changed: TopicOffsets = changed.map(|(at, offset)| (at.clone(), *offset)).collect();
        if !changed.is_empty() && !self.member.commit(client, &changed)? {
            self.confirmed_at = None;
            return Ok(false);
        }
        self.committed.extend(changed);
        Ok(true)
    }

    pub fn leave(&mut self, client: &mut Client) {
        // If this fails, the session timeout removes the member.
        let _ = self.member.leave(client);
    }
}
