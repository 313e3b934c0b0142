//! Runs a session on this host's sockets and clocks.

// The driver runs in the application's thread, not on a shard.
#![allow(clippy::disallowed_methods)]

#[cfg(feature = "tokio")]
mod asynchronous;
mod client;
mod dialer;
#[cfg(feature = "tls")]
mod encryption;
#[cfg(target_os = "linux")]
mod shared;
mod sockets;
mod stream;
mod waker;

#[cfg(feature = "tokio")]
pub use asynchronous::AsyncClient;
pub use client::Client;
#[cfg(feature = "tls")]
pub use encryption::Tls;
pub use stream::Transport;
pub use waker::Waker;
