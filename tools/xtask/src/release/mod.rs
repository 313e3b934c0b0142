//! `cargo xtask release`: runs the checks of a release that have not yet passed on the current
//! commit, and prints what has passed on which commit. See `docs/internals/releasing.md`.
//!
//! A check is a stage of `.ci/run`, or a part of one. That script alone says which checks exist.

mod checkout;
mod journal;
mod run;
mod table;

pub use run::{Args, run};
