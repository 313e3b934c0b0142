//! The balancer: measures the load of all partitions, plans moves with the `balancer` crate, and
//! begins them as ordinary reassignments.
//!
//! Lives on: the metadata shard of every node; acts where that node leads the metadata group. The
//! metadata log has what a new leader must know (`broker/metadata/src/balancer_state.rs`); the load
//! it measures again.
//!
//! | file | job |
//! |---|---|
//! | `rounds.rs` | the loop: measure, publish a plan, confirm it, execute it |
//! | `measurement.rs` | collects the traffic and size of every partition |
//! | `survey.rs` | turns an image and a measurement into the planner's model, and its moves back |
//! | `report.rs` | what `millrace cluster balancer` shows |
//! | `operator.rs` | records what operators have reassigned, so that the balancer leaves it alone |
//! | `pins.rs` | reorders the replicas of topics whose leaders are pinned to racks |

mod measurement;
mod operator;
mod pins;
mod report;
mod rounds;
mod survey;

pub(crate) use measurement::LoadMeter;
pub use operator::operator_holds;
pub(crate) use pins::run_pin_loop;
pub use report::{BalancerReport, MoveReport};
pub use rounds::Balancer;
