//! Socket calls that never wait, and name lookups; shared by both executors.

use std::ffi::{CStr, CString};
use std::io;
use std::net::{Ipv6Addr, Shutdown, SocketAddr, ToSocketAddrs};
use std::ops::Deref;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd, RawFd};

use super::blocking::look_up;
use super::net::TcpStream;
use super::readiness::readable;
use super::syscalls::iovec;

/// Buffers handed to one `sendmsg`; more than this is written in several.
const BUFFERS_MAX: usize = 64;
/// `TC_PRIO_INTERACTIVE`, the highest priority that needs no capability.
const INTERACTIVE_PRIORITY: i32 = 6;

pub struct TcpListener {
    socket: std::net::TcpListener,
}

impl TcpListener {
    pub fn bind(addr: SocketAddr, backlog: i32) -> io::Result<TcpListener> {
        Ok(TcpListener { socket: listen(bind(addr, true)?, backlog)? })
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        loop {
            match self.socket.accept() {
                Ok((stream, peer)) => return Ok((TcpStream::new(stream), peer)),
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                Err(e) if e.kind() == io::ErrorKind::Interrupted => continue,
                // This connection died in the queue; the next one is not affected.
                Err(e) if e.kind() == io::ErrorKind::ConnectionAborted => continue,
                Err(e) => return Err(e),
            }
            readable(self.socket.as_fd()).await?;
        }
    }
}

/// A bound, non-blocking socket. `[::]` takes IPv4 clients too, whatever `net.ipv6.bindv6only`
/// says, as in Java.
pub(super) fn bind(addr: SocketAddr, shared: bool) -> io::Result<OwnedFd> {
    let fd = open_socket(addr)?;
    set_option(fd.as_raw_fd(), libc::SOL_SOCKET, libc::SO_REUSEADDR, 1)?;
    if shared {
        set_option(fd.as_raw_fd(), libc::SOL_SOCKET, libc::SO_REUSEPORT, 1)?;
    }
    if addr.is_ipv6() {
        set_option(fd.as_raw_fd(), libc::IPPROTO_IPV6, libc::IPV6_V6ONLY, 0)?;
    }
    let (storage, len) = to_sockaddr(addr);
    // SAFETY: `storage` holds `len` bytes of an address.
    cvt(unsafe { libc::bind(fd.as_raw_fd(), (&raw const storage).cast(), len) })?;
    Ok(fd)
}

pub(super) fn listen(fd: OwnedFd, backlog: i32) -> io::Result<std::net::TcpListener> {
    // SAFETY: plain system call.
    cvt(unsafe { libc::listen(fd.as_raw_fd(), backlog) })?;
    Ok(fd.into())
}

pub fn has_ipv6() -> bool {
    bind((Ipv6Addr::UNSPECIFIED, 0).into(), false).is_ok()
}

impl TcpStream {
    pub fn set_nodelay(&self, on: bool) -> io::Result<()> {
        set_option(self.fd, libc::IPPROTO_TCP, libc::TCP_NODELAY, on.into())
    }

    pub fn set_low_latency(&self) -> io::Result<()> {
        set_option(self.fd, libc::SOL_SOCKET, libc::SO_PRIORITY, INTERACTIVE_PRIORITY)?;
        set_option(self.fd, libc::IPPROTO_TCP, libc::TCP_THIN_LINEAR_TIMEOUTS, 1)
    }

    pub fn set_keepalive(&self, on: bool) -> io::Result<()> {
        set_option(self.fd, libc::SOL_SOCKET, libc::SO_KEEPALIVE, on.into())
    }

    pub fn set_buffer_sizes(&self, send: Option<usize>, receive: Option<usize>) -> io::Result<()> {
        let clamp = |n: usize| i32::try_from(n).unwrap_or(i32::MAX);
        if let Some(n) = send {
            set_option(self.fd, libc::SOL_SOCKET, libc::SO_SNDBUF, clamp(n))?;
        }
        if let Some(n) = receive {
            set_option(self.fd, libc::SOL_SOCKET, libc::SO_RCVBUF, clamp(n))?;
        }
        Ok(())
    }

    pub(super) fn send(&self, bufs: &[impl Deref<Target = [u8]>]) -> io::Result<usize> {
        let mut iov = [libc::iovec { iov_base: std::ptr::null_mut(), iov_len: 0 }; BUFFERS_MAX];
        let count = bufs.len().min(BUFFERS_MAX);
        for (slot, buf) in iov.iter_mut().zip(bufs) {
            *slot = iovec(buf);
        }
        // SAFETY: an all-zero msghdr is valid.
        let mut message: libc::msghdr = unsafe { std::mem::zeroed() };
        message.msg_iov = iov.as_mut_ptr();
        message.msg_iovlen = count;
        // SAFETY: the vectors point to `bufs`, which outlive the call.
        let n =
            unsafe { libc::sendmsg(self.fd, &message, libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL) };
        if n < 0 { Err(io::Error::last_os_error()) } else { Ok(n as usize) }
    }

