//! A flipped bit of a simulated file.

use std::rc::Rc;

use super::disk::Inode;

/// A bit that was flipped in a file, which may have been renamed or removed since.
pub struct BitFlip {
    pub(super) inode: Rc<Inode>,
    pub(super) byte: u64,
    pub(super) before: u8,
    pub(super) after: u8,
}

impl BitFlip {
    /// Flips the bit back, also on stable storage, unless the byte was written meanwhile.
    pub fn undo(self) {
        let Inode::File(data) = &*self.inode else { return };
        data.borrow_mut().corrupt(self.byte, self.after, self.before);
    }
}
