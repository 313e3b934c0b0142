//! Reads text as editors save it: in UTF-8 or UTF-16, with any line ends.

mod decoder;
mod indented;
mod lines;

pub use decoder::read_schema;
pub use indented::IndentedObjects;
pub use lines::{Input, Lines};
