//! The `sticky` task assignor of streams groups (KIP-1071).
//!
//! The active tasks of each subtopology, the stateful tasks and all tasks are each balanced over
//! processes and members. A task stays where it was active, else goes where it had a standby or
//! where a member reports its state. The replicas of one task are on different processes, so a task
//! has fewer standbys than configured if there are too few processes.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

use super::failover::Failover;
use super::local_state::{LocalState, StateReport};
use super::nested_bins::NestedBins;
use super::spread::Item;

/// How many of the least loaded processes are considered for a standby.
const CANDIDATES_MAX: usize = 32;

/// The tasks and members of a group. A task is an index into `is_stateful`.
#[derive(Clone, Debug)]
pub(crate) struct TaskSpec {
    pub(crate) is_stateful: Vec<bool>,
    /// The subtopology of each task, in ascending order.
    pub(crate) subtopologies: Vec<usize>,
    pub(crate) standby_replicas: usize,
    pub(crate) members: Vec<TaskMember>,
    pub(crate) reports: Vec<StateReport>,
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
        local_state: LocalState::new(spec),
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
    local_state: LocalState<'a>,
    /// The members of each process.
    processes: Vec<Vec<usize>>,
    tasks: Vec<Tasks>,
    /// The processes that have a replica of each task, the active one first.
    replicas: Vec<Vec<usize>>,
}

impl Assignor<'_> {
    fn assign_active(&mut self) {
        let spec = self.spec;
        let mut history = vec![Item::default(); spec.is_stateful.len()];
        for (member, TaskMember { previous, .. }) in spec.members.iter().enumerate() {
            for task in &previous.active {
                history[*task].owner.get_or_insert(member);
            }
            previous.standby.iter().for_each(|task| history[*task].standbys.push(member));
        }
        self.local_state.add_to(&mut history, &self.processes);

        // Stateless tasks are cheap to move, so they come last and even out the total.
        let (stateful, stateless): (Vec<_>, Vec<_>) =
            (0..history.len()).partition(|task| spec.is_stateful[*task]);
        let mut members = NestedBins::new(&self.processes);
        let mut owners = vec![0; history.len()];
        for tasks in [&stateful, &stateless] {
            let items = Vec::from_iter(tasks.iter().map(|task| history[*task].clone()));
            let rows =
                tasks.chunk_by(|one, next| spec.subtopologies[*one] == spec.subtopologies[*next]);
            let lengths = Vec::from_iter(rows.map(<[_]>::len));
            for (task, member) in tasks.iter().zip(members.spread(&items, &lengths)) {
                owners[*task] = member;
            }
        }

        self.local_state.avoid_restores(&mut owners, &history);
        stateful.into_iter().chain(stateless).for_each(|task| self.add(task, owners[task]));
    }

    fn assign_standbys(&mut self) {
        let spec = self.spec;
        let replicas = self.processes.len().min(spec.standby_replicas.saturating_add(1));
        if replicas == 1 {
            return;
        }
        let stateful = spec.is_stateful.iter().filter(|it| **it).count();
        let quota = (self.replicas.len() + stateful * (replicas - 1)).div_ceil(self.tasks.len());
        let owners = self.replicas.iter().map(|processes| processes[0]).collect();
        let sizes = self.processes.iter().map(Vec::len).collect();
        let mut failover = Failover::new(&spec.subtopologies, owners, sizes);
        // As far as the loads allow, a task's first standby is where a failover can promote it.
        self.keep_standbys(2, quota, |task, process| failover.reserve(task, process));
        self.add_standbys(2, |task, process, load| load < quota && failover.reserve(task, process));
        self.keep_standbys(replicas, quota, |_, _| true);
        self.add_standbys(replicas, |_, _, _| true);
    }

    /// Gives tasks up to `replicas` replicas where their state is, if `admit(task, process)`.
    fn keep_standbys(
        &mut self,
        replicas: usize,
        quota: usize,
        mut admit: impl FnMut(usize, usize) -> bool,
    ) {
        let spec = self.spec;
        let mut keep = |assignor: &mut Self, task: usize, member: usize| {
            let process = spec.members[member].process;
            let placed = &assignor.replicas[task];
            let is_wanted = spec.is_stateful[task] && placed.len() < replicas;
            let fits = !placed.contains(&process) && assignor.load(member) < quota;
            if is_wanted && fits && admit(task, process) {
                assignor.add(task, member);
            }
        };
        for (member, TaskMember { previous, .. }) in spec.members.iter().enumerate() {
            for &task in previous.active.iter().chain(&previous.standby) {
                keep(self, task, member);
            }
        }

        // The threads of a process share its state directory.
        for (task, process) in Vec::from_iter(self.local_state.holders()) {
            let threads = self.processes[process].iter().copied();
            let member = threads.min_by_key(|it| self.load(*it)).expect("a process has members");
            keep(self, task, member);
        }
    }

    /// Gives tasks up to `replicas` replicas on the least loaded processes for which
    /// `admit(task, process, load of its least loaded member)`.
    fn add_standbys(
        &mut self,
        replicas: usize,
        mut admit: impl FnMut(usize, usize, usize) -> bool,
    ) {
        let spec = self.spec;
        let by_load = |members: &Vec<usize>| -> BinaryHeap<_> {
            members.iter().map(|member| Reverse((self.load(*member), *member))).collect()
        };
        let mut members: Vec<_> = self.processes.iter().map(by_load).collect();
        let sum = |members: &Vec<usize>| members.iter().map(|member| self.load(*member)).sum();
        let mut loads: Vec<usize> = self.processes.iter().map(sum).collect();
        let mut processes: BTreeSet<_> = (0..loads.len())
            .map(|process| (share(loads[process], members[process].len()), process))
            .collect();
        for task in (0..spec.is_stateful.len()).filter(|task| spec.is_stateful[*task]) {
            while self.replicas[task].len() < replicas {
                let is_free = |(_, process): &&(u64, usize)| !self.replicas[task].contains(process);
                let mut free = processes.iter().filter(is_free).take(CANDIDATES_MAX);
                let load = |process: usize| members[process].peek().map_or(0, |it| it.0.0);
                let Some(&least) = free.find(|(_, it)| admit(task, *it, load(*it))) else { break };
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
