//! The `sticky` task assignor of streams groups (KIP-1071).
//!
//! Active tasks are balanced over members. A task stays where it was active, else goes where it had
//! a standby, because the state is there. The replicas of one task are on different processes, so a
//! task has fewer standbys than configured if there are too few processes.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

/// The tasks and members of a group. A task is an index into `is_stateful`.
#[derive(Clone, Debug)]
pub(crate) struct TaskSpec {
    pub(crate) is_stateful: Vec<bool>,
    pub(crate) standby_replicas: usize,
    pub(crate) members: Vec<TaskMember>,
}

#[derive(Clone, Debug)]
pub(crate) struct TaskMember {
    /// Processes are numbered from zero.
    pub(crate) process: usize,
    pub(crate) previous: Tasks,
}

/// The tasks of one member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tasks {
    pub(crate) active: Vec<usize>,
    pub(crate) standby: Vec<usize>,
}

/// Returns the tasks of each member.
pub(crate) fn sticky_tasks(spec: &TaskSpec) -> Vec<Tasks> {
    let Some(last_process) = spec.members.iter().map(|member| member.process).max() else {
        return Vec::new();
    };
    let mut processes = vec![Vec::new(); last_process + 1];
    for (index, member) in spec.members.iter().enumerate() {
        processes[member.process].push(index);
    }
    let mut assignor = Assignor {
        spec,
        processes,
        tasks: vec![Tasks::default(); spec.members.len()],
        replicas: vec![Vec::new(); spec.is_stateful.len()],
    };
    assignor.assign_active();
    assignor.assign_standbys();
    assignor.tasks
}

struct Assignor<'a> {
    spec: &'a TaskSpec,
    /// The members of each process.
    processes: Vec<Vec<usize>>,
    tasks: Vec<Tasks>,
    /// The processes that have a replica of each task, the active one first.
    replicas: Vec<Vec<usize>>,
}

impl Assignor<'_> {
    /// The number of active tasks of each member. The remainder is spread over the processes in
    /// proportion to their members, and otherwise stays with the members that have the most.
    fn quotas(&self) -> Vec<usize> {
        let (tasks, members) = (self.replicas.len(), self.tasks.len());
        let held = |member: usize| Reverse(self.spec.members[member].previous.active.len());
        let mut order = Vec::with_capacity(members);
        for process in &self.processes {
            let mut ranked = process.clone();
            ranked.sort_by_key(|member| held(*member));
            let key = |(rank, member)| (share(rank, process.len()), held(member), member);
            order.extend(ranked.into_iter().enumerate().map(key));
        }
        order.sort_unstable();
        let mut quotas = vec![tasks / members; members];
        for (_, _, member) in &order[..tasks % members] {
            quotas[*member] += 1;
        }
        quotas
    }

    fn assign_active(&mut self) {
        let (spec, quotas) = (self.spec, self.quotas());
        for was_active in [true, false] {
            for (member, TaskMember { previous, .. }) in spec.members.iter().enumerate() {
                let mut tasks =
                    if was_active { &previous.active } else { &previous.standby }.clone();
                // A member over its quota keeps its stateful tasks, which are costly to move.
                tasks.sort_by_key(|task| !spec.is_stateful[*task]);
                for task in tasks {
                    let has_room = self.tasks[member].active.len() < quotas[member];
                    if has_room && self.replicas[task].is_empty() {
                        self.add(task, member);
                    }
                }
            }
        }
        let mut rest: Vec<usize> =
            (0..self.replicas.len()).filter(|task| self.replicas[*task].is_empty()).collect();
        rest.sort_by_key(|task| !spec.is_stateful[*task]);
        let mut receivers: BinaryHeap<_> =
            (0..quotas.len()).map(|member| Reverse((self.load(member), member))).collect();
        for task in rest {
            let mut least = std::iter::from_fn(|| receivers.pop()).map(|Reverse(entry)| entry);
            let has_room = |(load, member): &(usize, usize)| *load < quotas[*member];
            let (load, member) = least.find(has_room).expect("the quotas cover all tasks");
            self.add(task, member);
            receivers.push(Reverse((load + 1, member)));
        }
    }

    fn assign_standbys(&mut self) {
        let spec = self.spec;
        let replicas = self.processes.len().min(spec.standby_replicas.saturating_add(1));
        let stateful = || (0..spec.is_stateful.len()).filter(|task| spec.is_stateful[*task]);
        let total = self.replicas.len() + stateful().count() * (replicas - 1);
        let quota = total.div_ceil(self.tasks.len());
        for (member, TaskMember { process, previous }) in spec.members.iter().enumerate() {
            for &task in previous.active.iter().chain(&previous.standby) {
                let placed = &self.replicas[task];
                let is_wanted = spec.is_stateful[task] && placed.len() < replicas;
                if is_wanted && !placed.contains(process) && self.load(member) < quota {
                    self.add(task, member);
                }
            }
        }
        let by_load = |members: &Vec<usize>| -> BinaryHeap<_> {
            members.iter().map(|member| Reverse((self.load(*member), *member))).collect()
        };
        let mut members: Vec<_> = self.processes.iter().map(by_load).collect();
        let sum = |members: &Vec<usize>| members.iter().map(|member| self.load(*member)).sum();
        let mut loads: Vec<usize> = self.processes.iter().map(sum).collect();
        let mut processes: BTreeSet<_> = (0..loads.len())
            .map(|process| (share(loads[process], members[process].len()), process))
            .collect();
        for task in stateful() {
            while self.replicas[task].len() < replicas {
                let is_free = |(_, process): &&(u64, usize)| !self.replicas[task].contains(process);
                let least = *processes.iter().find(is_free).expect("there are enough processes");
                let process = least.1;
                processes.remove(&least);
                loads[process] += 1;
                processes.insert((share(loads[process], members[process].len()), process));
                let mut member = members[process].peek_mut().expect("a process has members");
                member.0.0 += 1;
                self.add(task, member.0.1);
            }
        }
    }

    /// Adds a replica of a task: the active one if it is the first.
    fn add(&mut self, task: usize, member: usize) {
        match self.replicas[task].is_empty() {
            true => self.tasks[member].active.push(task),
            false => self.tasks[member].standby.push(task),
        }
        self.replicas[task].push(self.spec.members[member].process);
    }

    fn load(&self, member: usize) -> usize {
        self.tasks[member].active.len() + self.tasks[member].standby.len()
    }
}

/// `count / members` in fixed point.
fn share(count: usize, members: usize) -> u64 {
    ((count as u64) << 20) / members as u64
}
