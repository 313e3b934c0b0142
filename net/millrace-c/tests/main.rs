//! Calls the exported functions as C would, against an embedded cluster. The stage `c-client` of
//! the full tier tests the installed libraries from C, C++ and Java.

#![allow(clippy::disallowed_methods, reason = "the callers run outside the runtime")]

mod caller;
mod header;
mod misuse;
mod options;
mod records;
mod transactions;
