//! Addresses that stay free while a node is down.

pub use testkit::address::own_host;

/// A port of 127.0.0.1 that is free.
pub fn free_port() -> u16 {
    testkit::address::free_port().expect("a port is free")
}
