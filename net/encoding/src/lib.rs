//! Small encodings that several formats share. No I/O and no dependencies.
#![forbid(unsafe_code)]

pub mod percent;
pub mod printable;
pub mod varint;
