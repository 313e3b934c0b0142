//! Advances all reassignments in rounds: poll their progress, decide their steps, commit those.
//!
//! The only state is the seal timers, the number of seals and a round-robin position; a new metadata
//! leader rediscovers the rest.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use metadata::{Image, PartitionId, Placer, ReassignmentState};
use runtime::time::Instant;

use super::absent::absent_replicas;
use super::seals::Seals;
use super::steps::{self, End, Seen, Step};
use crate::Change;

/// Reassignments polled in one round; the others wait for a later round.
const REASSIGNMENTS_MAX: usize = 2048;
/// The bounds of the number of partitions that are sealed at the same time, and its first value.
const SEALED_MIN: usize = 16;
const SEALED_MAX: usize = 1024;
const SEALED_FIRST: usize = 128;
/// A round that takes at most this long, half of a first seal's timeout, may be twice as large.
const COMPLETION_TARGET: Duration = Duration::from_millis(2_500);

/// A step, with the partition and the state of its reassignment that it was decided for.
pub type Decision = (PartitionId, ReassignmentState, Step);

/// The reassignments that one round polls.
pub struct Round {
    /// Those to complete.
    pub sealed: Vec<(PartitionId, ReassignmentState)>,
    /// The timeout for the calls that complete them.
    pub time_limit: Duration,
    /// Those to poll for their copy progress.
    pub copying: Vec<(PartitionId, ReassignmentState)>,
    began: Instant,
}

/// The metadata leader's state between rounds.
pub struct Rounds {
    seals: Seals,
    /// Where polling continues, so that stalled reassignments do not starve the others.
    cursor: Option<PartitionId>,
    sealed_max: usize,
}

impl Default for Rounds {
    fn default() -> Rounds {
        Rounds { seals: Seals::default(), cursor: None, sealed_max: SEALED_FIRST }
    }
}

impl Rounds {
    /// Begins a round: selects the reassignments to poll. Unclean elections have their own rounds.
    pub fn begin(&mut self, image: &Image, now: Instant) -> Round {
        let is_clean = |(id, _): &(PartitionId, _)| image.unclean.elected(*id).is_none();
        let sealed: Vec<_> = image.reassignments.sealed().filter(is_clean).collect();
        self.seals.follow(image, now);
        let time_limit = self.seals.time_limit(&sealed, now);
        Round { sealed, time_limit, copying: self.copying(image), began: now }
    }

    /// Ends a round that began with the same image. `complete` has the ends of the sealed partitions
    /// that were complete at the time `now`; `near` has the others that have nearly caught up.
    pub fn decide(
        &mut self,
        image: &Image,
        round: &Round,
        complete: &BTreeMap<PartitionId, End>,
        now: Instant,
        near: &BTreeSet<PartitionId>,
    ) -> Vec<Decision> {
        self.resize(round.sealed.len(), complete.len(), now - round.began);
        let mut steps = Vec::new();
        for (id, of) in &round.sealed {
            let is_overdue = self.seals.is_overdue(*id, of, now);
            let seen = Seen { near: true, complete: complete.get(id).copied(), is_overdue };
            let step = steps::next(image, *id, of, &seen);
            if step == Step::Unseal {
                self.seals.record_timeout(*id, of, now);
            }
            steps.push((*id, *of, step));
        }
        let stay_sealed = steps.iter().filter(|(.., step)| *step == Step::Wait).count();
        let mut room = self.sealed_max.saturating_sub(stay_sealed);
        for (id, of) in &round.copying {
            let near = near.contains(id) && room > 0 && !self.seals.is_backing_off(*id, of, now);
            let seen = Seen { near, complete: None, is_overdue: false };
            let step = steps::next(image, *id, of, &seen);
            room -= usize::from(step == Step::Seal);
            steps.push((*id, *of, step));
        }
        let seals_any = steps.iter().any(|(.., step)| *step == Step::Seal);
        if round.copying.len() == REASSIGNMENTS_MAX && !seals_any {
            self.cursor = round.copying.last().map(|(id, _)| *id);
        }
        steps.retain(|(.., step)| *step != Step::Wait);
        steps
    }

    /// Adapts the number of seals to a round that completed `complete` of `sealed` partitions.
    ///
    /// Sealed partitions share their commits and checkpoints, but all wait for the slowest. Much
    /// of a round's time is the wait for other checkpoints, which fewer seals would not shorten. So
    /// the number falls only after a round that ran out of time.
    fn resize(&mut self, sealed: usize, complete: usize, took: Duration) {
        if took <= COMPLETION_TARGET {
            self.sealed_max = self.sealed_max.max(2 * complete).min(SEALED_MAX);
        } else if complete < sealed {
            self.sealed_max = SEALED_MIN.max(self.sealed_max / 2);
        } else {
            self.sealed_max = self.sealed_max.max(SEALED_FIRST.min(2 * complete));
        }
    }

