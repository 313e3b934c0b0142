//! The idempotent and transactional producer.

mod accumulator;
mod batch;
mod handle;
mod inputs;
mod message;
mod partitioner;
mod queue;
mod record;
mod sender;
mod transaction;

pub use handle::Producer;
pub use partitioner::Partitioner;
pub use record::{Delivery, Outcome, ProducerRecord};
pub(crate) use sender::Sender;
