//! Protobuf: the language, message indexes, options and records.

mod indexes;
mod language;
mod options;
pub mod protox_files;
mod records;
