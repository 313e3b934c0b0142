//! `cargo xtask generate`: writes the files that are derived from other sources, or checks them.

mod guard;
mod messages;
mod run;
mod schemas;

pub use run::{Args, outdated_sources, run};
