//! The connections to brokers, without sockets: framing, handshakes, timeouts and reconnection.

mod connection;
mod handshake;
mod input;
mod pool;
mod request;

pub(crate) use input::Input;
pub(crate) use pool::{Lost, Network};
pub use request::{Action, ConnectionId};
pub(crate) use request::{Call, Lane, Request, Response, Role, Serial};
