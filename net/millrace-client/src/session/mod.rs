//! The core of the client, which has no I/O, clock or randomness of its own.

mod io;
mod requests;
mod state;

pub use io::Io;
pub use state::Session;
