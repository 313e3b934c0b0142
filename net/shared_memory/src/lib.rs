//! A byte stream through shared memory, between a node and a client on its Unix socket.
//!
//! The stream carries the Kafka protocol unchanged. The socket stays open: it identifies the user,
//! reports that a process has ended, and wakes a side that sleeps. While both sides poll, a request
//! and its response need no system call.
//!
//! - `negotiation` turns a connection into such a stream, or leaves it as it is.
//! - `channel` is the stream: two rings, and the rules for sleeping.
//! - `region` is the memory, and `layout` its sizes.

mod channel;
mod layout;
mod negotiation;
mod region;

pub use channel::{Channel, Interest, drain_wake_ups};
pub use layout::Traffic;
pub use negotiation::{Negotiation, Offer, accept, offered};
