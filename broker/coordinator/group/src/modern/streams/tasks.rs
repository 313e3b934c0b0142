//! Translates a streams group for the task assignor, and the result back.

use std::collections::BTreeMap;

use crate::assignor::{TaskMember, TaskSpec, Tasks, sticky_tasks};
use crate::modern::{ModernGroup, Source, TaskRole, Units};

/// Returns the target of each member, in the order of their ids. All are empty while the topology's
/// topics are not in place.
pub(in crate::modern) fn assign_tasks(group: &ModernGroup) -> Vec<Units> {
    let layout = &group.streams.layout;
    let Some(topology) = group.topology.as_ref().filter(|_| layout.problem.is_none()) else {
        return vec![Units::new(); group.members.len()];
    };
    let (mut tasks, mut first_task) = (Vec::new(), Vec::new());
    for (subtopology, count) in topology.subtopologies.iter().zip(&layout.tasks) {
        first_task.push(tasks.len());
        tasks.extend((0..*count).map(|partition| (subtopology, partition)));
    }
    let (mut processes, mut members) = (BTreeMap::new(), Vec::new());
    for (id, member) in &group.members {
        let mut previous = Tasks::default();
        for unit in group.targets.get(id).into_iter().flatten() {
            if let Source::Tasks(role, subtopology) = &unit.source
                && let Some(position) = topology.position(subtopology)
                && (0..layout.tasks[position]).contains(&unit.partition)
            {
                let is_active = *role == TaskRole::Active;
                let list = if is_active { &mut previous.active } else { &mut previous.standby };
                list.push(first_task[position] + unit.partition as usize);
            }
        }
        let (process_id, next) =
            (member.streams.as_ref().map(|it| &it.process_id), processes.len());
        members
            .push(TaskMember { process: *processes.entry(process_id).or_insert(next), previous });
    }
    let spec = TaskSpec {
        is_stateful: tasks.iter().map(|(it, _)| !it.changelog_topics.is_empty()).collect(),
        standby_replicas: group.epoch().standby_replicas.unwrap_or(0).max(0) as usize,
        members,
    };
    let unit =
        |role, task: usize| Source::Tasks(role, tasks[task].0.id.clone()).unit(tasks[task].1);
    let units = |Tasks { active, standby }| {
        let active = active.into_iter().map(|task| unit(TaskRole::Active, task));
        active.chain(standby.into_iter().map(|task| unit(TaskRole::Standby, task))).collect()
    };
    sticky_tasks(&spec).into_iter().map(units).collect()
}
