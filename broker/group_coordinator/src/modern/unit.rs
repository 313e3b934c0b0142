//! [`Unit`]: what a group assigns to its members, a topic partition or a streams task.

use std::collections::BTreeSet;
use std::sync::Arc;

/// The role in which a member runs a streams task.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TaskRole {
    Active,
    Standby,
    /// Part of the records and messages, but never assigned.
    Warmup,
}

impl TaskRole {
    /// In the order of their fields in records and messages.
    pub const ALL: [TaskRole; 3] = [TaskRole::Active, TaskRole::Standby, TaskRole::Warmup];
}

/// What a unit is a partition of.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Source {
    /// A topic, by id.
    Topic([u8; 16]),
    /// A subtopology, by id.
    Tasks(TaskRole, Arc<str>),
}

/// A topic partition, or a task in one role.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Unit {
    pub source: Source,
    pub partition: i32,
}

pub type Units = BTreeSet<Unit>;

impl Source {
    pub fn unit(&self, partition: i32) -> Unit {
        Unit { source: self.clone(), partition }
    }

    /// `None` for a topic.
    pub fn role(&self) -> Option<TaskRole> {
        match self {
            Source::Topic(_) => None,
            Source::Tasks(role, _) => Some(*role),
        }
    }
}

/// Groups sorted units into the partition lists that records and messages have.
pub fn by_source<'a>(units: impl IntoIterator<Item = &'a Unit>) -> Vec<(&'a Source, Vec<i32>)> {
    let mut sources: Vec<(&Source, Vec<i32>)> = Vec::new();
    for unit in units {
        match sources.last_mut() {
            Some((source, partitions)) if **source == unit.source => {
                partitions.push(unit.partition)
            }
            _ => sources.push((&unit.source, vec![unit.partition])),
        }
    }
    sources
}

/// The units that are only in `old`, and those only in `new`, both sorted. Takes linear time if each
/// side is a few sorted runs.
pub(super) fn differences<'a>(
    old: impl Iterator<Item = &'a Unit>,
    new: impl Iterator<Item = &'a Unit>,
) -> (Vec<&'a Unit>, Vec<&'a Unit>) {
    let [mut only_old, new] = [Vec::from_iter(old), Vec::from_iter(new)].map(|mut units| {
        units.sort();
        units.dedup();
        units
    });
    let (mut new, mut only_new) = (new.into_iter().peekable(), Vec::new());
    only_old.retain(|unit| {
        only_new.extend(std::iter::from_fn(|| new.next_if(|next| next < unit)));
        new.next_if_eq(unit).is_none()
    });
    only_new.extend(new);
    (only_old, only_new)
}
