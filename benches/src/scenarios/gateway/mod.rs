//! Scenarios 39, 43 and 44: the HTTP gateway.

pub mod bulk;
pub mod devices;
mod node;
mod sockets;
mod thread_times;
pub mod viewers;
