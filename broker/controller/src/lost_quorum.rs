//! Decides whether the metadata quorum must be rebuilt, from whose metadata, and on which node.
//!
//! There is no metadata leader then, so any survivor decides from the reports of all.
//! `broker/recovery/src/quorum` has the protocol.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use metadata::{Image, METADATA_GROUP, MetadataRecord, NodeId, Ownership, RemoteRecord};
use serde::{Deserialize, Serialize};

use crate::intent_record;
use crate::unclean::{RecoveryError, check_known};

const SKIPPED_MIN: u64 = 1 << 32;

/// The lost nodes may have used producer ids and metadata indexes that no survivor has seen. Both
/// skip this many. The voter of an unfinished rebuild may be lost too, so each lost node counts.
fn skipped(lost: &BTreeSet<NodeId>) -> u64 {
    lost.len().max(1) as u64 * SKIPPED_MIN
}

/// Whether the metadata log has been restarted, so that every new member begins with a snapshot.
pub fn was_rebuilt(image: &Image) -> bool {
    image.index >= SKIPPED_MIN
}

/// What a surviving node knows of the metadata group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetadataSurvey {
    /// The last entry that it knows to be committed.
    pub applied: u64,
    /// The terms of that entry and of all later ones; empty if a snapshot has overtaken the log.
    pub terms: Vec<u64>,
    pub voters: Vec<NodeId>,
    pub leader: Option<NodeId>,
    /// It has the controller role.
    pub is_controller: bool,
    /// The lost nodes that respond to it.
    pub reached: Vec<NodeId>,
    /// The lost nodes that it has already given up.
    pub given_up: Vec<NodeId>,
}

/// The surveys of the nodes that have responded.
pub type Surveys = BTreeMap<NodeId, MetadataSurvey>;

/// The node with the most complete metadata. As in a Raft election the later term wins, and then
/// the longer log, but only among the logs with all that any survivor has applied.
pub fn most_complete(surveys: &Surveys) -> Option<NodeId> {
    let (index, term) = surveys.values().map(|it| (it.applied, it.terms.first())).max()?;
    let is_eligible = |it: &MetadataSurvey| {
        let own = usize::try_from(index - it.applied).ok().and_then(|nth| it.terms.get(nth));
        it.applied == index || own.is_some() && own == term
    };
    let rank = |(node, it): (&NodeId, &MetadataSurvey)| {
        (it.terms.last().copied(), it.applied + it.terms.len() as u64, it.applied, Reverse(*node))
    };
    surveys.iter().filter(|(_, it)| is_eligible(it)).map(rank).max().map(|(.., node)| node.0)
}

/// Whether most of the `voters` are neither `lost` nor gone from the cluster.
pub fn keeps_majority(image: &Image, voters: &[NodeId], lost: &BTreeSet<NodeId>) -> bool {
    let left = voters.iter().filter(|it| !lost.contains(it) && image.nodes.contains_key(*it));
    2 * left.count() > voters.len()
}

/// The node that becomes the only voter. `image` is the most complete metadata. The choice does not
/// depend on any log, so concurrent and repeated recoveries agree on it.
///
/// # Errors
/// [`RecoveryError`] if the quorum must not be rebuilt now.
pub fn new_voter(
    image: &Image,
    lost: &BTreeSet<NodeId>,
    surveys: &Surveys,
) -> Result<NodeId, RecoveryError> {
    check_known(image, lost)?;
    // Once a survivor has given a node up, there is no way back.
    let counts = |node: &NodeId| surveys.values().all(|it| !it.given_up.contains(node));
    if let Some(node) = surveys.values().flat_map(|it| it.reached.iter().copied()).find(counts) {
        return Err(RecoveryError::Alive { node: node.0 });
    }
    let survivors = || image.nodes.keys().filter(|node| !lost.contains(node));
    if let Some(node) = survivors().find(|node| !surveys.contains_key(node)) {
        return Err(RecoveryError::Silent { node: node.0 });
    }
    if let Some(node) = survivors().filter_map(|node| surveys[node].leader).find(counts) {
        return Err(RecoveryError::Led { node: node.0 });
    }
    let chosen = survivors().min_by_key(|node| !surveys[node].is_controller);
    chosen.copied().ok_or(RecoveryError::NoQuorum)
}

/// The records that expel `lost` and make `voter` the whole metadata quorum.
pub fn takeover(image: &Image, lost: &BTreeSet<NodeId>, voter: NodeId) -> Vec<MetadataRecord> {
    let expelled = lost.iter().filter(|node| !image.is_expelled(**node));
    let mut records = Vec::from_iter(expelled.flat_map(|node| image.expulsion(*node)));
    if image.groups.contains_key(&METADATA_GROUP) {
        records
            .push(MetadataRecord::ChangeRaftGroup { group: METADATA_GROUP, voters: vec![voter] });
    }
    let next = image.next_producer_id.saturating_add_unsigned(skipped(lost));
    records.push(MetadataRecord::ProducerIds { next });
    records
}

