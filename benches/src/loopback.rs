//! Raw performance of TCP on the loopback interface, between the load's CPU and the broker's. It
//! bounds every latency and every read rate on this machine.
//!
//! The far end blocks like an idle broker, and the near end spins like the load. On a Unix socket,
//! which bounds the latency of `--trading`, both ends spin.

use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};
use hdrhistogram::Histogram;

use crate::host::pin_to;
use crate::load::Payload;
use crate::wire::discard;

/// About the size of a produce request with one small record.
const MESSAGE_BYTES: usize = 400;
const INTERVAL: Duration = Duration::from_millis(1);
const CHUNK_BYTES: usize = 1 << 20;
const CHUNKS: usize = 1_024;

/// Latencies in microseconds of `count` echoed messages, one each millisecond.
pub fn round_trips(broker_cpu: usize, count: u32) -> Result<Histogram<u64>> {
    let echo = |mut far: TcpStream| {
        let mut message = [0; MESSAGE_BYTES];
        (0..count).try_for_each(|_| {
            far.read_exact(&mut message)?;
            Ok(far.write_all(&message)?)
        })
    };
    connected(broker_cpu, echo, |near| time_echoes(near, count, Duration::from_micros(1)))
}

/// Like [`round_trips`], but in nanoseconds, on a Unix socket whose far end polls.
pub fn polled_round_trips(broker_cpu: usize, count: u32) -> Result<Histogram<u64>> {
    let (near, mut far) = UnixStream::pair()?;
    near.set_nonblocking(true)?;
    far.set_nonblocking(true)?;
    let echo = move || {
        let mut message = [0; MESSAGE_BYTES];
        (0..count).try_for_each(|_| {
            receive(&mut message, |room| far.read(room))?;
            Ok(far.write_all(&message)?)
        })
    };
    on_two_cpus(broker_cpu, echo, || time_echoes(near, count, Duration::from_nanos(1)))
}

fn time_echoes(mut near: impl Read + Write, count: u32, unit: Duration) -> Result<Histogram<u64>> {
    let (mut latencies, mut message) = (Histogram::new(3)?, [0; MESSAGE_BYTES]);
    for _ in 0..count {
        let due = Instant::now() + INTERVAL;
        while Instant::now() < due {
            std::hint::spin_loop();
        }
        near.write_all(&message)?;
        receive(&mut message, |room| near.read(room))?;
        latencies.record((due.elapsed().as_nanos() / unit.as_nanos()) as u64)?;
    }
    Ok(latencies)
}

/// MB/s of one connection whose sender copies from memory and whose receiver discards, like the
/// readers of a backlog.
pub fn bandwidth(broker_cpu: usize) -> Result<f64> {
    let chunk = Payload::new(1).bytes(CHUNK_BYTES);
    let send = |mut far: TcpStream| (0..CHUNKS).try_for_each(|_| Ok(far.write_all(&chunk)?));
    connected(broker_cpu, send, |near| {
        let (mut buffer, start) = (vec![1; CHUNK_BYTES], Instant::now());
        (0..CHUNKS).try_for_each(|_| receive(&mut buffer, |room| discard(&near, room)))?;
        Ok((CHUNK_BYTES * CHUNKS) as f64 / 1e6 / start.elapsed().as_secs_f64())
    })
}

/// Runs the two ends of a new connection. An end that fails closes it, which ends the other.
fn connected<T>(
    far_cpu: usize,
    far: impl FnOnce(TcpStream) -> Result<()> + Send,
    near: impl FnOnce(TcpStream) -> Result<T>,
) -> Result<T> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let near_end = TcpStream::connect(listener.local_addr()?)?;
    let (far_end, _) = listener.accept()?;
    near_end.set_nodelay(true)?;
    near_end.set_nonblocking(true)?;
    far_end.set_nodelay(true)?;
    on_two_cpus(far_cpu, || far(far_end), || near(near_end))
}

/// Runs `far` on another CPU while `near` runs here.
pub fn on_two_cpus<T>(
    far_cpu: usize,
    far: impl FnOnce() -> Result<()> + Send,
    near: impl FnOnce() -> Result<T>,
) -> Result<T> {
    std::thread::scope(|scope| {
        let thread = scope.spawn(move || pin_to(far_cpu).and_then(|()| far()));
        // The new thread needs this CPU until it has moved to its own.
        std::thread::sleep(INTERVAL);
        let measured = near();
        thread.join().map_err(|_| anyhow!("the loopback probe panicked"))?.and(measured)
    })
}

fn receive(
    mut buffer: &mut [u8],
    mut read: impl FnMut(&mut [u8]) -> std::io::Result<usize>,
) -> Result<()> {
    while !buffer.is_empty() {
        match read(buffer) {
            Ok(0) => bail!("the loopback connection closed"),
            Ok(count) => buffer = &mut buffer[count..],
            Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
            Err(e) => return Err(e.into()),
        }
    }
    Ok(())
}
