//! Simulated hosts have no Unix sockets: their clients run on other hosts.

use std::convert::Infallible;
use std::io;
use std::path::Path;

use crate::net::{LocalUser, TcpStream};

/// Cannot be created.
#[derive(Clone)]
pub struct UnixListener(Infallible);

impl UnixListener {
    pub async fn bind(_: &Path, _: u32, _: i32) -> io::Result<UnixListener> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub fn check_free(_: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub async fn accept(&self) -> io::Result<(TcpStream, LocalUser)> {
        match self.0 {}
    }
}
