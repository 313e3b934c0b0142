//! Replica acknowledgements beyond the majority: the leader reports when entries are durable on a
//! requested number of voters (for `min.insync.replicas` above a majority).
//!
//! This has no effect on what is committed. For each voter count requested during the current
//! leadership, only the highest requested and reported indexes are kept. A voter that stays offline
//! therefore costs no memory, however much is appended meanwhile.

use std::collections::BTreeMap;

use crate::apply::{Event, Outbox, Replicated};
use crate::group::Group;
use crate::{RaftIndex, ReplicaId};

/// The requested and reported indexes, keyed by voter count.
#[derive(Default)]
pub(crate) struct ReplicaAckRequests(BTreeMap<usize, Watermarks>);

#[derive(Clone, Copy, Default)]
struct Watermarks {
    requested: u64,
    reported: u64,
}

impl ReplicaAckRequests {
    /// Drops all requests when leadership is lost.
    pub fn clear(&mut self) {
        self.0.clear();
    }
}

impl Group {
    /// Requests a notification when all entries up to `index` are durable on `voters` voters.
    pub(crate) fn request_replica_acks(&mut self, index: u64, voters: usize, out: &mut Outbox) {
        if !self.is_leader() {
            return;
        }
        let marks = self.copies.0.entry(voters).or_default();
        marks.requested = marks.requested.max(index);
        self.report_replica_acks(out);
    }

    /// Notifies the broker of entries that have become durable on enough voters since the last
    /// call.
    pub(crate) fn report_replica_acks(&mut self, out: &mut Outbox) {
        if self.copies.0.values().all(|marks| marks.reported >= marks.requested) {
            return;
        }
        let membership = self.membership();
        let is_voter = |id: &u64| membership.has_voter(ReplicaId(*id));
        let members = self.raft.prs().iter().filter(|(id, _)| is_voter(id));
        let mut durable: Vec<u64> = members.map(|(_, at)| at.matched).collect();
        durable.sort_unstable_by(|a, b| b.cmp(a));
        for (voters, marks) in &mut self.copies.0 {
            // A request for more voters than exist means all of them.
            let nth = (*voters).clamp(1, durable.len().max(1)) - 1;
            let reached = durable.get(nth).copied().unwrap_or_default();
            if marks.reported < marks.requested && reached > marks.reported {
                marks.reported = reached;
                self.responses.awaited.replicated = self.responses.sender;
                let (raft_group, index) = (self.id, RaftIndex(reached));
                out.events.push(Event::Replicated(Replicated {
                    raft_group,
                    voters: *voters,
                    index,
                }));
            }
        }
    }
}
