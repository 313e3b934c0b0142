//! The producers of a run. Each has one request in flight and takes all due records when it is
//! free, so together they act like a Java producer with `linger.ms=0`, acks=all and idempotence.

use super::command::{Load, Run};
use super::schedule::{Claim, Schedule};
use super::tally::Tally;
use anyhow::Result;
use std::slice::Chunks;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// A value begins with the run's id and the record's due time.
pub const STAMP_BYTES: usize = 16;
/// With the records' overhead, at most the size at which the clients split a batch.
const BATCH_BYTES: usize = 256 * 1024;
const RECORD_OVERHEAD_BYTES: usize = 12;
/// How long a run keeps sending overdue records after its end.
const DRAIN_NS_MAX: u64 = 10_000_000_000;
/// Bounds how long an interrupt goes unnoticed at a low rate.
const SLEEP_NS_MAX: u64 = 100_000_000;

/// A connected producer.
pub trait Sink: Send {
    /// Writes a record with each value, and waits for all acknowledgements.
    fn send(&mut self, values: Chunks<'_, u8>) -> Result<()>;
}

pub fn produce(
    sink: &mut dyn Sink,
    load: &Load,
    schedule: &Mutex<Schedule>,
    run: &Run,
) -> Result<Tally> {
    let (mut tally, size) = (Tally::new(), load.record_size as usize);
    let count_max = (BATCH_BYTES / (size + RECORD_OVERHEAD_BYTES)).max(1);
    let mut values = random_bytes(run.id, count_max * size);
    while let Some(due_times) = claim(schedule, count_max, run) {
        for (due_ns, value) in due_times.iter().zip(values.chunks_mut(size)) {
            value[..8].copy_from_slice(&run.id.to_be_bytes());
            value[8..STAMP_BYTES].copy_from_slice(&due_ns.to_be_bytes());
        }
        sink.send(values[..due_times.len() * size].chunks(size))?;
        let now_ns = run.now_ns();
        run.progress.inc(due_times.len() as u64);
        for due_ns in due_times {
            tally.count(now_ns, size);
            if due_ns >= load.warmup_ns() {
                tally.time(now_ns - due_ns);
            }
        }
    }
    Ok(tally)
}

/// Sleeps while holding the lock, so that only one producer wakes up for the next record.
fn claim(schedule: &Mutex<Schedule>, count_max: usize, run: &Run) -> Option<Vec<u64>> {
    let mut schedule = schedule.lock().unwrap_or_else(PoisonError::into_inner);
    loop {
        let now_ns = run.now_ns();
        let is_over =
            schedule.length_ns().is_some_and(|end| now_ns > end.saturating_add(DRAIN_NS_MAX));
        if is_over || run.interrupt.is_requested() {
            return None;
        }
        match schedule.claim(now_ns, count_max) {
            Claim::Send(due_times) => return Some(due_times),
            Claim::WaitUntil(due_ns) => {
                std::thread::sleep(Duration::from_nanos((due_ns - now_ns).min(SLEEP_NS_MAX)));
            }
            Claim::Done => return None,
        }
    }
}

/// The due time of a record of this run.
pub fn due_ns(value: &[u8], run_id: u64) -> Option<u64> {
    let stamp = value.strip_prefix(&run_id.to_be_bytes())?;
    Some(u64::from_be_bytes(*stamp.first_chunk()?))
}

/// Random capital letters, as kafka-producer-perf-test sends, from a linear congruential generator.
fn random_bytes(mut state: u64, length: usize) -> Vec<u8> {
    let next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        b'A' + ((state >> 33) % 26) as u8
    };
    std::iter::repeat_with(next).take(length).collect()
}