    /// The next reassignments to poll for their copy progress.
    fn copying(&self, image: &Image) -> Vec<(PartitionId, ReassignmentState)> {
        let Some(first) = self.cursor.or_else(|| image.reassignments.keys().next().copied()) else {
            return Vec::new();
        };
        let all = image.reassignments.range(first..).chain(image.reassignments.range(..first));
        let copying = all.filter(|(_, of)| of.sealed.is_none()).take(REASSIGNMENTS_MAX);
        copying.map(|(id, of)| (*id, *of)).collect()
    }
}

/// The records of the `decisions` that still apply; responds whether there are any.
pub fn commit(image: &Image, decisions: &[Decision]) -> Change<bool> {
    let mut placer = Placer::new(image);
    let records = decisions
        .iter()
        .flat_map(|(id, of, step)| steps::records(image, &mut placer, *id, of, *step));
    let records: Vec<_> = records.collect();
    Change { response: !records.is_empty(), records }
}

/// The partitions that every voter of the new group confirmed, except the [`absent_replicas`], which
/// must not be asked. A voter that was not asked because it is no longer registered has not
/// confirmed. Each response comes with the partitions that it is about.
pub fn confirmed_by_all(
    image: &Image,
    responses: impl Iterator<Item = (Vec<PartitionId>, Option<Vec<bool>>)>,
) -> BTreeSet<PartitionId> {
    let mut yes: BTreeMap<PartitionId, usize> = BTreeMap::new();
    for (asked, response) in responses {
        let response =
            response.filter(|response| response.len() == asked.len()).unwrap_or_default();
        for (id, _) in asked.iter().zip(response).filter(|(_, confirmed)| *confirmed) {
            *yes.entry(*id).or_default() += 1;
        }
    }
    let needed = |id: &PartitionId| {
        let voters = image.voters(image.reassignment_of(*id)?.to);
        Some(voters.len() - absent_replicas(image, *id).len())
    };
    yes.into_iter().filter(|(id, count)| needed(id) == Some(*count)).map(|(id, _)| id).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use metadata::{MetadataRecord, NodeId, PartitionRecord, RaftGroupId, TopicId};

    #[test]
    fn fewer_partitions_are_sealed_only_after_a_round_that_ran_out_of_time() {
        let (mut rounds, slow) = (Rounds::default(), 2 * COMPLETION_TARGET);
        let mut after = |sealed, complete, took| {
            rounds.resize(sealed, complete, took);
            rounds.sealed_max
        };
        assert_eq!(after(0, 0, Duration::ZERO), 128);
        assert_eq!(after(128, 0, slow), 64);
        assert_eq!(after(64, 64, slow), 128);
        assert_eq!(after(128, 128, slow), 128);
        assert_eq!(after(128, 128, COMPLETION_TARGET), 256);
        assert_eq!(after(200, 200, COMPLETION_TARGET), 400, "a round need not be full");
        assert_eq!(after(400, 400, slow), 400);
        assert_eq!(after(400, 400, Duration::ZERO), 800);
        assert_eq!(after(800, 800, Duration::ZERO), SEALED_MAX);
    }

    #[test]
    fn a_partition_is_complete_only_if_every_voter_of_its_new_group_confirms() {
        let (config, _) = config::NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
        let mut image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
        let (topic, from, to) = (TopicId([7; 16]), RaftGroupId(1), RaftGroupId(2));
        let nodes = |ids: &[i32]| ids.iter().copied().map(NodeId).collect();
        let records = [
            MetadataRecord::CreateRaftGroup { group: from, voters: nodes(&[1]) },
            MetadataRecord::CreateRaftGroup { group: to, voters: nodes(&[2, 3]) },
            MetadataRecord::CreateTopic {
                topic,
                name: "t".to_owned(),
                partitions: vec![PartitionRecord { group: from, epoch_base: 0 }],
                configs: Vec::new(),
            },
            MetadataRecord::BeginReassignment { topic, index: 0, to, id: 5 },
        ];
        records.iter().for_each(|record| image.apply(record).unwrap());
        let asked = vec![PartitionId { topic, index: 0 }];
        let responded = |responses: &[Option<bool>]| {
            let responses = responses
                .iter()
                .map(|confirmed| (asked.clone(), confirmed.map(|confirmed| vec![confirmed])));
            !confirmed_by_all(&image, responses).is_empty()
        };
        assert!(responded(&[Some(true), Some(true)]));
        assert!(!responded(&[Some(true), Some(false)]));
        assert!(!responded(&[Some(true), None]));
        assert!(!responded(&[Some(true)]), "the other voter is no longer registered");
        assert!(!responded(&[]));
    }
}
