//! Check: no partition has two owners in one generation of a classic group.

use crate::shared::{RunState, TopicPartition};
use protocol::StrBytes;
use std::cell::RefCell;
use std::collections::BTreeMap;

/// The owner of each partition in each generation.
#[derive(Default)]
pub struct Owners(RefCell<BTreeMap<(i32, TopicPartition), StrBytes>>);

impl Owners {
    /// Records a member's assignment.
    pub fn assign(&self, run: &RunState, generation: i32, id: &StrBytes, owned: &[TopicPartition]) {
        for at in owned {
            let other = self.0.borrow_mut().insert((generation, at.clone()), id.clone());
            if let Some(other) = other.filter(|other| other != id) {
                run.violation(format!(
                    "{at:?}: owned by {other:?} and {id:?} in generation {generation}"
                ));
            }
        }
    }

    pub fn has_owner(&self, generation: i32, at: &TopicPartition) -> bool {
        self.0.borrow().contains_key(&(generation, at.clone()))
    }
}
