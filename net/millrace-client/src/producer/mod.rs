//! The idempotent and transactional producer.

mod accumulator;
mod batch;
mod claim;
mod claims;
mod fencing;
mod handle;
mod inputs;
mod message;
mod partitioner;
mod queue;
mod record;
mod sender;
mod transaction;
mod value;

pub(crate) use fencing::Fencing;
pub use handle::Producer;
pub(crate) use handle::WallTime;
pub use partitioner::Partitioner;
pub use record::{Delivery, Outcome, ProducerRecord};
pub(crate) use sender::Sender;
