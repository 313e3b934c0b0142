//! A client of a coordinator: finds the coordinator, follows it when it moves, and checks
//! that offset fetches return what was committed.

use super::client::Client;
use super::{Cluster, TopicPartition};
use crate::requests;
use crate::shared::{RETRY_PAUSE, text};
use protocol::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, FindCoordinatorRequest, GroupId,
    OffsetCommitResponse, OffsetDeleteResponse, OffsetFetchResponse,
};
use protocol::{ApiRequest, ErrorCode, StrBytes};
use runtime::time::sleep;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// A non-retriable error from the coordinator; `None` if Kafka does not define the code.
pub type FatalError = Option<ErrorCode>;

/// The client retries after this long without a response.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// The offsets that a group's clients have committed, by partition.
pub type Offsets = RefCell<BTreeMap<TopicPartition, Committed>>;

/// The commits and deletions of one partition, numbered from 0; -1 stands for none. A commit stores
/// its number as the offset.
pub struct Committed {
    sent: i64,
    acknowledged: i64,
    deletions: Vec<i64>,
    /// Changes without a response, which may be executed after later ones.
    unanswered: BTreeSet<i64>,
}

impl Default for Committed {
    fn default() -> Committed {
        Committed { sent: -1, acknowledged: -1, deletions: Vec::new(), unanswered: BTreeSet::new() }
    }
}

impl Committed {
    /// Whether a fetch may return this offset, given the offset acknowledged before it was sent.
    fn may_be(&self, reported: i64, acknowledged: i64) -> bool {
        let may_be_last = |number| {
            (acknowledged..=self.sent).contains(number) || self.unanswered.contains(number)
        };
        may_be_last(&reported) || reported == -1 && self.deletions.iter().any(may_be_last)
    }
}

/// Numbers a partition's next commit or deletion.
fn next_change(at: &TopicPartition, offsets: &Offsets) -> i64 {
    let mut offsets = offsets.borrow_mut();
    let committed = offsets.entry(at.clone()).or_default();
    committed.sent += 1;
    committed.sent
}

pub struct Coordinated {
    client: Client,
    /// The group, or the transactional id.
    group: String,
    key_type: i8,
    version_max: i16,
    coordinator: Option<usize>,
}

impl Coordinated {
    pub fn new(cluster: &Rc<Cluster>, group: &str) -> Coordinated {
        let (client, group) = (Client::new(cluster), group.to_owned());
        Coordinated { client, group, key_type: 0, version_max: i16::MAX, coordinator: None }
    }

    /// A client of the transaction coordinator of `id`.
    pub fn for_transactions(cluster: &Rc<Cluster>, id: &str) -> Coordinated {
        Coordinated { key_type: 1, ..Coordinated::new(cluster, id) }
    }

    /// Limits the versions of the requests to the coordinator.
    pub fn up_to_version(self, version_max: i16) -> Coordinated {
        Coordinated { version_max, ..self }
    }

    async fn coordinator(&mut self) -> Option<usize> {
        if self.coordinator.is_none() {
            let request = FindCoordinatorRequest::default()
                .with_key_type(self.key_type)
                .with_coordinator_keys(vec![text(&self.group)]);
            let response = self.client.send_to_any(&request).await;
            let found = response.coordinators.first()?;
            self.coordinator = usize::try_from(found.node_id.0 - 1).ok();
        }
        self.coordinator
    }

