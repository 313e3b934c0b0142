//! [`Failover`]: where the tasks of a process could go if that process failed.
//!
//! Each subtopology stays spread after a failure. A standby is therefore promoted only if its
//! process is then below its share of the subtopology.

use std::collections::BTreeMap;

pub(super) struct Failover<'a> {
    subtopologies: &'a [usize],
    /// The process on which each task is active.
    owners: Vec<usize>,
    /// The members of each process, and their sum.
    sizes: Vec<usize>,
    members: usize,
    /// The tasks of each subtopology.
    totals: BTreeMap<usize, usize>,
    /// Active tasks, by subtopology and process.
    active: BTreeMap<(usize, usize), usize>,
    /// Planned promotions, by subtopology, failed process and receiving process.
    planned: BTreeMap<(usize, usize, usize), usize>,
}

impl<'a> Failover<'a> {
    pub(super) fn new(subtopologies: &'a [usize], owners: Vec<usize>, sizes: Vec<usize>) -> Self {
        let (mut totals, mut active) = (BTreeMap::new(), BTreeMap::new());
        for (subtopology, owner) in subtopologies.iter().zip(&owners) {
            *totals.entry(*subtopology).or_default() += 1;
            *active.entry((*subtopology, *owner)).or_default() += 1;
        }
        let (members, planned) = (sizes.iter().sum(), BTreeMap::new());
        Failover { subtopologies, owners, sizes, members, totals, active, planned }
    }

    /// Plans that another process takes over `task`, if its share, rounded up, has room.
    pub(super) fn reserve(&mut self, task: usize, process: usize) -> bool {
        let (subtopology, owner) = (self.subtopologies[task], self.owners[task]);
        let held = self.active.get(&(subtopology, process)).unwrap_or(&0)
            + self.planned.get(&(subtopology, owner, process)).unwrap_or(&0);
        let survivors = self.members - self.sizes[owner];
        let has_room = held * survivors < self.totals[&subtopology] * self.sizes[process];
        if has_room {
            *self.planned.entry((subtopology, owner, process)).or_default() += 1;
        }
        has_room
    }
}
