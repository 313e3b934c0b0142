//! The consumer: assigned partitions, fetching, and membership in a group (KIP-848).

mod buffer;
mod commits;
mod cursor;
mod fetcher;
mod handle;
mod locator;
mod member;
mod message;
mod receiver;
mod record;

pub use commits::GroupOffsets;
pub use cursor::Start;
pub use handle::Consumer;
pub(crate) use receiver::Receiver;
pub use record::ConsumerRecord;
