//! Checks a node's addresses before it reads its data, so that a mistake is reported at once.
//!
//! The shards check again, atomically, when they bind (`runtime::net::PortClaim`).
#![allow(clippy::disallowed_methods, reason = "runs in the main thread, before the shards")]

use std::io::ErrorKind;
use std::time::{Duration, Instant};

use context::{Addresses, ListenError};

use super::logs;

/// The kernel takes an io_uring apart after its process is gone, and until then the sockets of a
/// killed node keep listening.
const LEFTOVER_SOCKETS_MAX: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// Returns when every address can be bound.
pub(super) fn wait_until_free(addresses: &Addresses) -> Result<(), ListenError> {
    wait_until_free_with(addresses, logs::print_warning)
}

/// Like [`wait_until_free`]; `warn` is called once if the wait is long.
pub(crate) fn wait_until_free_with(
    addresses: &Addresses,
    warn: fn(&str),
) -> Result<(), ListenError> {
    let (started, mut announced) = (Instant::now(), false);
    for listener in addresses.all() {
        let address = listener.address;
        while let Err(source) = runtime::net::check_free(address) {
            if source.kind() != ErrorKind::AddrInUse || started.elapsed() > LEFTOVER_SOCKETS_MAX {
                return Err(ListenError::Bind { listener: listener.name.clone(), address, source });
            }
            if !announced && started.elapsed() > LEFTOVER_SOCKETS_MAX / 10 {
                announced = true;
                warn(&format!("{address} is in use; waiting for it"));
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
    }
    for socket in &addresses.sockets {
        while let Err(source) = runtime::net::UnixListener::check_free(&socket.path) {
            if source.kind() != ErrorKind::AddrInUse || started.elapsed() > LEFTOVER_SOCKETS_MAX {
                return Err(ListenError::of_socket(socket, source));
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
    }
    Ok(())
}
