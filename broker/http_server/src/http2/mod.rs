//! HTTP/2 on the `h2` crate. hyper's wrapper of it has either fixed windows, or windows that grow
//! regardless of any budget. Everything here lives on its connection's thread.

mod address_lists;
mod connection;
mod input;
mod stream;
#[cfg(test)]
mod tests;
mod turns;
mod upload;
mod windows;

pub(crate) use connection::{GRPC_AGE_MAX, serve};
pub(crate) use turns::Turns;
pub(crate) use upload::Unread;
