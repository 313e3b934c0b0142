//! The memory of one port's requests and responses, which all its threads share.
//!
//! - An upload of a known length reserves that length, under the admission rule of `limiter`. Other
//!   bytes are counted when they are used, never because a request might need them.
//! - An [`Owner`], such as a topic or a client, may hold a multiple of what is free. So it can use
//!   most of an idle budget, but never all of it.
//! - Requests that hold memory and wait for more cannot deadlock: one reservation at a time, the
//!   oldest that waits, may overdraw the budget. So may one upload, so that a body of any length
//!   gets its turn. Memory is bounded by the capacity plus one request and one body.
//! - A client that stalls keeps its memory only while no other client needs it.

mod ledger;
mod reservation;

pub use ledger::{Owner, Shortage};
pub use reservation::{Budget, Charge, Reservation};
