//! Decides from the evidence of a round which transactions end, and which partitions must wait.
//!
//! Pure. A partition waits only for evidence that it needs and that may still come. Once it is
//! *overdue*, it continues with what there is. A transaction that may be ongoing then stays open
//! if its coordinator may return: that coordinator ends it, or the coordinator's own election.

use std::collections::{BTreeMap, BTreeSet};

use cluster::TransactionFate;
use metadata::PartitionId;

use super::calls::{OpenTransaction, PlannedMarker, Session, Undelivered, Unfinished};
use super::verdict::{SessionEvidence, Verdict};

/// What can be expected of a partition in this round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// It is elected, and this round settles it.
    Settling,
    /// It is elected, and a later round settles it.
    Elected,
    /// It has a majority.
    Online,
    /// It has none, but may regain it.
    Offline,
    /// Its majority is lost for good, so only an election can continue it.
    Stranded,
}

/// All that a round has found.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    pub(super) standings: BTreeMap<PartitionId, Standing>,
    /// The partitions of `__transaction_state`.
    pub(super) coordinators: Vec<PartitionId>,
    /// The partitions that should have responded to a call, and did not.
    pub(super) silent: BTreeSet<PartitionId>,
    /// Only of the partitions that responded.
    pub(super) open: BTreeMap<PartitionId, Vec<OpenTransaction>>,
    /// The coordinator of each producer id that is in use.
    pub(super) owners: BTreeMap<i64, PartitionId>,
    /// Each with its coordinator.
    pub(super) unfinished: Vec<(PartitionId, Unfinished)>,
    pub(super) sessions: BTreeMap<Session, SessionEvidence>,
}

/// A transaction in doubt on one partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Doubt<'a> {
    pub(super) partition: PartitionId,
    pub(super) session: Session,
    /// `None` if the partition is out of reach, and only the coordinator lists it.
    pub(super) open: Option<&'a OpenTransaction>,
}

/// What a round does.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) fates: Vec<TransactionFate>,
    /// For partitions that are settling or online.
    pub(super) markers: BTreeMap<PartitionId, Vec<PlannedMarker>>,
    /// The settling partitions that must not continue yet.
    pub(super) waiting: BTreeSet<PartitionId>,
}

impl Evidence {
    pub(super) fn standing(&self, id: PartitionId) -> Standing {
        self.standings.get(&id).copied().unwrap_or(Standing::Stranded)
    }

    /// The coordinators that this round settles.
    pub(super) fn retiring(&self) -> impl Iterator<Item = PartitionId> {
        self.coordinators.iter().copied().filter(|it| self.standing(*it) == Standing::Settling)
    }

