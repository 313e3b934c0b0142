//! A call from the data path into a layer above it.

use std::cell::OnceCell;
use std::rc::{Rc, Weak};

/// A slot for one implementation of a trait, which the wiring fills at boot. Cheap to clone.
///
/// The reference is weak because the implementation holds parts of this layer.
pub struct Hook<T: ?Sized>(Rc<OnceCell<Weak<T>>>);

impl<T: ?Sized> Hook<T> {
    /// Fills the slot.
    ///
    /// # Panics
    /// If it was filled before.
    pub fn set(&self, target: Weak<T>) {
        assert!(self.0.set(target).is_ok(), "{} is wired twice", std::any::type_name::<T>());
    }

    /// The implementation, if the node has one.
    pub fn get(&self) -> Option<Rc<T>> {
        self.0.get().and_then(Weak::upgrade)
    }

    /// The implementation of a hook that every node wires.
    ///
    /// # Panics
    /// If it is not wired.
    pub fn wired(&self) -> Rc<T> {
        self.get().expect("the layer above outlives the shard's tasks")
    }
}

impl<T: ?Sized> Default for Hook<T> {
    fn default() -> Hook<T> {
        Hook(Rc::default())
    }
}

impl<T: ?Sized> Clone for Hook<T> {
    fn clone(&self) -> Hook<T> {
        Hook(self.0.clone())
    }
}
