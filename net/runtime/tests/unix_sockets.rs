//! Unix sockets on a real kernel: their files, their users, and rivals for a path.
#![allow(
    clippy::disallowed_methods,
    reason = "the clients and the other files are outside the shard"
)]

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::os::unix::fs::{MetadataExt, symlink};
use std::os::unix::net::{self, UnixDatagram, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Barrier, Mutex};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_lite::future::zip;
use runtime::block_on;
use runtime::net::{LocalUser, TcpStream, UnixListener};
use runtime::shards::{self, Context, Options};
use runtime::time::timeout;
use tempfile::TempDir;

fn socket_path() -> (PathBuf, TempDir) {
    let dir = TempDir::new().unwrap();
    (dir.path().join("socket"), dir)
}

fn bind(path: &Path, mode: u32) -> Result<UnixListener, ErrorKind> {
    let path = path.to_owned();
    block_on(async move { UnixListener::bind(&path, mode, 8).await.map_err(|e| e.kind()) })
}

fn inode(path: &Path) -> u64 {
    fs::symlink_metadata(path).unwrap().ino()
}

fn assert_rejected_and_kept(path: &Path, expected: ErrorKind) {
    let before = inode(path);
    assert_eq!(UnixListener::check_free(path).unwrap_err().kind(), expected);
    assert_eq!(bind(path, 0o600).err(), Some(expected));
    assert_eq!(inode(path), before);
}

#[test]
fn a_connection_names_its_user_and_carries_more_than_the_buffers_hold() {
    const BYTES: usize = 4 << 20;
    let (path, dir) = socket_path();
    let (listener, own) = (bind(&path, 0o600).unwrap(), fs::metadata(dir.path()).unwrap());
    let client = std::thread::spawn(move || {
        let (mut stream, mut received) = (UnixStream::connect(path).unwrap(), Vec::new());
        stream.write_all(&vec![1; BYTES]).unwrap();
        stream.read_to_end(&mut received).unwrap();
        received
    });
    block_on(async move {
        let (stream, user) = listener.accept().await.unwrap();
        assert_eq!(user, LocalUser { uid: own.uid(), gid: own.gid() });
        let stream = TcpStream::attach(stream.detach().unwrap());
        let mut received = BytesMut::with_capacity(BYTES);
        let read = async {
            while received.len() < BYTES {
                stream.gather(BYTES - received.len()).await;
                assert_ne!(stream.read(&mut received).await.unwrap(), 0);
            }
        };
        zip(stream.write_all(&mut vec![Bytes::from(vec![2; BYTES])]), read).await.0.unwrap();
        assert!(received == vec![1; BYTES]);
    });
    assert!(client.join().unwrap() == vec![2; BYTES]);
}

#[test]
fn a_large_response_fits_into_the_send_buffer() {
    let allowed = fs::read_to_string("/proc/sys/net/core/wmem_max").unwrap();
    // The kernel doubles the size that it allows, and counts its own overhead too.
    let bytes = allowed.trim().parse::<usize>().unwrap().min(2 << 20) * 3 / 2;
    let (path, _dir) = socket_path();
    let listener = bind(&path, 0o600).unwrap();
    let _never_reads = UnixStream::connect(path).unwrap();
    block_on(async move {
        let (stream, _) = listener.accept().await.unwrap();
        let mut response = vec![Bytes::from(vec![0; bytes])];
        let written = timeout(Duration::from_secs(10), stream.write_all(&mut response)).await;
        written.expect("the write does not wait for the client").unwrap();
    });
}

#[test]
fn another_programs_lock_on_the_directory_does_not_hold_up_a_free_path() {
    let (path, dir) = socket_path();
    let directory = fs::File::open(dir.path()).unwrap();
    directory.lock_shared().unwrap();
    block_on(async move {
        // Half of the wait before a dead socket is replaced.
        let bound = timeout(Duration::from_secs(5), UnixListener::bind(&path, 0o600, 8)).await;
        bound.expect("nothing has to be removed").unwrap();
    });
}

