//! The subset of ASN.1 DER (X.690) that Kerberos messages use. RustCrypto's `der` has no
//! GeneralString, the type of every Kerberos name.
//!
//! Pure. [`Reader`] borrows from its input and never recurses, so its cost is linear in the input.

pub mod tag;
pub mod write;

mod reader;
mod time;

pub use reader::{Malformed, Reader};
