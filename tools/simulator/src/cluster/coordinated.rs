//! A client of a coordinator: finds the coordinator, follows it when it moves, and checks
//! that offset fetches return what was committed.

use super::client::Client;
use super::{Cluster, TopicPartition};
use crate::requests;
use crate::shared::{RETRY_PAUSE, text};
use crate::workload::Requester;
use protocol::messages::{FindCoordinatorRequest, OffsetCommitResponse, OffsetFetchResponse};
use protocol::{ApiRequest, ErrorCode, StrBytes};
use runtime::time::{sleep, timeout};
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
    fn may_be(&self, reported: i64, acknowledged: i64) -> bool {
        (acknowledged..=self.sent).contains(&reported) || self.unanswered.contains(&reported)
    }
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
            Some(node) => self.send_to_node(node, request, wait_max).await,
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

    async fn send_to_node<R: ApiRequest>(
        &mut self,
        node: usize,
        request: &R,
        wait_max: Duration,
    ) -> Option<R::Response> {
        let connection = self.client.connection(node).await.ok()?;
        let call = connection.call_up_to(request, self.version_max);
        let response = timeout(wait_max, call).await.ok().and_then(Result::ok);
        if response.is_none() {
            self.client.disconnect(node);
        }
        response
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
        let offset = {
            let mut offsets = offsets.borrow_mut();
            let committed = offsets.entry(at.clone()).or_default();
            committed.sent += 1;
            committed.sent
        };
        let request = requests::commit(&self.group, generation, member, at, offset);
        let code = |response: &OffsetCommitResponse| response.topics[0].partitions[0].error_code;
        let acknowledged = self.send_request(&request, REQUEST_TIMEOUT, code).await?.is_some();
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
