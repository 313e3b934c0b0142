//! Topics as server-sent events.

mod content;
mod lifetime;
mod resumption;
pub mod source;
