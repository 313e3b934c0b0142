//! The claim of a partition: the one producer that may write to it.
//!
//! Pure. A claim changes by an item in the Raft log, so every batch after that item was checked
//! against it. It has no offset: checkpoints and copies carry the latest committed claim with the
//! producers' state, and replays meet older ones. So a replica keeps the highest version that it
//! has seen. Whether the holder is alive is no part of this state.
//!
//! Invariant: a proposed claim has a higher version than the committed one.

use record::BatchHeader;
use serde::{Deserialize, Serialize};

/// The producer that holds a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// The producer's id.
    pub producer_id: i64,
    /// Its first epoch under the claim. Its batches from before the claim are fenced too.
    pub producer_epoch: i16,
    /// The silence after which another writer may take the claim; 0 once the holder is known to be gone.
    pub timeout_ms: u32,
}

/// One version of a partition's claim. The default is that of a partition that was never claimed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// Grows with each change.
    pub version: u64,
    /// `None` after a release.
    pub holder: Option<Holder>,
}

impl Claim {
    /// Whether the holder has written `batch` under this claim.
    pub fn covers(&self, batch: &BatchHeader) -> bool {
        self.is_held_by(batch.producer_id, batch.producer_epoch)
    }

    /// Whether this producer has taken the claim, with this epoch or an earlier one.
    pub fn is_held_by(&self, producer_id: i64, producer_epoch: i16) -> bool {
        self.holder.is_some_and(|holder| {
            holder.producer_id == producer_id && holder.producer_epoch <= producer_epoch
        })
    }

    /// The claim that follows this one on the leader of `leader_epoch`. Its version also exceeds
    /// those of earlier leaders that an unclean election has lost, and that a replica may still have.
    pub fn passed_to(&self, holder: Option<Holder>, leader_epoch: i32) -> Claim {
        let first_of_epoch = u64::from(leader_epoch.max(0).unsigned_abs()) << 32;
        Claim { version: first_of_epoch.max(self.version + 1), holder }
    }

    /// The body of the claim's item in the Raft log.
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("a claim has only numbers")
    }

    /// Decodes the body of an item.
    pub fn decode(body: &[u8]) -> Option<Claim> {
        postcard::from_bytes(body).ok()
    }
}

/// A replica's versions of the claim. A partition that was never claimed allocates nothing.
#[derive(Clone, Debug, Default)]
pub struct ClaimState(Option<Box<Versions>>);

#[derive(Clone, Debug, Default)]
struct Versions {
    committed: Claim,
    /// Only on a leader.
    proposed: Option<Claim>,
}

impl ClaimState {
    /// The claim that new batches are checked against, which may not be committed yet.
    pub fn latest(&self) -> Claim {
        self.0.as_ref().map_or(Claim::default(), |it| it.proposed.unwrap_or(it.committed))
    }

    /// The latest committed claim; `None` if there has been none.
    pub fn committed(&self) -> Option<Claim> {
        Some(self.0.as_ref()?.committed).filter(|claim| claim.version > 0)
    }

    /// Whether a change awaits its commit.
    pub fn is_changing(&self) -> bool {
        self.0.as_ref().is_some_and(|it| it.proposed.is_some())
    }

    pub(crate) fn propose(&mut self, claim: Claim) {
        let (latest, new) = (self.latest().version, claim.version);
        assert!(latest < new, "claim {new} is proposed after claim {latest}");
        self.0.get_or_insert_default().proposed = Some(claim);
    }

    pub(crate) fn commit(&mut self, claim: Claim) {
        let versions = self.0.get_or_insert_default();
        if claim.version > versions.committed.version {
            versions.committed = claim;
        }
        versions.proposed.take_if(|proposed| proposed.version <= claim.version);
    }

    /// Forgets the proposal of a leader that has become a follower.
    pub(crate) fn forget_proposed(&mut self) {
        if let Some(versions) = &mut self.0 {
            versions.proposed = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOLDER: Holder = Holder { producer_id: 7, producer_epoch: 2, timeout_ms: 200 };

    #[test]
    fn an_item_has_the_bytes_of_version_15() {
        let claim = Claim { version: 3, holder: Some(HOLDER) };
        assert_eq!(claim.encode(), [3, 1, 14, 4, 0xc8, 1]);
        assert_eq!(Claim::decode(&claim.encode()), Some(claim));
        assert_eq!(Claim { holder: None, ..claim }.encode(), [3, 0]);
    }

    #[test]
    fn the_claim_is_the_fourth_part_of_the_producer_state() {
        let mut producers = crate::ProducerStates::default();
        producers.claim.commit(Claim { version: 3, holder: None });
        let bytes = [&[0, 0][..], &[0xff; 9], &[1], &[3, 0]].concat();
        assert_eq!(producers.snapshot(0), bytes);

        let restored = crate::ProducerStates::restore(&bytes, 0).unwrap();
        assert_eq!(restored.claim.committed(), producers.claim.committed());
        assert_eq!(restored.dropped_marker_end(), None);
    }

    #[test]
    fn a_replay_of_an_older_claim_changes_nothing_and_a_lost_proposal_is_forgotten() {
        let first = Claim::default().passed_to(Some(HOLDER), 0);
        let second = first.passed_to(None, 0);
        let mut state = ClaimState::default();
        state.commit(second);
        state.commit(first);
        assert_eq!(state.latest(), second);

        let third = second.passed_to(Some(HOLDER), 0);
        state.propose(third);
        assert_eq!((state.latest(), state.committed()), (third, Some(second)));
        state.forget_proposed();
        assert_eq!(state.latest(), second);
    }

    #[test]
    fn a_later_leader_outranks_the_claims_that_it_has_missed() {
        let missed = Claim { version: 1_000, holder: None }.passed_to(Some(HOLDER), 4);
        assert!(Claim::default().passed_to(None, 5).version > missed.version);
    }
}
