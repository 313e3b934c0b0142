//! Finds the logs that may have changed since the last checkpoint, without visiting the others.
//!
//! State that a checkpoint records lives in [`Tracked`] cells, and every mutable borrow of one sets
//! the [`ChangeMark`] of its log. A mark may therefore be set without a change, which costs one
//! comparison in the next checkpoint. Marking by hand was rejected: one forgotten call would
//! release the WAL while the checkpoint still holds an older state.

use std::cell::{Cell, Ref, RefCell, RefMut};
use std::rc::{Rc, Weak};

use crate::log::TopicId;

/// The topic id and partition index of a log.
pub type LogKey = (TopicId, i32);

/// Dropped logs stay in a list that is shorter than this.
const PRUNED_LENGTH_MIN: usize = 4096;

/// The marks of one shard that were set since they were last taken.
#[derive(Default)]
pub struct ChangeList {
    marks: RefCell<Vec<(LogKey, Weak<ChangeMark>)>>,
    is_incomplete: Cell<bool>,
}

impl ChangeList {
    /// A new mark, which is set.
    pub fn new_mark(self: &Rc<Self>, key: LogKey) -> Rc<ChangeMark> {
        let (is_set, is_listed) = Default::default();
        let mark = Rc::new(ChangeMark { key, is_set, is_listed, list: self.clone() });
        mark.set();
        mark
    }

    /// Empties the list. Yields the key of each log that has changed, and its mark, now cleared,
    /// unless the log was dropped. The iterator must be consumed to its end.
    pub fn take(&self) -> impl Iterator<Item = (LogKey, Option<Rc<ChangeMark>>)> + use<> {
        self.marks.take().into_iter().filter_map(|(key, mark)| {
            let Some(mark) = mark.upgrade() else { return Some((key, None)) };
            mark.is_listed.set(false);
            mark.is_set.take().then_some((key, Some(mark)))
        })
    }

    /// Whether dropped logs were removed from the list since the last call, to bound its length.
    pub fn take_incomplete(&self) -> bool {
        self.is_incomplete.take()
    }

    /// The keys in the list, including those whose marks were cleared since.
    pub fn listed(&self) -> Vec<LogKey> {
        self.marks.borrow().iter().map(|(key, _)| *key).collect()
    }

    #[cold]
    fn push(&self, mark: &Rc<ChangeMark>) {
        let mut marks = self.marks.borrow_mut();
        let before = marks.len();
        if before >= PRUNED_LENGTH_MIN && before == marks.capacity() {
            marks.retain(|(_, mark)| mark.strong_count() > 0);
            let kept = marks.len();
            self.is_incomplete.set(self.is_incomplete.get() || kept < before);
            marks.reserve(kept);
        }
        marks.push((mark.key, Rc::downgrade(mark)));
    }
}

/// Whether one log may differ from its entry in the last checkpoint.
pub struct ChangeMark {
    key: LogKey,
    is_set: Cell<bool>,
    is_listed: Cell<bool>,
    list: Rc<ChangeList>,
}

impl ChangeMark {
    /// Makes the next checkpoint visit the log.
    #[inline]
    pub fn set(self: &Rc<Self>) {
        self.is_set.set(true);
        if !self.is_listed.replace(true) {
            self.list.push(self);
        }
    }

    /// Clears the mark, and returns whether it was set.
    pub fn take(&self) -> bool {
        self.is_set.take()
    }

    /// Whether the next checkpoint visits the log.
    pub fn is_set(&self) -> bool {
        self.is_set.get()
    }
}

/// A `RefCell` whose mutable borrows set a [`ChangeMark`].
pub struct Tracked<T> {
    value: RefCell<T>,
    mark: RefCell<Option<Rc<ChangeMark>>>,
}

impl<T> Tracked<T> {
    /// A cell without a mark.
    pub fn new(value: T) -> Tracked<T> {
        Tracked { value: RefCell::new(value), mark: RefCell::new(None) }
    }

    /// Reports changes to `mark` from now on.
    pub fn track(&self, mark: &Rc<ChangeMark>) {
        self.mark.replace(Some(mark.clone()));
    }

    /// Borrows the value.
    #[inline]
    pub fn borrow(&self) -> Ref<'_, T> {
        self.value.borrow()
    }

    /// Borrows the value mutably, and sets the mark.
    #[inline]
    pub fn borrow_mut(&self) -> RefMut<'_, T> {
        self.mark_changed();
        self.value.borrow_mut()
    }

    /// Sets the mark, for a change to checkpointed state outside the cell.
    #[inline]
    pub fn mark_changed(&self) {
        if let Some(mark) = &*self.mark.borrow() {
            mark.set();
        }
    }

    /// Exchanges the values; each cell keeps its mark.
    pub fn swap(&self, other: &Tracked<T>) {
        std::mem::swap(&mut *self.borrow_mut(), &mut *other.borrow_mut());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn indexes(list: &ChangeList) -> Vec<i32> {
        list.take().map(|((_, index), _)| index).collect()
    }

    #[test]
    fn a_log_is_listed_once_when_it_is_created_or_borrowed_mutably() {
        let list = Rc::new(ChangeList::default());
        let cells = [0, 1].map(|index| {
            let cell = Tracked::new(0);
            cell.track(&list.new_mark(([7; 16], index)));
            cell
        });
        assert_eq!(indexes(&list), [0, 1]);
        *cells[1].borrow_mut() += *cells[0].borrow();
        *cells[1].borrow_mut() += 1;
        assert_eq!(indexes(&list), [1]);
        assert_eq!(indexes(&list), [0; 0]);
    }

    #[test]
    fn dropped_logs_do_not_grow_the_list_without_bound() {
        let list = Rc::new(ChangeList::default());
        let _kept = list.new_mark(([7; 16], -1));
        (0..10 * PRUNED_LENGTH_MIN as i32).for_each(|index| drop(list.new_mark(([7; 16], index))));
        let listed = indexes(&list);
        assert!(list.take_incomplete() && listed.len() <= PRUNED_LENGTH_MIN && listed[0] == -1);
    }
}
