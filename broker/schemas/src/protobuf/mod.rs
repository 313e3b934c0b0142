//! Protobuf. `protox` parses the text, and `prost-reflect` resolves it and converts records.
//!
//! As in Confluent's registry, options are kept as written and not interpreted. A descriptor from a
//! client is printed and parsed again, so the resolver sees only the parser's output.

mod built_in;
mod codec;
mod compatibility;
mod compile;
mod descriptor;
mod guard;
mod options;
mod print;

pub(crate) use codec::{decode, encode};
pub(crate) use compatibility::check;
pub(crate) use compile::{Protobuf, compile};
pub(crate) use print::print;
