//! A seed with the feature `operations`: an operator acts in any order while a minority is away.
//!
//! Once every remaining node runs, the cluster must become healthy with no further command. Every
//! replica must have every acknowledged record, and health must name each partition that has its
//! majority in one rack although the racks allow better.

mod actions;
mod checks;
mod fleet;
mod scenario;
#[cfg(test)]
mod tests;

pub use scenario::{MACHINES, run};
