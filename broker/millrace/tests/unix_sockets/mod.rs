//! Listeners on Unix sockets.

mod files;
mod site;
mod traffic;
mod users;
