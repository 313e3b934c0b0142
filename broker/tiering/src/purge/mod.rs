//! `millrace backup purge` for a topic that exists: its leaders erase its deleted records from the store.
//!
//! A purge is a request that a leader remembers while the command polls. It ends the grace period, so
//! the ordinary collection deletes whole uploads, which needs no write to a store that may be full.
//! What is left is mixed with present records, and is replaced by a copy first.
//!
//! Invariants:
//! - An upload with present records is deleted only after its copy was read back.
//! - A purge is finished only when a listing shows no upload that may hold a deleted record.
//!
//! | file | job |
//! |---|---|
//! | `commands.rs` | passes the operator's request to the leaders on this node |
//! | `request.rs` | what a leader remembers of it |
//! | `purger.rs` | takes the next step in the partition's job, and decides when it is finished |
//! | `remainder.rs` | names what cannot be erased, with its remedy |
//! | `front.rs` | copies an upload without its records before the log start offset |
//! | `adoption.rs` | lists such a copy after a fork, in place of its deleted original |

mod adoption;
mod commands;
mod front;
mod purger;
mod remainder;
mod request;

pub(crate) use adoption::adopt_copies;
pub use commands::purge_partitions;
pub(crate) use commands::uploads_deleted_topic;
pub(crate) use front::without_records_before;
pub(crate) use purger::{Purger, Step};
pub(crate) use request::{Purge, Purges};
