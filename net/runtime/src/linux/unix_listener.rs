//! A listening Unix socket and its file; shared by both executors.
//!
//! Invariants:
//! - No client can connect before the file has its final mode, because the socket listens last.
//! - A file is removed only if it is this listener's own, or a socket file to which the kernel has
//!   no socket bound.

use std::ffi::CString;
use std::fs::{self, File, Metadata, TryLockError};
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::os::unix::net::{self, UnixDatagram};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::blocking;
use super::readiness::readable;
use super::socket::{cvt, set_option};
use crate::net::{LocalUser, TcpStream};
use crate::time::{Instant, sleep};

/// A holder that takes longer is stopped or is not a node, and only the check remains.
const LOCK_WAIT_MAX: Duration = Duration::from_secs(10);
/// For a path without a file, where the lock only covers the moment between `bind` creating the
/// file and attaching the socket. Programs lock directories for as long as they run.
const FREE_PATH_LOCK_WAIT_MAX: Duration = Duration::from_millis(100);
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(1);
/// The kernel grows the buffers of TCP up to 4 MiB, but leaves a Unix socket at about 200 KiB. It
/// caps this value at `net.core.wmem_max`, and then doubles it.
const SEND_BUFFER_BYTES: i32 = 2 << 20;

/// A listening Unix socket. Unix sockets have no `SO_REUSEPORT`, so each shard accepts from a clone,
/// which can be sent to it. Dropping the last clone removes the file.
#[derive(Clone)]
pub struct UnixListener(Arc<Listening>);

struct Listening {
    /// Dropped first: while the socket is open, no other node replaces the file.
    _file: SocketFile,
    socket: net::UnixListener,
}

/// The file that a socket was bound to, with its device and inode.
struct SocketFile {
    path: PathBuf,
    id: (u64, u64),
}

impl UnixListener {
    /// Listens on `path`, whose file gets the permission bits `mode` whatever the umask. Replaces
    /// the file of a dead socket, and otherwise fails as [`UnixListener::check_free`] does.
    pub async fn bind(path: &Path, mode: u32, backlog: i32) -> io::Result<UnixListener> {
        // Two nodes may find the same dead socket, and the second would remove the first one's.
        let probed = path.to_owned();
        let wait_max = match blocking::run(move || is_dead_socket(&probed)).await? {
            true => LOCK_WAIT_MAX,
            false => FREE_PATH_LOCK_WAIT_MAX,
        };
        let _lock = lock(directory_of(path), wait_max).await;
        let path = path.to_owned();
        Ok(UnixListener(Arc::new(blocking::run(move || listen(path, mode, backlog)).await?)))
    }

    /// Fails if this process could not listen on `path`: with `AddrInUse` if a socket is bound to
    /// it, and with `AlreadyExists` if it is another kind of file. Changes nothing; needs no shard.
    pub fn check_free(path: &Path) -> io::Result<()> {
        address_of(path)?;
        is_dead_socket(path)?;
        let directory = CString::new(directory_of(path).as_os_str().as_bytes())?;
        // SAFETY: `directory` is a C string.
        cvt(unsafe { libc::access(directory.as_ptr(), libc::W_OK | libc::X_OK) }).map(drop)
    }

