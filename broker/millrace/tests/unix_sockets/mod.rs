//! Listeners on Unix sockets.

mod files;
pub mod site;
mod traffic;
mod users;