    /// Sends a request once. `Ok(None)` means that the caller should retry: the call has already
    /// paused, and the next one looks up the coordinator again.
    pub async fn send_request<R: ApiRequest>(
        &mut self,
        request: &R,
        wait_max: Duration,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<Option<R::Response>, FatalError> {
        let response = match self.coordinator().await {
            Some(node) => self.client.call(node, request, wait_max, self.version_max).await.ok(),
            None => None,
        };
        let error = response.as_ref().map(|response| ErrorCode::from_code(code(response)));
        match error {
            Some(Some(ErrorCode::None)) => Ok(response),
            Some(error) if !error.is_some_and(|error| error.is_retriable()) => Err(error),
            _ => {
                self.coordinator = None;
                sleep(RETRY_PAUSE).await;
                Ok(None)
            }
        }
    }

    /// Commits a partition's next offset, as a member or standalone (generation -1). Returns
    /// whether the commit was acknowledged.
    pub async fn commit(
        &mut self,
        generation: i32,
        member: &StrBytes,
        at: &TopicPartition,
        offsets: &Offsets,
    ) -> Result<bool, FatalError> {
        let offset = next_change(at, offsets);
        let request = requests::commit(&self.group, generation, member, at, offset);
        let code = |response: &OffsetCommitResponse| response.topics[0].partitions[0].error_code;
        self.change(&request, code, at, offset, offsets).await
    }

    /// Deletes a partition's offset, or the whole group, which must have no other offset and no
    /// member. Returns whether the deletion was acknowledged.
    pub async fn delete(
        &mut self,
        whole_group: bool,
        at: &TopicPartition,
        offsets: &Offsets,
    ) -> Result<bool, FatalError> {
        let number = next_change(at, offsets);
        offsets.borrow_mut().entry(at.clone()).or_default().deletions.push(number);
        let unless_gone = |code| if code == ErrorCode::GroupIdNotFound.code() { 0 } else { code };
        if whole_group {
            let groups = vec![GroupId(text(&self.group))];
            let request = DeleteGroupsRequest::default().with_groups_names(groups);
            let code = |it: &DeleteGroupsResponse| unless_gone(it.results[0].error_code);
            return self.change(&request, code, at, number, offsets).await;
        }
        let code = |response: &OffsetDeleteResponse| {
            let part = response.topics.first().and_then(|topic| topic.partitions.first());
            unless_gone(part.map_or(response.error_code, |part| part.error_code))
        };
        self.change(&requests::delete_offset(&self.group, at), code, at, number, offsets).await
    }

    /// Sends the change with this number once, and records its outcome.
    async fn change<R: ApiRequest>(
        &mut self,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
        at: &TopicPartition,
        number: i64,
        offsets: &Offsets,
    ) -> Result<bool, FatalError> {
        let unanswered = self.client.unanswered;
        let acknowledged = self.send_request(request, REQUEST_TIMEOUT, code).await?.is_some();
        let mut offsets = offsets.borrow_mut();
        let committed = offsets.entry(at.clone()).or_default();
        if acknowledged {
            committed.acknowledged = committed.acknowledged.max(number);
        } else if self.client.unanswered > unanswered || !self.client.cluster.plan.is_standalone() {
            committed.unanswered.insert(number);
        }
        Ok(acknowledged)
    }

    /// Fetches the committed offsets, with retries, and checks that none is below the last
    /// acknowledged commit.
    pub async fn check(
        &mut self,
        of: &[TopicPartition],
        offsets: &Offsets,
    ) -> Result<(), FatalError> {
        loop {
            let acknowledged: Vec<i64> = {
                let mut offsets = offsets.borrow_mut();
                of.iter().map(|at| offsets.entry(at.clone()).or_default().acknowledged).collect()
            };
            let Some(reported) = self.committed(of).await? else { continue };
            let offsets = offsets.borrow();
            for ((at, reported), known) in of.iter().zip(reported).zip(acknowledged) {
                if !offsets[at].may_be(reported, known) {
                    let what =
                        format!("fetched offset {reported} of {at:?}; {known} was committed");
                    self.client.cluster.violation(format!("group {}: {what}", self.group));
                }
            }
            return Ok(());
        }
    }

    /// The committed offsets of partitions, -1 where there is none; `None` on a retriable error.
    pub async fn committed(
        &mut self,
        of: &[TopicPartition],
    ) -> Result<Option<Vec<i64>>, FatalError> {
        let request = requests::committed(&self.group, of);
        let code = |response: &OffsetFetchResponse| {
            let group = &response.groups[0];
            let partitions = group.topics.iter().flat_map(|topic| &topic.partitions);
            let mut codes = partitions.map(|at| at.error_code).chain([group.error_code]);
            codes.find(|code| *code != 0).unwrap_or_default()
        };
        let Some(response) = self.send_request(&request, REQUEST_TIMEOUT, code).await? else {
            return Ok(None);
        };
        let topics = &response.groups[0].topics;
        let reported = |(topic, index): &TopicPartition| {
            let topics =
                topics.iter().filter(|reported| reported.name.0.as_str() == topic.as_str());
            let mut partitions = topics.flat_map(|reported| &reported.partitions);
            partitions.find(|at| at.partition_index == *index).map_or(-1, |at| at.committed_offset)
        };
        Ok(Some(of.iter().map(reported).collect()))
    }
}
