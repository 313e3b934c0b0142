//! Serves `SettleTransactions`: gathers the evidence of one round, and carries out its plan.
//!
//! Lives on: the metadata shard of every node.
//!
//! Order: coordinators abort before their histories are read, so no producer can commit a
//! transaction that the round has seen as ongoing. A coordinator's ids are retired last, because
//! they tell which transactions are its own.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use cluster::{ClusterShard, Peers, SettleTransactions, Settlement};
use context::Images;
use futures_util::future::{join, join_all};
use metadata::{Image, PartitionId, Topic};
use rpc::PeerId;
use runtime::time::{Instant, sleep};

use super::calls::{
    AppendMarkers, Asked, PlannedMarker, ReadHistories, RetireIds, Session, SurveyCoordinators,
    TraceMarkers,
};
use super::coordinator_responder::CoordinatorResponder;
use super::frozen_writer::FrozenWriter;
use super::partition_responder::PartitionResponder;
use super::plan::{Evidence, Plan, Standing};
use super::replica_reader::ReplicaReader;
use super::sources::Sources;
use crate::markers::{MarkerError, WriteMarkers};
use crate::{TRANSACTIONS_TOPIC, TransactionShard};

/// How long a partition waits for evidence: enough for a node to restart.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// How long a plan waits for replicas that should respond, as during a change of leaders.
const PLAN_WAIT_MAX: Duration = Duration::from_secs(3);
const PLAN_RETRY_AFTER: Duration = Duration::from_millis(200);
/// Longer than a leader waits for its markers to commit.
const MARKER_TIMEOUT: Duration = Duration::from_secs(6);

/// Settles the transactions of elected partitions, and keeps this shard's responders alive.
pub(crate) struct Settler {
    images: Images,
    peers: Rc<Peers>,
    shards: usize,
    /// When each elected partition first had to wait.
    waiting_since: RefCell<BTreeMap<PartitionId, Instant>>,
    _responders: (Rc<PartitionResponder>, Rc<CoordinatorResponder>),
}

impl Settler {
    pub(crate) fn new(cluster: &ClusterShard, coordinators: &Rc<TransactionShard>) -> Rc<Settler> {
        let (peers, reader) = (&cluster.peers, ReplicaReader::new(&cluster.replicas));
        let partitions =
            PartitionResponder::new(peers, &reader, &FrozenWriter::new(cluster, &reader));
        let part = Rc::new(Settler {
            images: cluster.replicas.images.clone(),
            peers: peers.clone(),
            shards: cluster.replicas.shard.count,
            waiting_since: RefCell::default(),
            _responders: (partitions, CoordinatorResponder::new(peers, &reader, coordinators)),
        });
        peers.register(&part, async |call: SettleTransactions, part| part.serve(call).await);
        part
    }

    async fn serve(&self, call: SettleTransactions) -> Settlement {
        let elected: Vec<PartitionId> = call.replicas.iter().map(|(id, _)| *id).collect();
        if self.images.current().topic(TRANSACTIONS_TOPIC).is_none() {
            return Settlement { transactions: Vec::new(), settled: elected };
        }
        let deadline = Instant::now() + PLAN_WAIT_MAX;
        loop {
            let (sources, evidence) = self.gather(&call, &elected).await;
            if !call.is_dry_run {
                return self.settle(&sources, &evidence, elected).await;
            } else if evidence.silent.is_empty() || Instant::now() >= deadline {
                let transactions = evidence.plan(&elected.into_iter().collect()).fates;
                return Settlement { transactions, settled: Vec::new() };
            }
            sleep(PLAN_RETRY_AFTER).await;
        }
    }

    async fn gather(
        &self,
        call: &SettleTransactions,
        elected: &[PartitionId],
    ) -> (Sources, Evidence) {
        let image = self.images.current();
        let coordinators = image.topic(TRANSACTIONS_TOPIC).into_iter().flat_map(|it| ids_of(it));
        let mut evidence = Evidence { coordinators: coordinators.collect(), ..Evidence::default() };
        let mut sources = Sources::new(image.clone(), &self.peers, self.shards, call);
        sources.survey([elected, &evidence.coordinators].concat(), &mut evidence).await;
        if evidence.retiring().next().is_some() {
            sources.survey(writable(&image), &mut evidence).await;
        }
        survey_coordinators(&sources, &mut evidence, elected, !call.is_dry_run).await;
        read_histories(&sources, &mut evidence).await;
        trace_markers(&mut sources, &mut evidence, &image).await;
        (sources, evidence)
    }

