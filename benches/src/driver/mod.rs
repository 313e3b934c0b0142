//! The driver: a plan from the command line, and rounds in which its contenders take turns.

mod plan;
mod rounds;
mod suite;
mod turn;

pub use plan::{Plan, VARIANTS};
pub use rounds::run_plan;
pub use suite::Suite;