/// Whether the quorum was rebuilt since this claim to the object store, so that the lost nodes may
/// have made later ones. [`rebuilt`] records that as a claim that replaces itself, which every
/// format version can store. The next claim ends it.
pub fn may_have_lost_claims(ownership: &Ownership) -> bool {
    ownership.replaces == [ownership.claim]
}

/// The metadata with which a quorum of formerly `voter_count` voters continues.
///
/// Its index is beyond all that the old quorum can have reached. So every survivor takes it as a
/// snapshot, and no data group waits for an entry that is lost.
pub fn rebuilt(image: &Image, lost: &BTreeSet<NodeId>, voter: NodeId, voter_count: usize) -> Image {
    let mut records = takeover(image, lost, voter);
    if voter_count > image.redundancy.voters() {
        records.extend(intent_record(image, voter_count, false));
    }
    let fenced = image.nodes.keys().filter(|it| !lost.contains(it) && !image.is_live(**it));
    records.extend(fenced.map(|&node| MetadataRecord::Unfence { node }));
    // Not part of a takeover: `millrace recover` also turns a disk snapshot into a cluster.
    if let Some(ownership) = &image.remote_ownership {
        let ownership = Ownership { replaces: vec![ownership.claim], ..ownership.clone() };
        records.push(MetadataRecord::Remote(RemoteRecord::Ownership(ownership)));
    }
    let mut image = image.clone();
    image.index += skipped(lost);
    image.apply_all(&records).expect("the records were made for this image");
    image
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::unclean::tests::{image, nodes};

    fn source(logs: &[(u64, &[u64])]) -> i32 {
        let survey = |&(applied, terms): &(u64, &[u64])| MetadataSurvey {
            applied,
            terms: terms.to_vec(),
            ..MetadataSurvey::default()
        };
        most_complete(&(1..).map(NodeId).zip(logs.iter().map(survey)).collect()).unwrap().0
    }

    #[test]
    fn the_source_has_all_that_any_survivor_has_applied() {
        assert_eq!(source(&[(5, &[2]), (9, &[2]), (7, &[2, 2])]), 2);
        assert_eq!(source(&[(6, &[2]), (5, &[2, 2, 2])]), 2, "its tail may be committed");
        assert_eq!(source(&[(5, &[2, 2, 2]), (5, &[2, 3])]), 2, "the later term wins");
        assert_eq!(source(&[(5, &[2, 3, 3]), (6, &[2])]), 2, "entry 6 of term 3 was replaced");
        assert_eq!(source(&[(5, &[2, 2, 2]), (6, &[])]), 2, "nothing confirms the tail");
    }

    #[test]
    fn a_rebuild_needs_every_survivor_and_no_sign_of_the_old_quorum() {
        let decide = |survey_of_5: Option<MetadataSurvey>| {
            let others = [3, 4].map(|node| (NodeId(node), MetadataSurvey::default()));
            let all = others.into_iter().chain(survey_of_5.map(|it| (NodeId(5), it)));
            new_voter(&image(), &nodes(&[1, 2]), &all.collect()).map(|node| node.0)
        };
        let quiet = MetadataSurvey::default;
        assert_eq!(decide(Some(quiet())), Ok(3));
        assert_eq!(decide(Some(MetadataSurvey { is_controller: true, ..quiet() })), Ok(5));
        assert_eq!(decide(None), Err(RecoveryError::Silent { node: 5 }));
        let led = MetadataSurvey { leader: Some(NodeId(1)), ..quiet() };
        assert_eq!(decide(Some(led.clone())), Err(RecoveryError::Led { node: 1 }));
        let reached = MetadataSurvey { reached: vec![NodeId(1)], ..led };
        assert_eq!(decide(Some(reached.clone())), Err(RecoveryError::Alive { node: 1 }));
        assert_eq!(decide(Some(MetadataSurvey { given_up: vec![NodeId(1)], ..reached })), Ok(3));
    }

    #[test]
    fn the_first_claim_to_the_store_after_a_rebuild_may_replace_lost_ones() {
        let mut before = image();
        let ownership = Ownership::after(None, Vec::new(), 1);
        assert!(!may_have_lost_claims(&ownership));
        before.remote_ownership = Some(ownership);

        let after = rebuilt(&before, &nodes(&[1, 2]), NodeId(3), 3).remote_ownership.unwrap();
        assert!(may_have_lost_claims(&after));
        assert!(!may_have_lost_claims(&Ownership::after(Some(&after), vec![after.claim], 2)));

        let offline = takeover(&before, &nodes(&[1, 2]), NodeId(3));
        assert!(!offline.iter().any(|it| matches!(it, MetadataRecord::Remote(_))));
    }

    #[test]
    fn a_rebuild_keeps_every_survivor_and_can_be_repeated() {
        let once = rebuilt(&image(), &nodes(&[1, 2]), NodeId(3), 3);
        let twice = rebuilt(&once, &nodes(&[1, 2]), NodeId(3), 1);
        assert!(twice.index > once.index && twice.is_expelled(NodeId(1)));
        assert!(twice.live_nodes().map(|(node, _)| node.0).eq([3, 4, 5]));
        assert_eq!(twice.redundancy.voters(), 3);
    }
}
