//! Detects two members that use one partition or task at the same time.
//!
//! An overlap alone proves nothing: one of the two may have been removed from the group without
//! knowing it. It is a violation only if both later commit an offset as members, because a commit
//! needs a quorum, and a removed member id is never used again. This needs no assumption on time.

use protocol::Uuid;
use std::collections::{BTreeMap, BTreeSet};

/// A partition, or a task of the only subtopology.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Unit {
    /// Nil for a task.
    pub topic: Uuid,
    pub partition: i32,
    pub is_standby: bool,
}

pub type Units = BTreeSet<Unit>;

/// What one member believes.
#[derive(Debug, Default)]
pub struct View {
    pub process: usize,
    pub epoch: i32,
    /// The last assignment received.
    pub assigned: Units,
    /// The units in use: the assigned ones, and those that the member has yet to revoke.
    pub owned: Units,
    /// The units that every unanswered heartbeat reported as owned. Such a heartbeat may be
    /// executed late, and then counts as the revocation of all others, in Kafka too.
    pub trusted: Option<Units>,
}

struct Overlap {
    description: String,
    /// The members that have not committed since.
    unconfirmed: BTreeSet<String>,
}

#[derive(Default)]
pub struct Ownership {
    /// By member id.
    pub views: BTreeMap<String, View>,
    overlaps: Vec<Overlap>,
}

impl Ownership {
    /// Records that a member received an assignment, and starts to use its new units.
    pub fn assign(&mut self, id: &str, assigned: Units) {
        let member = &self.views[id];
        let is_trusted =
            |view: &View, unit| view.trusted.as_ref().is_none_or(|it| it.contains(unit));
        for new in assigned.difference(&member.owned).filter(|new| is_trusted(member, *new)) {
            for (other_id, other) in self.views.iter().filter(|(other_id, _)| *other_id != id) {
                let conflicts = |held: &&Unit| {
                    (held.topic, held.partition) == (new.topic, new.partition)
                        && (other.process == member.process || !(held.is_standby || new.is_standby))
                };
                if other.owned.iter().filter(conflicts).any(|held| is_trusted(other, held)) {
                    self.overlaps.push(Overlap {
                        description: format!("{id} received {new:?} while {other_id} used it"),
                        unconfirmed: [id.to_owned(), other_id.clone()].into(),
                    });
                }
            }
        }
        let member = self.views.get_mut(id).expect("the member has a view");
        member.owned.extend(&assigned);
        member.assigned = assigned;
    }

    /// The number of overlaps so far, if the member is part of one that it has not confirmed.
    pub fn suspicion(&self, id: &str) -> Option<usize> {
        self.overlaps.iter().any(|it| it.unconfirmed.contains(id)).then_some(self.overlaps.len())
    }

    /// Records a commit that was sent after `count` overlaps. Returns an overlap that it proves.
    pub fn confirm(&mut self, id: &str, count: usize) -> Option<String> {
        let mut proven = None;
        for overlap in &mut self.overlaps[..count] {
            if overlap.unconfirmed.remove(id) && overlap.unconfirmed.is_empty() {
                proven = Some(overlap.description.clone());
            }
        }
        proven
    }
}
