//! The load of `client-latency` without a broker, which shows the host's share.
//!
//! The far end polls a Unix socket on the broker's CPU and returns what it reads. It syncs a block
//! before that, or for `memory` on another thread as often as a node does.

use std::io;
use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::mpsc::RecvTimeoutError;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use hdrhistogram::Histogram;

use crate::clients::{Load, RECORD_BYTES, Stack, histogram};
use crate::clock::now_ns;
use crate::results::Sample;
use crate::stage::Settings;
use crate::systems::{Durability, Place};
use crate::{device, loopback};

const SYNC_INTERVAL: Duration = Duration::from_millis(5);
const BUFFER_BYTES: usize = 256 << 10;

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let (stacks, cpu) = (Stack::chosen(settings, |stack| stack == Stack::Echo)?, place.cpus()?[0]);
    let loads = |durability| Load::all(&stacks, durability, &[], (place, settings)).into_iter();
    settings.for_each_durability(|it| loads(it).map(|load| measure(cpu, load)).collect())
}

fn measure(broker_cpu: usize, load: Load<'_>) -> Result<Sample> {
    let (near, far) = UnixStream::pair()?;
    near.set_nonblocking(true)?;
    far.set_nonblocking(true)?;
    let mut sync = device::block_writer(load.data)?;
    let serve = move || {
        if load.durability == Durability::Synced {
            return echo(far, sync);
        }
        let (running, ended) = std::sync::mpsc::channel::<()>();
        let syncs = std::thread::spawn(move || {
            while ended.recv_timeout(SYNC_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                sync()?;
            }
            anyhow::Ok(())
        });
        echo(far, || Ok(()))?;
        drop(running);
        syncs.join().map_err(|_| anyhow!("the echo's sync thread panicked"))?
    };
    let before = load.snapshot();
    let latencies_ns = loopback::on_two_cpus(broker_cpu, serve, || feed(near, load))?;
    Ok(load.sample(&latencies_ns, before.until(&load.snapshot())))
}

fn echo(mut far: UnixStream, mut store: impl FnMut() -> Result<()>) -> Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    while let Some(mut left) = transferred(far.read(&mut buffer))? {
        if left > 0 {
            store()?;
        }
        while left > 0 {
            left -= transferred(far.write(&buffer[..left]))?.context("the load has ended")?;
        }
    }
    Ok(())
}

/// Sends each record when it is due. Records are only counted, since their order gives their times.
fn feed(mut near: UnixStream, load: Load<'_>) -> Result<Histogram<u64>> {
    let (mut latencies_ns, mut buffer) = (histogram(), vec![0; BUFFER_BYTES]);
    let interval_ns = (1_000_000_000 / u64::from(load.per_second)).max(1);
    let due_bytes = |after_ns: u64| (after_ns / interval_ns + 1) as usize * RECORD_BYTES;
    let (total, begin_ns) = (due_bytes(load.lead_in_ns + load.window_ns), now_ns());
    let (mut sent, mut received) = (0, 0);
    while received < total {
        let unsent = (due_bytes(now_ns() - begin_ns).min(total) - sent).min(BUFFER_BYTES);
        if unsent > 0 {
            sent += transferred(near.write(&buffer[..unsent]))?.context("the echo has ended")?;
        }
        let first = received / RECORD_BYTES;
        received += transferred(near.read(&mut buffer))?.context("the echo has ended")?;
        let dues_ns = (first..received / RECORD_BYTES).map(|nth| nth as u64 * interval_ns);
        for due_ns in dues_ns.filter(|due_ns| *due_ns >= load.lead_in_ns) {
            latencies_ns.saturating_record(now_ns() - begin_ns - due_ns);
        }
    }
    Ok(latencies_ns)
}

/// The bytes of a read or write that does not wait; `None` if the other end has closed.
fn transferred(result: io::Result<usize>) -> io::Result<Option<usize>> {
    match result {
        Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => Ok(Some(0)),
        result => result.map(|count| (count > 0).then_some(count)),
    }
}
