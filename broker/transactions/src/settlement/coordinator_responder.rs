//! Serves the calls that ask partitions of `__transaction_state` for their transactions.
//!
//! Lives on: every shard. A leader's current state comes from its coordinator. That of any other
//! replica, and every history, comes from the log.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use cluster::Peers;
use context::Images;
use futures_util::future::join_all;
use metadata::PartitionId;
use transaction_coordinator::{
    ListFilter, Listing, Operation, Protocol, Reply, Request, Transaction, TransactionState,
};

use super::calls::{CoordinatorSurvey, ReadHistories, Session, SurveyCoordinators, Unfinished};
use super::history::{History, HistoryBuilder, session_of};
use super::replica_reader::{ReplicaReader, ReplicaView, Stored, ids_of};
use crate::TransactionShard;

/// The coordinators' side of a settlement.
pub(super) struct CoordinatorResponder {
    images: Images,
    reader: Rc<ReplicaReader>,
    coordinators: Rc<TransactionShard>,
}

impl CoordinatorResponder {
    pub(super) fn new(
        peers: &Peers,
        reader: &Rc<ReplicaReader>,
        coordinators: &Rc<TransactionShard>,
    ) -> Rc<Self> {
        let part = Rc::new(CoordinatorResponder {
            images: coordinators.images.clone(),
            reader: reader.clone(),
            coordinators: coordinators.clone(),
        });
        peers.register(&part, async |call: SurveyCoordinators, part| part.survey(call).await);
        peers.register(&part, async |call: ReadHistories, part| part.read_all(call).await);
        part
    }

    async fn survey(&self, call: SurveyCoordinators) -> Vec<Option<CoordinatorSurvey>> {
        let views = self.reader.views(&call.coordinators).await;
        let producer_ids = &BTreeSet::from_iter(call.producer_ids);
        let (elected, aborts) = (&BTreeSet::from_iter(call.elected), call.aborts);
        let surveys = call.coordinators.iter().zip(views).map(|(asked, view)| async move {
            let view = view?;
            match asked.must_lead {
                true => self.survey_leader(asked.id.index, producer_ids, elected, aborts).await,
                false => self.survey_log(&view, producer_ids).await,
            }
        });
        join_all(surveys).await
    }

    async fn survey_leader(
        &self,
        index: i32,
        producer_ids: &BTreeSet<i64>,
        elected: &BTreeSet<PartitionId>,
        aborts: bool,
    ) -> Option<CoordinatorSurvey> {
        let producer_ids = Some(producer_ids.clone());
        let owned = self.list(index, ListFilter { producer_ids, ..ListFilter::default() }).await?;
        let states = Some([TransactionState::Ongoing].into());
        let ongoing = self.list(index, ListFilter { states, ..ListFilter::default() }).await?;
        let ongoing = ongoing.into_iter().map(|Listing { transactional_id: id, .. }| async move {
            let Reply::Described(state) = self.call(index, Request::Describe(id.clone())).await?
            else {
                return None;
            };
            let unfinished = self.unfinished(&id, &state).filter(|it| {
                it.is_ongoing && it.partitions.iter().any(|partition| elected.contains(partition))
            });
            if aborts && unfinished.is_some() {
                // With a bump, as after a timeout, so that the producer is fenced in either protocol.
                let (producer, protocol) = (state.producer, Protocol::EpochBump);
                let abort = Operation::End { producer, is_commit: false, protocol };
                self.call(index, Request::Operate(id, abort)).await?;
            }
            Some(unfinished)
        });
        let unfinished: Option<Vec<_>> = join_all(ongoing).await.into_iter().collect();
        let unfinished = unfinished?.into_iter().flatten().collect();
        Some(CoordinatorSurvey {
            owned: owned.iter().map(|it| it.producer_id).collect(),
            unfinished,
        })
    }

    async fn survey_log(
        &self,
        view: &ReplicaView,
        producer_ids: &BTreeSet<i64>,
    ) -> Option<CoordinatorSurvey> {
        let mut survey = CoordinatorSurvey::default();
        for (id, state) in self.reader.last_states(view).await? {
            survey.owned.extend(producer_ids.get(&state.producer.id));
            survey.unfinished.extend(self.unfinished(&id, &state));
        }
        Some(survey)
    }

    fn unfinished(&self, id: &str, state: &Transaction) -> Option<Unfinished> {
        // Only a transaction that is not complete has partitions.
        (!state.partitions.is_empty()).then(|| Unfinished {
            transactional_id: id.to_owned(),
            session: session_of(state),
            is_ongoing: state.state == TransactionState::Ongoing,
            partitions: ids_of(&self.images.current(), &state.partitions),
        })
    }

    async fn list(&self, index: i32, filter: ListFilter) -> Option<Vec<Listing>> {
        let reply = self.call(index, Request::List(Arc::new(filter))).await?;
        if let Reply::Listed(listings) = reply { Some(listings) } else { None }
    }

    async fn call(&self, index: i32, request: Request) -> Option<Reply> {
        let response = self.coordinators.call_partition(self.coordinators.shard.id, index, request);
        response.await.flatten().ok()
    }

    async fn read_all(&self, call: ReadHistories) -> Vec<Option<Vec<(Session, History)>>> {
        let mut histories = Vec::with_capacity(call.coordinators.len());
        for view in self.reader.views(&call.coordinators).await {
            histories.push(match view {
                Some(view) => self.read(&view, &call.sessions).await,
                None => None,
            });
        }
        histories
    }

    async fn read(
        &self,
        view: &ReplicaView,
        sessions: &[Session],
    ) -> Option<Vec<(Session, History)>> {
        let (mut builder, image) = (HistoryBuilder::new(sessions), self.images.current());
        let visit = |stored: Stored<'_>| match stored {
            Stored::Record(id, state) => {
                builder.record(id, state.as_ref(), |it| ids_of(&image, it))
            }
            Stored::Gap => builder.gap(),
        };
        self.reader.scan_coordinator(view, visit).await?;
        Some(builder.finish())
    }
}
