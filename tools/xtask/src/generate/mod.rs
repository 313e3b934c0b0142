//! `cargo xtask generate`: writes the files that are derived from other sources, or checks them.

mod crates;
mod guard;
mod messages;
mod run;
mod schemas;

pub use crates::compare as compare_crates;
pub use run::{Args, compare_sources, run};
pub use schemas::are_available as has_schemas;
