//! `--polls`: the CPU time of each `poll` of `millrace-client`, under loads that tempt it to do too
//! much at once.

mod loads;
mod meter;
mod run;

pub use run::run;