    async fn settle(
        &self,
        sources: &Sources,
        evidence: &Evidence,
        mut settled: Vec<PartitionId>,
    ) -> Settlement {
        let image = self.images.current();
        let overdue = self.overdue(&image);
        let Plan { fates, markers, mut waiting } = evidence.plan(&overdue);
        let failed = self.write_markers(sources, evidence, &markers).await;
        let is_marked = |id: &PartitionId| markers.contains_key(id) && !failed.contains(id);
        for fate in fates.iter().filter(|it| is_marked(&it.partition)) {
            tracing::info!(
                topic = image.topic_by_id(fate.partition.topic).map_or("", |it| &it.name),
                partition = fate.partition.index,
                producer_id = fate.producer_id,
                first_offset = fate.first_offset,
                committed = fate.is_committed,
                decided = fate.is_proven,
                "ended a transaction that an unclean election left in doubt"
            );
        }
        waiting.extend(failed.iter().filter(|it| evidence.standing(**it) == Standing::Settling));
        waiting
            .extend(evidence.retiring().filter(|it| !failed.is_empty() && !overdue.contains(it)));
        let retire = |asked: Vec<Asked>| {
            RetireIds(
                asked.iter().map(|it| (it.id, evidence.undelivered(it.id, &failed))).collect(),
            )
        };
        let retired =
            sources.ask(evidence.retiring().filter(|it| !waiting.contains(it)), retire).await;
        waiting.extend(retired.iter().filter(|(_, done)| done.is_none()).map(|(id, _)| *id));
        self.note_waiting(&waiting);
        settled.retain(|id| !waiting.contains(id) && evidence.standings.contains_key(id));
        Settlement { transactions: fates, settled }
    }

    fn overdue(&self, image: &Image) -> BTreeSet<PartitionId> {
        let mut waiting = self.waiting_since.borrow_mut();
        waiting.retain(|id, _| image.unclean.elected(*id).is_some());
        waiting.iter().filter(|(_, since)| since.elapsed() >= WAIT_MAX).map(|(id, _)| *id).collect()
    }

    fn note_waiting(&self, waiting: &BTreeSet<PartitionId>) {
        let mut since = self.waiting_since.borrow_mut();
        waiting.iter().for_each(|id| _ = since.entry(*id).or_insert_with(Instant::now));
    }

    /// Returns the partitions that may still lack a marker.
    async fn write_markers(
        &self,
        sources: &Sources,
        evidence: &Evidence,
        markers: &BTreeMap<PartitionId, Vec<PlannedMarker>>,
    ) -> BTreeSet<PartitionId> {
        let is_frozen = |id: &PartitionId| evidence.standing(*id) == Standing::Settling;
        let append = |asked: Vec<Asked>| {
            AppendMarkers(asked.iter().map(|it| (it.id, markers[&it.id].clone())).collect())
        };
        let frozen = sources.ask(markers.keys().copied().filter(is_frozen), append);
        let online = markers.iter().filter(|(id, _)| !is_frozen(id)).flat_map(|(&id, markers)| {
            markers.iter().map(move |marker| async move {
                (id, self.write_marker(sources.host(id), id, marker).await)
            })
        });
        let (frozen, online) = join(frozen, join_all(online)).await;
        frozen
            .into_iter()
            .chain(online)
            .filter(|(_, done)| done.is_none())
            .map(|(id, _)| id)
            .collect()
    }

