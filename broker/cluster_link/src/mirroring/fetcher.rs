//! Fetches the partitions that one source broker leads, over one connection, and appends them.
//!
//! Three stages overlap: the source serves the next fetch while this one is appended, and earlier
//! appends commit. The fetcher never waits for a commit. A full Raft log delays its appends, and a
//! lost append shows as a log that does not end where the position says.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use context::{MemoryReservation, MemoryShare};
use protocol::messages::FetchResponse;
use protocol::messages::fetch_response::PartitionData;
use protocol::{ApiKey, ErrorCode};
use replica::MirroredAppend;
use runtime::sync::Permit;
use runtime::task::yield_if_slice_used;
use runtime::time::{Instant, sleep, timeout, wall_clock_ms};

use super::fetchers::Fetchers;
use super::lost_markers::Gap;
use super::position::{Append, Unusable};
use super::session::{Member, Session, TOPIC_IDS_FROM};
use crate::error::SourceError;
use crate::source::{Bound, Connection, list_offsets};

/// The long poll, and with it the delay until a newly assigned partition is fetched.
const WAIT: Duration = Duration::from_millis(500);
/// The long poll while a partition waits for its uncommitted batches.
const SHORT_WAIT: Duration = Duration::from_millis(50);
const FETCH_BYTES_MAX: usize = 8 << 20;
const FETCH_BYTES_MIN: usize = 256 << 10;
/// Bounds the pause that the source's quotas can demand.
const THROTTLE_MS_MAX: i32 = 60_000;

/// The appends of one response, by member, and the memory that the response takes.
struct Fetched {
    appends: Vec<(usize, Append)>,
    _memory: (Permit, MemoryReservation),
}

struct Fetcher<'a> {
    fetchers: &'a Fetchers,
    broker: i32,
    connection: Connection,
    session: Session,
    /// The version of the assignments that the session has; `None` if some are missing.
    version: Option<u64>,
    checked_at: Instant,
}

/// Runs until the task is dropped.
pub(super) async fn run_fetcher_loop(fetchers: Rc<Fetchers>, broker: i32) {
    loop {
        while fetchers.assigned_to(broker).next().is_none() {
            fetchers.assignments_changed.notified().await;
        }
        let outcome = match fetchers.source.connect_to(broker).await {
            Ok(connection) => {
                let (session, checked_at) = (Session::default(), Instant::now());
                Fetcher {
                    fetchers: &fetchers,
                    broker,
                    connection,
                    session,
                    version: None,
                    checked_at,
                }
                .run()
                .await
            }
            Err(error) => Err(error),
        };
        if let Err(error) = outcome {
            let error = error.to_string();
            fetchers.assigned_to(broker).for_each(|cursor| fetchers.unassign(&cursor, &error));
        }
    }
}

