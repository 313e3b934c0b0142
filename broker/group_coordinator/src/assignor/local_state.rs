//! [`LocalState`]: which processes have the state of which tasks on their disks, by the task offsets
//! that their members report.
//!
//! A restarted application joins with new member ids, so only these reports tell where its tasks
//! were. As in Kafka's `StickyTaskAssignor`, the previous assignment takes precedence over them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::spread::Item;
use super::sticky_tasks::TaskSpec;

/// How many tasks are considered for an exchange with one task.
const EXCHANGE_CANDIDATES_MAX: usize = 256;
/// The cost of restoring a task's state, where moving the task to its state costs 1. Two such moves
/// are cheaper.
const RESTORE_COST: u32 = 3;

/// A member's report that its process has state of a task.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StateReport {
    pub(crate) task: usize,
    pub(crate) member: usize,
    /// The sum of the changelog offsets that the state covers.
    pub(crate) offset: i64,
}

pub(super) struct LocalState<'a> {
    spec: &'a TaskSpec,
    /// One report per stateful task and process: by task, and then the most recent state first.
    reports: Vec<StateReport>,
}

impl<'a> LocalState<'a> {
    pub(super) fn new(spec: &'a TaskSpec) -> Self {
        let process = |report: &StateReport| spec.members[report.member].process;
        let mut reports = spec.reports.clone();
        reports.retain(|report| spec.is_stateful[report.task]);
        reports.sort_by_key(|it| (it.task, process(it), Reverse(it.offset)));
        reports.dedup_by_key(|it| (it.task, process(it)));
        reports.sort_by_key(|it| (it.task, Reverse(it.offset)));
        LocalState { spec, reports }
    }

    /// Each task with a process that has its state, the most recent state first.
    pub(super) fn holders(&self) -> impl Iterator<Item = (usize, usize)> {
        self.reports.iter().map(|report| (report.task, self.process(report.member)))
    }

    /// Makes the members with a task's state its standbys in `history`. A task without a history
    /// counts as owned by a member with its most recent state.
    pub(super) fn add_to(&self, history: &mut [Item], processes: &[Vec<usize>]) {
        let mut owned = vec![0usize; processes.len()];
        for reports in self.reports.chunk_by(|one, next| one.task == next.task) {
            let item = &mut history[reports[0].task];
            if item.claims().is_empty() {
                let newest = reports.iter().take_while(|it| it.offset == reports[0].offset);
                item.owner = newest.map(|report| report.member).min_by_key(|member| {
                    let process = self.process(*member);
                    owned[process] / processes[process].len()
                });
                item.owner.iter().for_each(|owner| owned[self.process(*owner)] += 1);
            }
            item.standbys.extend(reports.iter().map(|report| report.member));
        }
    }

    /// Exchanges the members of two tasks of a subtopology wherever that saves a restore. A member
    /// that gives up tasks then gives up those whose state the receiver has. No load changes.
    pub(super) fn avoid_restores(&self, members: &mut [usize], history: &[Item]) {
        let subtopologies = &self.spec.subtopologies;
        let mut elsewhere: BTreeMap<(usize, usize), Vec<usize>> = BTreeMap::new();
        for (task, process) in self.holders() {
            if self.process(members[task]) != process {
                elsewhere.entry((process, subtopologies[task])).or_default().push(task);
            }
        }

        let cost = |task: usize, member: usize| self.cost(&history[task], member);
        for task in 0..members.len() {
            let member = members[task];
            let place = (self.process(member), subtopologies[task]);
            let Some(candidates) = elsewhere.get_mut(&place) else { continue };
            if cost(task, member) < RESTORE_COST {
                continue;
            }
            let saves = |other: &usize| {
                let holder = members[*other];
                cost(*other, member) + cost(task, holder) < cost(*other, holder) + RESTORE_COST
            };
            if let Some(at) = candidates.iter().take(EXCHANGE_CANDIDATES_MAX).position(saves) {
                members.swap(task, candidates.swap_remove(at));
            }
        }
    }

    fn cost(&self, history: &Item, member: usize) -> u32 {
        let is_here = |other: &usize| self.process(*other) == self.process(member);
        if history.owner.iter().any(is_here) {
            0
        } else if history.standbys.iter().any(is_here) {
            1
        } else {
            RESTORE_COST
        }
    }

    fn process(&self, member: usize) -> usize {
        self.spec.members[member].process
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::assignor::{TaskMember, Tasks, sticky_tasks};

    /// Twelve stateful tasks, and `threads` members for each of four processes.
    fn spec(threads: usize, standby_replicas: usize) -> TaskSpec {
        let member = |at| TaskMember { process: at / threads, previous: Tasks::default() };
        TaskSpec {
            is_stateful: vec![true; 12],
            subtopologies: vec![0; 12],
            standby_replicas,
            members: (0..4 * threads).map(member).collect(),
            reports: Vec::new(),
        }
    }

    /// The process of each task in one role.
    fn processes(spec: &TaskSpec, role: fn(Tasks) -> Vec<usize>) -> Vec<usize> {
        let mut processes = vec![usize::MAX; 12];
        for (member, tasks) in spec.members.iter().zip(sticky_tasks(spec)) {
            role(tasks).into_iter().for_each(|task| processes[task] = member.process);
        }
        processes
    }

    #[test]
    fn after_a_restart_each_task_is_active_where_its_newest_state_is() {
        for threads in 1..=3 {
            let mut spec = spec(threads, 0);
            for task in 0..12 {
                spec.reports.push(StateReport { task, member: 0, offset: 10 });
                spec.reports.push(StateReport { task, member: task % 4 * threads, offset: 99 });
            }
            assert_eq!(processes(&spec, |it| it.active), [0, 1, 2, 3].repeat(3));
        }
    }

    #[test]
    fn after_a_restart_standbys_return_to_their_state() {
        let mut spec = spec(1, 1);
        let standbys = Vec::from_iter((0..12).map(|task| (task + 1 + task / 4) % 4));
        for (task, standby) in standbys.iter().enumerate() {
            spec.reports.push(StateReport { task, member: task % 4, offset: 99 });
            spec.reports.push(StateReport { task, member: *standby, offset: 98 });
        }
        assert_eq!(processes(&spec, |it| it.standby), standbys);
    }

    #[test]
    fn a_process_that_returns_gets_its_own_tasks_and_no_other_task_moves() {
        let mut spec = spec(1, 0);
        for member in 0..3 {
            spec.members[member].previous.active = Vec::from_iter(4 * member..4 * member + 4);
            spec.reports.push(StateReport { task: 4 * member + 1, member: 3, offset: 1 });
        }
        assert_eq!(processes(&spec, |it| it.active), [0, 3, 0, 0, 1, 3, 1, 1, 2, 3, 2, 2]);
    }

    #[test]
    fn reports_do_not_change_a_balanced_assignment() {
        let mut spec = spec(1, 0);
        for task in 0..12 {
            spec.members[task % 4].previous.active.push(task);
            spec.reports.push(StateReport { task, member: (task + 1) % 4, offset: 99 });
        }
        assert_eq!(processes(&spec, |it| it.active), [0, 1, 2, 3].repeat(3));
    }
}