#[test]
fn the_file_has_the_given_mode_and_goes_with_the_last_clone() {
    for mode in [0o600, 0o660, 0o666] {
        let (path, _dir) = socket_path();
        let listener = bind(&path, mode).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, mode);
        let clone = listener.clone();
        drop(listener);
        assert!(path.exists());
        drop(clone);
        assert!(!path.exists());
    }
}

#[test]
fn a_listener_leaves_the_file_that_has_replaced_its_own() {
    let (path, _dir) = socket_path();
    let first = bind(&path, 0o600).unwrap();
    fs::remove_file(&path).unwrap();
    let _second = bind(&path, 0o600).unwrap();
    drop(first);
    UnixStream::connect(&path).unwrap();
}

#[test]
fn the_file_of_a_dead_socket_is_replaced_but_not_by_a_check() {
    let (path, _dir) = socket_path();
    drop(net::UnixListener::bind(&path).unwrap());
    // Another test may have forked, and its child has the socket until it executes.
    while UnixListener::check_free(&path).is_err_and(|e| e.kind() == ErrorKind::AddrInUse) {}
    UnixListener::check_free(&path).unwrap();
    assert!(path.exists());
    let _listener = bind(&path, 0o600).unwrap();
    UnixStream::connect(&path).unwrap();
}

#[test]
fn a_live_socket_stays_and_its_owner_sees_no_connection() {
    let (path, dir) = socket_path();
    let other = net::UnixListener::bind(&path).unwrap();
    assert_rejected_and_kept(&path, ErrorKind::AddrInUse);
    other.set_nonblocking(true).unwrap();
    assert_eq!(other.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
    let path = dir.path().join("datagrams");
    let _other = UnixDatagram::bind(&path).unwrap();
    assert_rejected_and_kept(&path, ErrorKind::AddrInUse);
}

#[test]
fn a_file_that_is_not_a_socket_stays() {
    let (dead, dir) = socket_path();
    drop(net::UnixListener::bind(&dead).unwrap());
    let [file, directory, link] = ["file", "directory", "link"].map(|name| dir.path().join(name));
    fs::write(&file, "").unwrap();
    fs::create_dir(&directory).unwrap();
    symlink(&dead, &link).unwrap();
    for path in [file, directory, link] {
        assert_rejected_and_kept(&path, ErrorKind::AlreadyExists);
    }
}

#[test]
fn a_path_that_is_too_long_or_in_no_directory_is_an_error() {
    let (path, dir) = socket_path();
    let of_length =
        |bytes: usize| dir.path().join("x".repeat(bytes - dir.path().as_os_str().len() - 1));
    assert!(bind(&of_length(107), 0o600).is_ok());
    for (path, kind) in
        [(of_length(108), ErrorKind::InvalidInput), (path.join("below"), ErrorKind::NotFound)]
    {
        assert_eq!(UnixListener::check_free(&path).unwrap_err().kind(), kind);
        assert_eq!(bind(&path, 0o600).err(), Some(kind));
    }
}

#[test]
fn of_several_that_find_the_same_dead_socket_at_once_one_gets_the_path() {
    const RIVALS: usize = 4;
    for _ in 0..10 {
        let (path, _dir) = socket_path();
        drop(net::UnixListener::bind(&path).unwrap());
        while UnixListener::check_free(&path).is_err_and(|e| e.kind() == ErrorKind::AddrInUse) {}
        let (start, winners) = (Arc::new(Barrier::new(RIVALS)), Arc::new(Mutex::new(Vec::new())));
        let (wanted, found) = (path.clone(), winners.clone());
        let rival = move |_: Context<()>| {
            let (start, path, winners) = (start.clone(), wanted.clone(), found.clone());
            async move {
                start.wait();
                let bound = UnixListener::bind(&path, 0o600, 1).await;
                winners.lock().unwrap().extend(bound.ok());
            }
        };
        shards::run(Options { count: RIVALS, ..Options::default() }, rival).unwrap();
        assert_eq!(winners.lock().unwrap().len(), 1);
        UnixStream::connect(&path).unwrap();
    }
}
