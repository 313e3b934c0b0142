//! `millrace topic`.

mod alter;
mod command;
mod describe;
mod trim;

pub use command::{Command, pair, run};
pub use describe::kafka_id;
