//! `millrace topic`.

mod alter;
mod args;
mod command;
mod describe;
mod selection;
mod trim;

pub use args::{Args, run};
pub use command::pair;
pub use describe::kafka_id;
pub use selection::Selection;
