//! Runs a [`Session`] of `millrace-client` on the sockets and the clock of `runtime`.
//!
//! It uses nothing of the simulator, and spawns no task: sockets make progress only in
//! [`SessionDriver::wait`], and close when the driver is dropped. There is no TLS.

use bytes::{Bytes, BytesMut};
use futures_util::future::{FutureExt, LocalBoxFuture};
use millrace_client::{Action, Address, ConnectionId, Error, Io, Options, Session};
use runtime::net::{TcpStream, resolve};
use runtime::task::yield_now;
use runtime::time::{Instant, sleep_until};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll};

/// An operation is kept until it ends, because dropping it may cancel its wake-up.
type Operation<T> = LocalBoxFuture<'static, io::Result<T>>;

pub struct SessionDriver {
    pub session: Session,
    sockets: BTreeMap<ConnectionId, Socket>,
}

enum Socket {
    Connecting(Operation<TcpStream>),
    Open { stream: Rc<TcpStream>, reading: Operation<BytesMut>, writing: Option<Operation<()>> },
}

impl SessionDriver {
    pub fn new(options: Options) -> Result<SessionDriver, Error> {
        let seed = u128::from_be_bytes(runtime::random::uuid_bytes());
        Ok(SessionDriver { session: Session::new(options, seed)?, sockets: BTreeMap::new() })
    }

    /// Sleeps until bytes arrive, the session has work or `limit` comes, and then lets the session
    /// work. It always yields. Dropping the future loses nothing.
    pub async fn wait(&mut self, limit: Instant) {
        yield_now().await;
        let SessionDriver { session, sockets } = self;
        let deadline = Instant::from_nanos(0) + io_now(session).deadline();
        let mut timer = pin!(sleep_until(deadline.min(limit)));
        poll_fn(|cx| {
            let mut io = io_now(session);
            let mut has_news = serve(sockets, &mut io, |socket, id, io| socket.send(id, io, cx));
            has_news |= serve(sockets, &mut io, |socket, id, io| socket.receive(id, io, cx));
            if !has_news && timer.as_mut().poll(cx).is_pending() {
                return Poll::Pending;
            }
            io.advance();
            while let Some(action) = io.next_action() {
                match action {
                    Action::Connect(id, address) => {
                        sockets.insert(id, Socket::Connecting(connect(address).boxed_local()));
                    }
                    Action::Close(id) => drop(sockets.remove(&id)),
                    // Every socket is asked for its output below.
                    _ => {}
                }
            }
            serve(sockets, &mut io, |socket, id, io| socket.send(id, io, cx));
            Poll::Ready(())
        })
        .await;
    }
}

fn io_now(session: &mut Session) -> Io<'_> {
    session.io(Instant::now().since_origin())
}

/// Takes a step on every socket, and drops those that fail. Returns whether the session has news.
fn serve(
    sockets: &mut BTreeMap<ConnectionId, Socket>,
    io: &mut Io<'_>,
    mut step: impl FnMut(&mut Socket, ConnectionId, &mut Io<'_>) -> io::Result<bool>,
) -> bool {
    let mut has_news = false;
    sockets.retain(|id, socket| {
        let result = step(socket, *id, io).inspect_err(|error| io.failed(*id, error));
        has_news |= !matches!(result, Ok(false));
        result.is_ok()
    });
    has_news
}

impl Socket {
    /// Connects, and writes until the socket is full. Only a failure is news to the session.
    fn send(
        &mut self,
        id: ConnectionId,
        io: &mut Io<'_>,
        cx: &mut Context<'_>,
    ) -> io::Result<bool> {
        loop {
            match self {
                Socket::Connecting(connecting) => {
                    let Poll::Ready(stream) = connecting.poll_unpin(cx) else { return Ok(false) };
                    let stream = Rc::new(stream?);
                    let reading = read(stream.clone(), BytesMut::new()).boxed_local();
                    *self = Socket::Open { stream, reading, writing: None };
                }
                Socket::Open { stream, writing, .. } => {
                    if let Some(pending) = writing {
                        let Poll::Ready(result) = pending.poll_unpin(cx) else { return Ok(false) };
                        result?;
                        *writing = None;
                    }
                    let output = Bytes::copy_from_slice(io.output(id));
                    if output.is_empty() {
                        return Ok(false);
                    }
                    io.wrote(id, output.len());
                    *writing = Some(write(stream.clone(), output).boxed_local());
                }
            }
        }
    }

    /// Reads once, so that one busy socket cannot hold up the task. Returns whether bytes arrived.
    fn receive(
        &mut self,
        id: ConnectionId,
        io: &mut Io<'_>,
        cx: &mut Context<'_>,
    ) -> io::Result<bool> {
        let Socket::Open { stream, reading, .. } = self else { return Ok(false) };
        let Poll::Ready(buffer) = reading.poll_unpin(cx) else { return Ok(false) };
        let mut buffer = buffer?;
        let mut rest = &buffer[..];
        while !rest.is_empty() {
            let space = io.input(id);
            let bytes = space.len().min(rest.len());
            if bytes == 0 {
                // The session has closed the connection.
                break;
            }
            space[..bytes].copy_from_slice(&rest[..bytes]);
            io.received(id, bytes);
            rest = &rest[bytes..];
        }
        buffer.clear();
        *reading = read(stream.clone(), buffer).boxed_local();
        Ok(true)
    }
}

async fn connect(address: Address) -> io::Result<TcpStream> {
    let Address::Tcp { host, port } = address else {
        return Err(io::ErrorKind::Unsupported.into());
    };
    let mut result = Err(io::ErrorKind::NotFound.into());
    for address in resolve(&host, port).await? {
        result = TcpStream::connect(address).await;
        if result.is_ok() {
            break;
        }
    }
    let stream = result?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

async fn read(stream: Rc<TcpStream>, mut buffer: BytesMut) -> io::Result<BytesMut> {
    match stream.read(&mut buffer).await? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(buffer),
    }
}

async fn write(stream: Rc<TcpStream>, bytes: Bytes) -> io::Result<()> {
    stream.write_all(&mut vec![bytes]).await
}