    /// The transactions that are open on a settling partition, or that may have lost their
    /// coordinator's state.
    pub(super) fn doubts(&self) -> Vec<Doubt<'_>> {
        let (mut doubts, is_retiring) = (Vec::new(), self.retiring().next().is_some());
        let is_settling = |id: &PartitionId| self.standing(*id) == Standing::Settling;
        for (&partition, open) in &self.open {
            let is_in_doubt = |it: &&OpenTransaction| match self.standing(partition) {
                Standing::Settling => true,
                Standing::Online | Standing::Offline => {
                    is_retiring && self.owners.get(&it.session.producer_id).is_none_or(is_settling)
                }
                Standing::Elected | Standing::Stranded => false,
            };
            let open = open.iter().filter(is_in_doubt);
            doubts.extend(open.map(|it| Doubt { partition, session: it.session, open: Some(it) }));
        }
        for (_, unfinished) in self.unfinished.iter().filter(|(owner, _)| is_settling(owner)) {
            let session = unfinished.session;
            let unseen = unfinished.partitions.iter().copied().filter(|it| {
                self.is_out_of_reach(*it)
                    && !self.has_open(*it, |it| it.producer_id == session.producer_id)
            });
            doubts.extend(unseen.map(|partition| Doubt { partition, session, open: None }));
        }
        doubts
    }

    pub(super) fn verdict(&self, doubt: &Doubt<'_>) -> Verdict {
        let none = SessionEvidence::default();
        let evidence = self.sessions.get(&doubt.session).unwrap_or(&none);
        evidence.verdict(doubt.session, doubt.partition, doubt.open)
    }

    pub(super) fn plan(&self, overdue: &BTreeSet<PartitionId>) -> Plan {
        let mut plan = Plan { waiting: self.unfenced(), ..Plan::default() };
        let is_sweep_overdue = self.retiring().any(|it| overdue.contains(&it));
        let mut sweep_waits = self.silent.iter().any(|it| self.standing(*it) == Standing::Online)
            || self.retiring().any(|it| self.silent.contains(&it));
        let mut may_own = self.coordinators.iter();
        let is_owner_missing =
            may_own.any(|it| self.is_out_of_reach(*it) || self.silent.contains(it));
        for doubt @ Doubt { partition, session, open } in self.doubts() {
            let (verdict, standing) = (self.verdict(&doubt), self.standing(partition));
            let known = self.sessions.get(&session);
            let history = known.and_then(|it| it.history.as_ref());
            let owner = self.owners.get(&session.producer_id);
            let may_be_foreign = is_owner_missing && owner.is_none() && history.is_none();
            let may_return = may_be_foreign || owner.is_some_and(|it| self.is_out_of_reach(*it));
            let may_change = !verdict.is_proven && (may_return || !self.silent.is_empty());
            if standing == Standing::Settling {
                if may_change && !overdue.contains(&partition) {
                    plan.waiting.insert(partition);
                    continue;
                }
                // Nothing has fenced its producer, which may still commit it everywhere else.
                let has_ended = || known.is_some_and(|it| it.has_ended(session, partition));
                if may_change && may_return && !has_ended() {
                    continue;
                }
            } else {
                sweep_waits |= may_change || may_be_foreign || standing == Standing::Offline;
                // An intact partition can keep a transaction for a coordinator that may return.
                if may_be_foreign || (may_change && !is_sweep_overdue) {
                    continue;
                }
            }
            let Some(open) = open else { continue };
            plan.fates.push(TransactionFate {
                partition,
                transactional_id: history.map(|it| it.transactional_id.clone()),
                producer_id: session.producer_id,
                first_offset: open.first_offset,
                is_committed: verdict.ending.is_commit,
                is_proven: verdict.is_proven,
            });
            if standing != Standing::Offline {
                plan.markers.entry(partition).or_default().push(PlannedMarker {
                    ending: verdict.ending,
                    first_offset: open.first_offset,
                    coordinator_epoch: open.coordinator_epoch.max(0),
                });
            }
        }
        plan.fates.extend(self.aborted_without_records());
        plan.waiting.extend(self.retiring().filter(|_| sweep_waits));
        plan.waiting.retain(|it| !overdue.contains(it));
        // Its own open transactions are unknown.
        plan.waiting.extend(self.settling().filter(|it| !self.open.contains_key(it)));
        plan
    }

    /// The markers that a retiring coordinator must still deliver: to partitions out of reach, and to
    /// those in `failed`. An id has room for one outcome, which is that of its newest records.
    pub(super) fn undelivered(
        &self,
        coordinator: PartitionId,
        failed: &BTreeSet<PartitionId>,
    ) -> Vec<Undelivered> {
        let mut doubts = self.doubts();
        doubts.retain(|it| {
            self.owners.get(&it.session.producer_id) == Some(&coordinator)
                && (self.is_out_of_reach(it.partition) || failed.contains(&it.partition))
                && self.standing(it.partition) != Standing::Settling
        });
        doubts.sort_by_key(|it| std::cmp::Reverse((it.open.is_some(), it.session)));
        let mut by_producer: BTreeMap<i64, Undelivered> = BTreeMap::new();
        for doubt in doubts {
            let ending = self.verdict(&doubt).ending;
            let new = || Undelivered { ending, partitions: Vec::new() };
            let undelivered = by_producer.entry(doubt.session.producer_id).or_insert_with(new);
            undelivered
                .partitions
                .extend((undelivered.ending == ending).then_some(doubt.partition));
        }
        by_producer.into_values().collect()
    }

    fn settling(&self) -> impl Iterator<Item = PartitionId> {
        self.standings.iter().filter(|(_, it)| **it == Standing::Settling).map(|(id, _)| *id)
    }

    /// Whether a partition may continue later without any settlement.
    fn is_out_of_reach(&self, id: PartitionId) -> bool {
        match self.standing(id) {
            Standing::Offline => true,
            Standing::Online => self.silent.contains(&id),
            Standing::Settling | Standing::Elected | Standing::Stranded => false,
        }
    }

    fn has_open(&self, id: PartitionId, is_wanted: impl Fn(Session) -> bool) -> bool {
        self.open.get(&id).is_some_and(|open| open.iter().any(|it| is_wanted(it.session)))
    }

    /// The settling partitions that may be in a transaction that its producer can still commit.
    fn unfenced(&self) -> BTreeSet<PartitionId> {
        let mut online =
            self.coordinators.iter().filter(|it| self.standing(**it) == Standing::Online);
        match online.any(|it| self.silent.contains(it)) {
            true => self.settling().collect(),
            false => self.ongoing_at(Standing::Offline).map(|(partition, _)| partition).collect(),
        }
    }

    /// The settling partitions in ongoing transactions, whose coordinators have this standing.
    fn ongoing_at(&self, standing: Standing) -> impl Iterator<Item = (PartitionId, &Unfinished)> {
        let all = self.unfinished.iter();
        let ongoing =
            all.filter(move |(owner, it)| it.is_ongoing && self.standing(*owner) == standing);
        let partitions = ongoing.flat_map(|(_, it)| it.partitions.iter().map(move |id| (*id, it)));
        partitions.filter(|(id, _)| self.standing(*id) == Standing::Settling)
    }

    fn aborted_without_records(&self) -> impl Iterator<Item = TransactionFate> {
        let ongoing = self.ongoing_at(Standing::Online);
        let unseen =
            ongoing.filter(|(id, it)| !self.has_open(*id, |session| session == it.session));
        unseen.map(|(partition, unfinished)| TransactionFate {
            partition,
            transactional_id: Some(unfinished.transactional_id.clone()),
            producer_id: unfinished.session.producer_id,
            first_offset: -1,
            is_committed: false,
            is_proven: false,
        })
    }
}

#[cfg(test)]
mod tests;