    /// The next connection and the user that made it. Errors and cancellation are as for
    /// [`TcpListener::accept`](crate::net::TcpListener::accept).
    pub async fn accept(&self) -> io::Result<(TcpStream, LocalUser)> {
        let socket = &self.0.socket;
        loop {
            match socket.accept() {
                Ok((stream, _)) => {
                    let fd = OwnedFd::from(stream);
                    let user = peer_user(&fd)?;
                    // The connection works with the default too.
                    let (level, name) = (libc::SOL_SOCKET, libc::SO_SNDBUF);
                    let _ = set_option(fd.as_raw_fd(), level, name, SEND_BUFFER_BYTES);
                    return Ok((TcpStream(super::net::TcpStream::new(fd.into())), user));
                }
                Err(e) if e.kind() == ErrorKind::WouldBlock => readable(socket.as_fd()).await?,
                Err(e) if e.kind() == ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
    }
}

fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// `None` if the lock cannot be had, for example because the directory is not readable.
async fn lock(directory: &Path, wait_max: Duration) -> Option<File> {
    let path = directory.to_owned();
    let (file, started) = (blocking::run(move || File::open(path)).await.ok()?, Instant::now());
    loop {
        match file.try_lock() {
            Err(TryLockError::WouldBlock) if started.elapsed() < wait_max => {
                sleep(LOCK_RETRY_INTERVAL).await;
            }
            Err(TryLockError::WouldBlock) => {
                tracing::info!(
                    directory = %directory.display(),
                    waited = ?wait_max,
                    "another process has locked the socket's directory; continuing without the lock"
                );
                return None;
            }
            locked => return locked.ok().map(|()| file),
        }
    }
}

/// False if there is no file. Fails if there is one that must stay.
fn is_dead_socket(path: &Path) -> io::Result<bool> {
    match fs::symlink_metadata(path) {
        Ok(file) if file.file_type().is_socket() => {}
        Ok(_) => return Err(ErrorKind::AlreadyExists.into()),
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(false),
        Err(e) => return Err(e),
    }
    // A stream is also refused by a socket that does not listen yet. A datagram socket is refused
    // only if nothing is bound, and the owner of a live socket does not notice the attempt.
    match UnixDatagram::unbound()?.connect(path).map_err(|e| (e.raw_os_error(), e)) {
        Err((Some(libc::ECONNREFUSED), _)) => Ok(true),
        Err((Some(libc::ENOENT), _)) => Ok(false),
        Ok(()) | Err((Some(libc::EPROTOTYPE), _)) => Err(ErrorKind::AddrInUse.into()),
        Err((_, e)) => Err(e),
    }
}

fn listen(path: PathBuf, mode: u32, backlog: i32) -> io::Result<Listening> {
    let (address, name) = (address_of(&path)?, CString::new(path.as_os_str().as_bytes())?);
    if is_dead_socket(&path)? {
        fs::remove_file(&path)?;
        tracing::info!(path = %path.display(), "removed the file of a dead socket");
    }
    let kind = libc::SOCK_STREAM | libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC;
    // SAFETY: plain system call, whose new descriptor has no other owner.
    let socket = unsafe { OwnedFd::from_raw_fd(cvt(libc::socket(libc::AF_UNIX, kind, 0))?) };
    let (fd, len) = (socket.as_raw_fd(), size_of_val(&address) as libc::socklen_t);
    // The file is created with the socket's mode less the umask, which belongs to the whole process.
    // SAFETY: plain system call on an open descriptor.
    cvt(unsafe { libc::fchmod(fd, mode) })?;
    // SAFETY: `address` is valid for reading `len` bytes.
    cvt(unsafe { libc::bind(fd, (&raw const address).cast(), len) })?;
    let created = fs::symlink_metadata(&path)?;
    let file = SocketFile { path, id: id_of(&created) };
    if created.mode() & 0o777 != mode {
        let flags = libc::AT_SYMLINK_NOFOLLOW;
        // SAFETY: `name` is a C string.
        cvt(unsafe { libc::fchmodat(libc::AT_FDCWD, name.as_ptr(), mode, flags) })?;
    }
    // SAFETY: plain system call on an open descriptor.
    cvt(unsafe { libc::listen(fd, backlog) })?;
    Ok(Listening { _file: file, socket: socket.into() })
}

fn address_of(path: &Path) -> io::Result<libc::sockaddr_un> {
    // Rejects a path that is too long or has a zero byte.
    net::SocketAddr::from_pathname(path)?;
    let mut address = libc::sockaddr_un { sun_family: libc::AF_UNIX as u16, sun_path: [0; 108] };
    for (slot, byte) in address.sun_path.iter_mut().zip(path.as_os_str().as_bytes()) {
        *slot = *byte as libc::c_char;
    }
    Ok(address)
}

fn peer_user(socket: &OwnedFd) -> io::Result<LocalUser> {
    let mut peer = libc::ucred { pid: 0, uid: u32::MAX, gid: u32::MAX };
    let (fd, mut len) = (socket.as_raw_fd(), size_of_val(&peer) as libc::socklen_t);
    // SAFETY: `peer` is valid for writing `len` bytes.
    cvt(unsafe {
        libc::getsockopt(fd, libc::SOL_SOCKET, libc::SO_PEERCRED, (&raw mut peer).cast(), &mut len)
    })?;
    Ok(LocalUser { uid: peer.uid, gid: peer.gid })
}

fn id_of(file: &Metadata) -> (u64, u64) {
    (file.dev(), file.ino())
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        // An operator may have removed the file, and another process may have the path by now.
        if fs::symlink_metadata(&self.path).is_ok_and(|file| id_of(&file) == self.id)
            && let Err(error) = fs::remove_file(&self.path)
        {
            tracing::warn!(path = %self.path.display(), %error, "failed to remove the socket file");
        }
    }
}
