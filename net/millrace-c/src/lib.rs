//! The C interface of `millrace-client`, from which cbindgen generates `include/millrace.h`.
//!
//! Invariants:
//! - Every exported function that can fail runs in `boundary::call`, so no panic leaves it.
//! - A function checks its pointers before it changes anything.
//! - Returned structures belong to the library and only grow at their end, and options are set by
//!   name, so a program runs with every later version of `libmillrace.so.0`.
//!
//! Public items have their C names. A pointer to one value is an `Option` of a reference, which has
//! the same representation; only arrays, text and the freeing of handles need `unsafe`.

#![allow(non_camel_case_types, reason = "the names are those of the header")]
#![allow(clippy::missing_safety_doc, reason = "the header states one contract for all pointers")]
#![warn(missing_docs, clippy::undocumented_unsafe_blocks)]

mod boundary;
mod claim;
mod client;
mod consumer;
mod error;
mod event;
mod options;
mod polling;
mod producer;
mod state;
mod topics;
mod transaction;

pub use boundary::{Out, Text};
pub use claim::*;
pub use client::*;
pub use consumer::*;
pub use error::{millrace_error, millrace_error_class, millrace_last_error, millrace_status};
pub use event::*;
pub use options::*;
pub use polling::*;
pub use producer::*;
pub use state::{Handle, millrace_client};
pub use topics::{millrace_partition, millrace_topic};
pub use transaction::*;
