//! The first user and the security settings of a new cluster, for
//! `millrace dev --secure` and `millrace cluster init`. The crate returns text and writes no files.

#![forbid(unsafe_code)]

mod admin;
mod quoting;

pub use admin::{Admin, CLIENT_LISTENER, Trust, node_security};
pub use quoting::{Settings, properties_text, settings, shell_word};
pub use sasl::random_text;
