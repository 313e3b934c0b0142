//! Completes the names of topics, groups and profiles. The generated scripts complete commands and
//! flags by themselves, and call `millrace __complete` for names.

mod names;
mod scripts;
mod shell_line;

pub use names::{COMPLETE_COMMAND, complete};
pub use scripts::add_name_completion;
