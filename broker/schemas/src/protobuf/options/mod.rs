//! The meaning of options: their values as trees, and their encoding in a descriptor.

mod interpret;
mod literal;

pub(super) use interpret::Interpreter;
pub(super) use literal::{Literal, entry_of};