impl Fetcher<'_> {
    /// Fetches until the connection fails or its login is about to expire.
    async fn run(mut self) -> Result<(), SourceError> {
        let mut fetched = None;
        while !self.connection.is_expiring() {
            let is_outdated = self.version != Some(self.fetchers.version());
            if is_outdated || self.checked_at.elapsed() >= WAIT {
                self.append(fetched.take()).await;
                self.check_members().await;
                self.update_members().await;
            }
            if self.session.members.is_empty() {
                let _ = timeout(SHORT_WAIT, self.fetchers.assignments_changed.notified()).await;
                continue;
            }
            let limit = if self.session.has_topic_ids() { i16::MAX } else { TOPIC_IDS_FROM - 1 };
            let version = self.connection.version(ApiKey::Fetch, limit)?;
            let wait = if self.version.is_some() { WAIT } else { SHORT_WAIT };
            let bytes_max =
                (self.fetchers.buffers.bytes / 2).clamp(FETCH_BYTES_MIN, FETCH_BYTES_MAX);
            let request = self.session.request(version, bytes_max, wait.as_millis() as i32);
            self.connection.send(&request, version).await?;
            self.append(fetched.take()).await;
            fetched = Some(self.receive(version).await?);
        }
        self.append(fetched).await;
        Ok(())
    }

    async fn receive(&mut self, version: i16) -> Result<Fetched, SourceError> {
        // An idle long poll holds no memory. Until there is some, the response waits in the socket.
        let bytes = self.connection.receive_size().await?;
        let permit = self.fetchers.buffers.permits.acquire(bytes).await;
        let reservation = self.fetchers.context.node.memory.reserve(MemoryShare::Links, bytes);
        let response: FetchResponse = self.connection.receive_body(bytes, version).await?;
        self.session.responded(&response);
        let session_errors =
            [ErrorCode::FetchSessionIdNotFound, ErrorCode::InvalidFetchSessionEpoch];
        if session_errors.iter().all(|error| error.code() != response.error_code) {
            SourceError::check(response.error_code, || "Fetch".to_owned())?;
        }
        let (mut appends, mut out_of_range) = (Vec::new(), Vec::new());
        for topic in &response.responses {
            for data in &topic.partitions {
                let Some(at) = self.session.find(topic, data.partition_index) else { continue };
                let Some(records) = self.with_lost_markers(at, data, version).await? else {
                    continue;
                };
                match self.advance(at, data, records) {
                    Some(more) => appends.extend(more.into_iter().map(|append| (at, append))),
                    None => out_of_range.push(at),
                }
                yield_if_slice_used().await;
            }
        }
        if let Some((served, _)) = appends.last() {
            self.session.rotate_past(*served);
        }
        if !out_of_range.is_empty() {
            self.relocate(out_of_range).await?;
        }
        if response.throttle_time_ms > 0 {
            sleep(Duration::from_millis(response.throttle_time_ms.min(THROTTLE_MS_MAX) as u64))
                .await;
        }
        Ok(Fetched { appends, _memory: (permit, reservation) })
    }

    /// A member's batches, with markers for the transactions whose own were removed; `None` if that
    /// has ended its assignment.
    async fn with_lost_markers(
        &mut self,
        at: usize,
        data: &PartitionData,
        version: i16,
    ) -> Result<Option<Bytes>, SourceError> {
        let (member, records) =
            (&self.session.members[at], data.records.clone().unwrap_or_default());
        let Some(mut gap) = Gap::in_response(&self.fetchers.partitions, member, &records) else {
            return Ok(Some(records));
        };
        let searched =
            gap.search_source(&mut self.connection, version, member, data.log_start_offset).await?;
        let error = match searched.map(|()| gap.close(&records, wall_clock_ms())) {
            _ if !member.is_current() => return Ok(None),
            Ok(Ok(closed)) => return Ok(Some(closed)),
            Ok(Err(divergence)) => {
                member.cursor.diverged(divergence);
                divergence.to_string()
            }
            Err(error) => error.to_string(),
        };
        self.fetchers.unassign(&member.cursor, &error);
        Ok(None)
    }

    /// Applies a member's part of a response; `None` if the source may lack the fetch offset.
    fn advance(&mut self, at: usize, data: &PartitionData, records: Bytes) -> Option<Vec<Append>> {
        let member = &mut self.session.members[at];
        if !member.is_current() {
            return Some(Vec::new());
        }
        if data.error_code == ErrorCode::OffsetOutOfRange.code() {
            return None;
        }
        if let Err(error) = SourceError::check(data.error_code, || "Fetch".to_owned()) {
            self.fetchers.unassign(&member.cursor, &error.to_string());
            return Some(Vec::new());
        }
        let Member { cursor, position, .. } = member;
        let before = position.fetch_offset;
        let appends = position.advance(records, data.log_start_offset).unwrap_or_else(|error| {
            if let Unusable::Diverged(divergence) = error {
                cursor.diverged(divergence);
            }
            self.fetchers.unassign(cursor, &error.to_string());
            Vec::new()
        });
        if cursor.assignment.get().is_none() {
            return Some(appends);
        }
        if appends.is_empty() && data.high_watermark < position.end {
            return None;
        }
        if position.is_verified() {
            cursor.fetched(position.end, data.high_watermark);
        }
        if appends.is_empty() {
            self.fetchers.recovered(cursor);
        }
        if position.fetch_offset != before {
            self.session.moved.push(at);
        }
        Some(appends)
    }

    /// Asks the source which offsets it has, for members whose fetch offset it may lack.
    async fn relocate(&mut self, mut members: Vec<usize>) -> Result<(), SourceError> {
        members.sort_unstable();
        let key = |at: &usize| {
            let Member { cursor, assignment: (leader, _), .. } = &self.session.members[*at];
            (cursor.mirror.source_name.as_str(), cursor.id.index, leader.epoch)
        };
        let keys: Vec<_> = members.iter().map(key).collect();
        let starts = list_offsets(&mut self.connection, &keys, Bound::Start).await?;
        let ends = list_offsets(&mut self.connection, &keys, Bound::End).await?;
        for ((at, start), end) in members.into_iter().zip(starts).zip(ends) {
            let member = &mut self.session.members[at];
            if !member.is_current() {
                continue;
            }
            let bounds = start.and_then(|start| Ok((start, end?)));
            let error = match bounds.map(|(start, end)| member.position.relocate(start, end)) {
                Ok(Ok(true)) => {
                    self.session.moved.push(at);
                    continue;
                }
                Ok(Ok(false)) => "the source does not serve the mirror's offset yet".to_owned(),
                Ok(Err(divergence)) => {
                    member.cursor.diverged(divergence);
                    divergence.to_string()
                }
                Err(error) => error.to_string(),
            };
            self.fetchers.unassign(&member.cursor, &error);
        }
        Ok(())
    }

    async fn append(&self, fetched: Option<Fetched>) {
        let Some(Fetched { appends, _memory }) = fetched else { return };
        for (at, Append { expected_end, batches, log_start }) in appends {
            let member = &self.session.members[at];
            if !member.is_current() {
                continue;
            }
            let (partition, bytes) = (member.cursor.id, batches.len());
            let append = MirroredAppend { partition, expected_end, batches, log_start, end: 0 };
            match self.fetchers.mirrored.place(append).await {
                Ok(_) => self.fetchers.note_mirrored(&member.cursor, bytes),
                Err(error) if member.is_current() => {
                    let error = format!("cannot append to the mirror: {error}");
                    self.fetchers.unassign(&member.cursor, &error);
                }
                Err(_) => {}
            }
            yield_if_slice_used().await;
        }
    }

    /// Finds positions whose appends were lost with the leadership, and notes that the idle
    /// members are still caught up. No append may be pending.
    async fn check_members(&mut self) {
        if self.checked_at.elapsed() < WAIT {
            return;
        }
        self.checked_at = Instant::now();
        for member in &self.session.members {
            yield_if_slice_used().await;
            let Member { cursor, position, .. } = member;
            if !member.is_current() {
                continue;
            }
            match self.fetchers.mirrored.position(cursor.id) {
                Ok(log) if log.log_end == position.end => {
                    if let Some(source_end) =
                        cursor.source_end.get().filter(|_| cursor.is_verified.get())
                    {
                        cursor.fetched(position.end, source_end);
                    }
                }
                _ => self.fetchers.unassign(cursor, "the mirror's leader changed"),
            }
        }
    }

    /// Makes the session's members those that are assigned to this broker now.
    async fn update_members(&mut self) {
        if self.version == Some(self.fetchers.version()) {
            return;
        }
        self.version = Some(self.fetchers.version());
        let current =
            std::mem::take(&mut self.session.members).into_iter().filter(Member::is_current);
        let mut kept: BTreeMap<_, _> = current.map(|member| (member.cursor.id, member)).collect();
        let mut members = Vec::with_capacity(kept.len());
        for cursor in self.fetchers.assigned_to(self.broker) {
            yield_if_slice_used().await;
            if let Some(member) = kept.remove(&cursor.id) {
                members.push(member);
                continue;
            }
            let assignment = cursor.assignment.get();
            let Some(assignment) = assignment.filter(|it| it.0.broker == self.broker) else {
                continue;
            };
            match cursor.read_position(&self.fetchers.mirrored, &self.fetchers.reader).await {
                Ok(Some(position)) => {
                    cursor.is_verified.set(false);
                    members.push(Member { cursor, assignment, position });
                }
                Ok(None) => self.version = None,
                Err(error) => self.fetchers.unassign(&cursor, &error),
            }
        }
        self.session.replace_members(members);
    }
}
