//! The client commands of the binary, as a user runs them.

mod administration;
mod diagnostics;
mod links;
mod protected_topics;
mod records;
mod shell;