    /// Writes a marker as a coordinator does.
    async fn write_marker(
        &self,
        leader: Option<PeerId>,
        id: PartitionId,
        &PlannedMarker { ending, coordinator_epoch, .. }: &PlannedMarker,
    ) -> Option<()> {
        let call = WriteMarkers {
            producer_id: ending.session.producer_id,
            producer_epoch: ending.marker_epoch(),
            is_commit: ending.is_commit,
            coordinator_epoch,
            bumps_epoch: ending.bumps_epoch,
            partitions: vec![(id.topic, id.index)],
        };
        let result = self.peers.call(leader?, call, MARKER_TIMEOUT).await?.pop()?;
        // With a higher epoch on the partition, another marker has ended the transaction.
        matches!(result, Ok(()) | Err(MarkerError::ProducerFenced)).then_some(())
    }
}

/// Finds the coordinators of the open transactions. With `aborts`, the online ones abort their
/// ongoing transactions that include one of `elected`.
async fn survey_coordinators(
    sources: &Sources,
    evidence: &mut Evidence,
    elected: &[PartitionId],
    aborts: bool,
) {
    let open = evidence.open.values().flatten();
    let producer_ids = BTreeSet::from_iter(open.map(|it| it.session.producer_id));
    let call = |coordinators| {
        let (producer_ids, elected) = (producer_ids.iter().copied().collect(), elected.to_vec());
        SurveyCoordinators { coordinators, producer_ids, elected, aborts }
    };
    for (id, survey) in sources.ask(evidence.coordinators.clone(), call).await {
        let Some(survey) = survey else {
            evidence.silent.insert(id);
            continue;
        };
        let unfinished = survey.unfinished.iter().map(|it| it.session.producer_id);
        evidence.owners.extend(survey.owned.into_iter().chain(unfinished).map(|it| (it, id)));
        evidence.unfinished.extend(survey.unfinished.into_iter().map(|it| (id, it)));
    }
}

async fn read_histories(sources: &Sources, evidence: &mut Evidence) {
    let sessions = BTreeSet::from_iter(evidence.doubts().iter().map(|it| it.session));
    let owner = |session: &Session| evidence.owners.get(&session.producer_id).copied();
    // A retired producer id may be in any log.
    let owners: Option<BTreeSet<PartitionId>> = sessions.iter().map(owner).collect();
    let owners = owners.unwrap_or_else(|| evidence.coordinators.iter().copied().collect());
    let call =
        |coordinators| ReadHistories { coordinators, sessions: sessions.iter().copied().collect() };
    for (id, histories) in sources.ask(owners, call).await {
        evidence.silent.extend(histories.is_none().then_some(id));
        for (session, mut history) in histories.into_iter().flatten() {
            history.may_lack_tail |= evidence.standing(id) != Standing::Online;
            evidence.sessions.entry(session).or_default().history = Some(history);
        }
    }
}

/// Adds the traces that may prove or change a verdict.
async fn trace_markers(sources: &mut Sources, evidence: &mut Evidence, image: &Image) {
    let (mut sessions, mut partitions, mut needs_witnesses) =
        (BTreeSet::new(), BTreeSet::new(), false);
    for doubt in evidence.doubts() {
        let known = evidence.sessions.get(&doubt.session).filter(|it| !it.needs_witnesses());
        needs_witnesses |= known.is_none();
        if known
            .is_none_or(|it| it.sole_transaction().is_none() && !evidence.verdict(&doubt).is_proven)
        {
            sessions.insert(doubt.session);
            partitions.insert(doubt.partition);
        }
    }
    if needs_witnesses {
        sources.survey(writable(image), evidence).await;
        partitions.extend(evidence.standings.keys());
    }
    let call =
        |partitions| TraceMarkers { partitions, sessions: sessions.iter().copied().collect() };
    for (id, traces) in sources.ask(partitions, call).await {
        evidence.silent.extend(traces.is_none().then_some(id));
        for (session, trace) in traces.into_iter().flatten() {
            evidence.sessions.entry(session).or_default().traces.insert(id, trace);
        }
    }
}

/// The partitions that may be in transactions of this cluster.
fn writable(image: &Image) -> Vec<PartitionId> {
    image.topics().filter(|topic| !topic.is_read_only()).flat_map(|topic| ids_of(topic)).collect()
}

fn ids_of(topic: &Topic) -> impl Iterator<Item = PartitionId> {
    (0..topic.partitions.len() as i32).map(|index| PartitionId { topic: topic.id, index })
}
