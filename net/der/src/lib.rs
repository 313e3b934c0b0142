//! The subset of ASN.1 DER (X.690) that certificates, key stores and Kerberos messages use.
//!
//! Pure. [`Reader`] borrows from its input and never recurses, so its cost is linear in the input.

#![forbid(unsafe_code)]

pub mod tag;
pub mod write;

mod reader;
mod time;

pub use reader::{Element, Malformed, Reader};
