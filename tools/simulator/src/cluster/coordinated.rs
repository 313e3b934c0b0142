//! A client of a group coordinator: finds the coordinator, follows it when it moves, and checks
//! that offset fetches return what was committed.

use super::client::Client;
use super::{At, Cluster};
use crate::requests;
use crate::shared::{RETRY_PAUSE, text};
use protocol::messages::{FindCoordinatorRequest, OffsetCommitResponse, OffsetFetchResponse};
use protocol::{ApiRequest, ErrorCode, StrBytes};
use runtime::time::{sleep, timeout};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// A non-retriable error from the coordinator; `None` if Kafka does not define the code.
pub type Refusal = Option<ErrorCode>;

/// The client retries after this long without a response.
pub const PATIENCE: Duration = Duration::from_secs(3);

/// The offsets that a group's clients have committed, by partition.
pub type Offsets = RefCell<BTreeMap<At, Committed>>;

/// The commits of one partition, whose offsets increase from 0; -1 stands for none.
pub struct Committed {
    sent: i64,
    acknowledged: i64,
    /// Commits without a response, which may be executed after later ones.
    unanswered: BTreeSet<i64>,
}

impl Default for Committed {
    fn default() -> Committed {
        Committed { sent: -1, acknowledged: -1, unanswered: BTreeSet::new() }
    }
}

impl Committed {
    /// Whether a fetch may return this offset, given the offset acknowledged before it was sent.
    fn may_be(&self, told: i64, acknowledged: i64) -> bool {
        (acknowledged..=self.sent).contains(&told) || self.unanswered.contains(&told)
    }
}

pub struct Coordinated {
    client: Client,
    group: String,
    coordinator: Option<usize>,
}

impl Coordinated {
    pub fn new(cluster: &Rc<Cluster>, group: &str) -> Coordinated {
        Coordinated { client: Client::new(cluster), group: group.to_owned(), coordinator: None }
    }

    async fn coordinator(&mut self) -> Option<usize> {
        if self.coordinator.is_none() {
            let request = FindCoordinatorRequest::default()
                .with_key_type(0)
                .with_coordinator_keys(vec![text(&self.group)]);
            let answer = self.client.ask_any(&request).await;
            let found = answer.coordinators.first()?;
            self.coordinator = usize::try_from(found.node_id.0 - 1).ok();
        }
        self.coordinator
    }

    /// Sends a request once. `Ok(None)` means that the caller should retry: the call has already
    /// paused, and the next one looks up the coordinator again.
    pub async fn ask<R: ApiRequest>(
        &mut self,
        request: &R,
        patience: Duration,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<Option<R::Response>, Refusal> {
        let answer = match self.coordinator().await {
            Some(node) => self.ask_node(node, request, patience).await,
            None => None,
        };
        let error = answer.as_ref().map(|answer| ErrorCode::from_code(code(answer)));
        match error {
            Some(Some(ErrorCode::None)) => Ok(answer),
            Some(error) if !error.is_some_and(|error| error.is_retriable()) => Err(error),
            _ => {
                self.coordinator = None;
                sleep(RETRY_PAUSE).await;
                Ok(None)
            }
        }
    }

    async fn ask_node<R: ApiRequest>(
        &mut self,
        node: usize,
        request: &R,
        patience: Duration,
    ) -> Option<R::Response> {
        let connection = self.client.connection(node).await.ok()?;
        let answer = timeout(patience, connection.call(request)).await.ok().and_then(Result::ok);
        if answer.is_none() {
            self.client.hang_up(node);
        }
        answer
    }

    /// Commits a partition's next offset, as a member or standalone (generation -1). Returns
    /// whether the commit was acknowledged.
    pub async fn commit(
        &mut self,
        generation: i32,
        member: &StrBytes,
        at: &At,
        offsets: &Offsets,
    ) -> Result<bool, Refusal> {
        let offset = {
            let mut offsets = offsets.borrow_mut();
            let committed = offsets.entry(at.clone()).or_default();
            committed.sent += 1;
            committed.sent
        };
        let request = requests::commit(&self.group, generation, member, at, offset);
        let code = |answer: &OffsetCommitResponse| answer.topics[0].partitions[0].error_code;
        let acknowledged = self.ask(&request, PATIENCE, code).await?.is_some();
        let mut offsets = offsets.borrow_mut();
        let committed = offsets.entry(at.clone()).or_default();
        match acknowledged {
            true => committed.acknowledged = committed.acknowledged.max(offset),
            false => drop(committed.unanswered.insert(offset)),
        }
        Ok(acknowledged)
    }

    /// Fetches the committed offsets, with retries, and checks that none is below the last
    /// acknowledged commit.
    pub async fn check(&mut self, of: &[At], offsets: &Offsets) -> Result<(), Refusal> {
        loop {
            let acknowledged: Vec<i64> = {
                let mut offsets = offsets.borrow_mut();
                of.iter().map(|at| offsets.entry(at.clone()).or_default().acknowledged).collect()
            };
            let Some(told) = self.committed(of).await? else { continue };
            let offsets = offsets.borrow();
            for ((at, told), known) in of.iter().zip(told).zip(acknowledged) {
                if !offsets[at].may_be(told, known) {
                    let what = format!("fetched offset {told} of {at:?}; {known} was committed");
                    self.client.cluster.violation(format!("group {}: {what}", self.group));
                }
            }
            return Ok(());
        }
    }

    /// The committed offsets of partitions, -1 where there is none; `None` on a retriable error.
    async fn committed(&mut self, of: &[At]) -> Result<Option<Vec<i64>>, Refusal> {
        let request = requests::committed(&self.group, of);
        let code = |answer: &OffsetFetchResponse| {
            let group = &answer.groups[0];
            let partitions = group.topics.iter().flat_map(|topic| &topic.partitions);
            let mut codes = partitions.map(|at| at.error_code).chain([group.error_code]);
            codes.find(|code| *code != 0).unwrap_or_default()
        };
        let Some(answer) = self.ask(&request, PATIENCE, code).await? else { return Ok(None) };
        let topics = &answer.groups[0].topics;
        let told = |(topic, index): &At| {
            let topics = topics.iter().filter(|told| told.name.0.as_str() == topic.as_str());
            let mut partitions = topics.flat_map(|told| &told.partitions);
            partitions.find(|at| at.partition_index == *index).map_or(-1, |at| at.committed_offset)
        };
        Ok(Some(of.iter().map(told).collect()))
    }
}
