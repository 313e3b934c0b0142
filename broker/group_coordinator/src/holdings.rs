//! What a group takes of the node's pools.
//!
//! A group counts for the client that created it, and its members for the client that joined first.
//! The log names neither, so a loaded group counts only under its id.

use limiter::{Holding, Requester};

use crate::group::{Context, Group};
use crate::{GroupCoordinator, Settings};

/// The memory of a group without its id, members and offsets.
const GROUP_BYTES: usize = 1 << 10;

#[derive(Debug, Default)]
pub(crate) struct Holdings {
    stored: Option<Holding>,
    members: Option<Holding>,
}

impl Group {
    /// Follows every change of the members or the offsets.
    pub(crate) fn update_holdings(&mut self, settings: &Settings, requester: &Requester) {
        let [stored, members] = self.memory_bytes();
        let holder = || requester.holder_of(&self.classic.id);
        settings.groups_pool.track(&mut self.holdings.stored, stored, holder);
        settings.members_pool.track(&mut self.holdings.members, members, holder);
    }

    pub(crate) fn assert_holdings(&self) {
        let held = [&self.holdings.stored, &self.holdings.members];
        let held = held.map(|it| it.as_ref().map_or(0, Holding::amount));
        assert_eq!(held, self.memory_bytes(), "memory of group {}", self.classic.id);
    }

    fn memory_bytes(&self) -> [usize; 2] {
        [GROUP_BYTES + self.classic.id.len() + self.offsets.bytes(), self.members_bytes()]
    }
}

impl GroupCoordinator {
    /// Whether the requester may add `bytes` to a group, and create the group if it is missing.
    pub(crate) fn may_store(&self, id: &str, bytes: usize) -> bool {
        let new_bytes = if self.groups.contains_key(id) { 0 } else { GROUP_BYTES + id.len() };
        self.settings.groups_pool.admits(new_bytes + bytes, || self.requester.holder_of(id))
    }
}

impl Context<'_> {
    /// Whether the requester may add `bytes` to the members of a group.
    pub(crate) fn may_grow_members(&self, id: &str, bytes: usize) -> bool {
        self.settings.members_pool.admits(bytes, || self.requester.holder_of(id))
    }
}
