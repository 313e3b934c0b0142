//! Translates a streams group for the task assignor, and the result back.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Topology;
use crate::assignor::{StateReport, TaskMember, TaskSpec, Tasks, sticky_tasks};
use crate::modern::assignment_input::MemberInput;
use crate::modern::{ModernGroup, Source, TaskRole, Units};

/// The tasks of a streams group.
#[derive(Debug, PartialEq)]
pub(in crate::modern) struct TaskInput {
    topology: Arc<Topology>,
    /// The task count of each subtopology.
    counts: Vec<i32>,
    standby_replicas: usize,
}

impl TaskInput {
    /// `None` while the topology's topics are not in place.
    pub(in crate::modern) fn new(group: &ModernGroup) -> Option<TaskInput> {
        let layout = &group.streams.layout;
        Some(TaskInput {
            topology: group.topology.clone().filter(|_| layout.problem.is_none())?,
            counts: layout.tasks.clone(),
            standby_replicas: group.epoch().standby_replicas.unwrap_or(0).max(0) as usize,
        })
    }

    /// Returns the target of each member.
    pub(in crate::modern) fn assign(&self, inputs: &[MemberInput]) -> Vec<Units> {
        let topology = &*self.topology;
        let (mut tasks, mut first_task) = (Vec::new(), Vec::new());
        for (subtopology, count) in topology.subtopologies.iter().zip(&self.counts) {
            first_task.push(tasks.len());
            tasks.extend((0..*count).map(|partition| (subtopology, partition)));
        }
        let task_of = |subtopology: &Arc<str>, partition: i32| {
            let position = topology.position(subtopology)?;
            let exists = (0..self.counts[position]).contains(&partition);
            exists.then(|| first_task[position] + partition as usize)
        };

        let (mut processes, mut members) = (BTreeMap::new(), Vec::new());
        let mut reports = Vec::new();
        for member in inputs {
            let mut previous = Tasks::default();
            for unit in &member.target {
                if let Source::Tasks(role, subtopology) = &unit.source
                    && let Some(task) = task_of(subtopology, unit.partition)
                {
                    let is_active = *role == TaskRole::Active;
                    let list = if is_active { &mut previous.active } else { &mut previous.standby };
                    list.push(task);
                }
            }
            for reported in member.task_offsets.as_deref().unwrap_or_default() {
                if let Some(task) = task_of(&reported.subtopology, reported.partition) {
                    reports.push(StateReport {
                        task,
                        member: members.len(),
                        offset: reported.offset,
                    });
                }
            }
            let (process_id, next) =
                (member.streams.as_ref().map(|it| &it.process_id), processes.len());
            members.push(TaskMember {
                process: *processes.entry(process_id).or_insert(next),
                previous,
            });
        }
        let counts = self.counts.iter().enumerate();
        let spec = TaskSpec {
            subtopologies: counts.flat_map(|(at, count)| (0..*count).map(move |_| at)).collect(),
            is_stateful: tasks.iter().map(|(it, _)| !it.changelog_topics.is_empty()).collect(),
            standby_replicas: self.standby_replicas,
            members,
            reports,
        };
        let unit =
            |role, task: usize| Source::Tasks(role, tasks[task].0.id.clone()).unit(tasks[task].1);
        let units = |Tasks { active, standby }| {
            let active = active.into_iter().map(|task| unit(TaskRole::Active, task));
            active.chain(standby.into_iter().map(|task| unit(TaskRole::Standby, task))).collect()
        };
        sticky_tasks(&spec).into_iter().map(units).collect()
    }
}
