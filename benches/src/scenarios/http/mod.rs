//! The gateway, the console and the schema registry.

pub mod console_search;
pub mod gateway_bulk;
pub mod gateway_devices;
pub mod gateway_viewers;
mod node;
pub mod registry;
mod sockets;
mod thread_times;