    pub fn shutdown(&self, how: Shutdown) -> io::Result<()> {
        let how = match how {
            Shutdown::Read => libc::SHUT_RD,
            Shutdown::Write => libc::SHUT_WR,
            Shutdown::Both => libc::SHUT_RDWR,
        };
        // SAFETY: plain system call on an open descriptor.
        cvt(unsafe { libc::shutdown(self.fd, how) }).map(drop)
    }
}

pub async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let host = host.to_owned();
    look_up(move || Ok((host.as_str(), port).to_socket_addrs()?.collect())).await?
}

pub fn host_name() -> Option<String> {
    let mut name = [0u8; 256];
    // SAFETY: `name` is valid for writing its length.
    cvt(unsafe { libc::gethostname(name.as_mut_ptr().cast(), name.len()) }).ok()?;
    let name = CStr::from_bytes_until_nul(&name).ok()?.to_string_lossy();
    (!name.is_empty()).then(|| name.into_owned())
}

pub async fn canonical_name(host: &str) -> Option<String> {
    let host = CString::new(host).ok()?;
    // SAFETY: all-zero hints are valid. `found` is read only after a success, and freed once.
    let lookup = move || unsafe {
        let mut hints: libc::addrinfo = std::mem::zeroed();
        hints.ai_flags = libc::AI_CANONNAME;
        let mut found = std::ptr::null_mut();
        if libc::getaddrinfo(host.as_ptr(), std::ptr::null(), &hints, &mut found) != 0 {
            return None;
        }
        let name = (*found).ai_canonname;
        let name = (!name.is_null()).then(|| CStr::from_ptr(name).to_string_lossy().into_owned());
        libc::freeaddrinfo(found);
        name
    };
    look_up(lookup).await.ok()?
}

pub(super) fn open_socket(addr: SocketAddr) -> io::Result<OwnedFd> {
    let domain = if addr.is_ipv6() { libc::AF_INET6 } else { libc::AF_INET };
    let kind = libc::SOCK_STREAM | libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC;
    // SAFETY: plain system call.
    let fd = cvt(unsafe { libc::socket(domain, kind, 0) })?;
    // SAFETY: just opened, owned by nobody else.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}

pub(super) fn set_option(fd: RawFd, level: i32, name: i32, value: i32) -> io::Result<()> {
    let len = size_of_val(&value) as libc::socklen_t;
    // SAFETY: `value` is valid for reading `len` bytes.
    cvt(unsafe { libc::setsockopt(fd, level, name, (&raw const value).cast(), len) }).map(drop)
}

pub(super) fn cvt(result: i32) -> io::Result<i32> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}

pub(super) fn to_sockaddr(addr: SocketAddr) -> (libc::sockaddr_storage, libc::socklen_t) {
    // SAFETY: an all-zero sockaddr_storage is valid.
    let mut storage: libc::sockaddr_storage = unsafe { std::mem::zeroed() };
    let len = match addr {
        SocketAddr::V4(v4) => {
            let sin = libc::sockaddr_in {
                sin_family: libc::AF_INET as u16,
                sin_port: v4.port().to_be(),
                sin_addr: libc::in_addr { s_addr: u32::from_ne_bytes(v4.ip().octets()) },
                sin_zero: [0; 8],
            };
            // SAFETY: sockaddr_storage is large and aligned enough for every address family.
            unsafe { (&raw mut storage).cast::<libc::sockaddr_in>().write(sin) };
            size_of::<libc::sockaddr_in>()
        }
        SocketAddr::V6(v6) => {
            let sin6 = libc::sockaddr_in6 {
                sin6_family: libc::AF_INET6 as u16,
                sin6_port: v6.port().to_be(),
                sin6_flowinfo: v6.flowinfo(),
                sin6_addr: libc::in6_addr { s6_addr: v6.ip().octets() },
                sin6_scope_id: v6.scope_id(),
            };
            // SAFETY: see above.
            unsafe { (&raw mut storage).cast::<libc::sockaddr_in6>().write(sin6) };
            size_of::<libc::sockaddr_in6>()
        }
    };
    (storage, len as libc::socklen_t)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernel_takes_the_options_for_low_latency() {
        crate::block_on(async {
            let listener = TcpListener::bind(([127, 0, 0, 1], 0).into(), 1).unwrap();
            let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let read = |(level, name)| {
                let (mut value, mut len) = (-1i32, size_of::<i32>() as libc::socklen_t);
                // SAFETY: `value` is valid for writing `len` bytes.
                unsafe {
                    libc::getsockopt(stream.fd, level, name, (&raw mut value).cast(), &mut len)
                };
                value
            };
            let options = [
                (libc::SOL_SOCKET, libc::SO_PRIORITY),
                (libc::IPPROTO_TCP, libc::TCP_THIN_LINEAR_TIMEOUTS),
            ];
            stream.set_low_latency().unwrap();
            assert_eq!(options.map(read), [INTERACTIVE_PRIORITY, 1]);
        });
    }
}
