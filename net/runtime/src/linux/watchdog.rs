//! The watchdog's thread, and its access to the sockets of the shards.
//!
//! The sockets are found in the process's descriptor table. A registry would cost every connection
//! a lock that a blocked shard could be holding.

use std::convert::Infallible;
use std::io;
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::os::fd::{FromRawFd, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use super::queue::{Receiver, Sender, start_worker};

pub struct Watchdog {
    _stops_on_drop: Sender<Infallible>,
}

pub fn start(interval: Duration, round: impl FnMut() + Send + 'static) -> io::Result<Watchdog> {
    start_named("watchdog", interval, round)
}

pub(super) fn start_named(
    name: &str,
    interval: Duration,
    mut round: impl FnMut() + Send + 'static,
) -> io::Result<Watchdog> {
    let run = move |owner: Receiver<Infallible>| {
        loop {
            std::thread::park_timeout(interval);
            if owner.is_closed() {
                return;
            }
            round();
        }
    };
    Ok(Watchdog { _stops_on_drop: start_worker(name, run)? })
}

pub fn close_connections(
    is_accepted: impl Fn(SocketAddr) -> bool,
    paths: &[PathBuf],
) -> io::Result<usize> {
    let mut closed = 0;
    for entry in std::fs::read_dir("/proc/self/fd")?.flatten() {
        // Closing the duplicate of a file could block on its disk, and would release its locks.
        let target = std::fs::read_link(entry.path()).unwrap_or_default();
        let is_socket = target.as_os_str().as_encoded_bytes().starts_with(b"socket:");
        let number = entry.file_name().to_str().and_then(|name| name.parse().ok());
        let Some(socket) = number.filter(|_| is_socket).and_then(duplicate) else { continue };
        // Only a connection has a peer. Each type rejects the addresses of the other's family.
        let tcp = TcpStream::from(socket);
        if tcp.peer_addr().is_ok() && tcp.local_addr().is_ok_and(&is_accepted) {
            closed += usize::from(tcp.shutdown(Shutdown::Both).is_ok());
            continue;
        }
        let unix = UnixStream::from(OwnedFd::from(tcp));
        let local = unix.peer_addr().and_then(|_| unix.local_addr());
        if local.is_ok_and(|local| paths.iter().any(|path| local.as_pathname() == Some(path))) {
            closed += usize::from(unix.shutdown(Shutdown::Both).is_ok());
        }
    }
    Ok(closed)
}

/// The owner may close `number` at any time, and the number may be reused. The duplicate is
/// therefore what is both examined and shut down.
fn duplicate(number: RawFd) -> Option<OwnedFd> {
    // SAFETY: the call takes no pointers, and fails if `number` is not open.
    let duplicate = unsafe { libc::fcntl(number, libc::F_DUPFD_CLOEXEC, 0) };
    // SAFETY: the new descriptor has no other owner.
    (duplicate >= 0).then(|| unsafe { OwnedFd::from_raw_fd(duplicate) })
}
