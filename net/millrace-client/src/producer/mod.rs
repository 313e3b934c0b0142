//! The idempotent and transactional producer.

mod accumulator;
mod batch;
mod handle;
mod inputs;
mod message;
mod queue;
mod record;
mod sender;
mod transaction;

pub use handle::Producer;
pub use record::{Delivery, Outcome, ProducerRecord};
pub(crate) use sender::Sender;
