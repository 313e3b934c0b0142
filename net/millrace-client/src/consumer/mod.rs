//! The consumer: assigned partitions, fetching, and membership in a group (KIP-848).

mod arrivals;
mod buffer;
mod commits;
mod cursor;
mod fetcher;
mod frames;
mod handle;
mod locator;
mod member;
mod message;
mod offsets;
mod progress;
mod receiver;
mod record;
mod recreation;
mod rewind;
mod succession;

pub use cursor::Start;
pub use handle::Consumer;
pub use offsets::GroupOffsets;
pub(crate) use offsets::{Counters, Stage};
pub(crate) use receiver::Receiver;
pub use record::ConsumerRecord;
