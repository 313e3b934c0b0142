//! A client that writes numbered records until it is stopped or its node exits, and remembers which
//! were acknowledged.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread::JoinHandle;
use std::time::{SystemTime, UNIX_EPOCH};

use client::{Client, ClientError, NewRecord};
use record::Codec;

use super::eventually;

const RECORD_BYTES: usize = 4_000;
const RECORDS_PER_REQUEST: u32 = 50;

/// Load on the two partitions of topic `t`. Retriable errors are counted; any other ends the load.
pub struct Load {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicU32>,
    rejected: Arc<AtomicU32>,
    thread: JoinHandle<(BTreeSet<u32>, Option<ClientError>)>,
}

impl Load {
    /// Begins with record `first`.
    pub fn start(address: &str, first: u32) -> Load {
        let (stop, acknowledged, rejected) = (
            Arc::<AtomicBool>::default(),
            Arc::<AtomicU32>::default(),
            Arc::<AtomicU32>::default(),
        );
        let (stopped, good, bad) = (stop.clone(), acknowledged.clone(), rejected.clone());
        let address = address.to_owned();
        let run = move || {
            let mut taken = BTreeSet::new();
            let mut next = first;
            while !stopped.load(Ordering::Relaxed) {
                let numbers = next..next + RECORDS_PER_REQUEST;
                next = numbers.end;
                match send(&address, numbers.clone()) {
                    Ok(()) => {
                        good.fetch_add(RECORDS_PER_REQUEST, Ordering::Relaxed);
                        taken.extend(numbers);
                    }
                    Err(ClientError::Refused { code, .. }) if code.is_retriable() => {
                        bad.fetch_add(1, Ordering::Relaxed);
                    }
                    Err(_) if stopped.load(Ordering::Relaxed) => break,
                    Err(error) => return (taken, Some(error)),
                }
            }
            (taken, None)
        };
        Load { stop, acknowledged, rejected, thread: std::thread::spawn(run) }
    }

    /// Waits until `more` further records are acknowledged.
    pub fn progress(&self, more: u32) {
        let goal = self.acknowledged.load(Ordering::Relaxed) + more;
        eventually("more is acknowledged", || {
            (self.acknowledged.load(Ordering::Relaxed) >= goal).then_some(())
        });
    }

    /// Waits until another produce request is rejected.
    pub fn wait_for_rejection(&self) {
        let before = self.rejected.load(Ordering::Relaxed);
        eventually("produce is rejected", || {
            (self.rejected.load(Ordering::Relaxed) > before).then_some(())
        });
    }

    /// Stops the load while the node is serving; returns the acknowledged records.
    pub fn end(self) -> BTreeSet<u32> {
        self.stop.store(true, Ordering::Relaxed);
        let (acknowledged, error) = self.thread.join().expect("it does not panic");
        assert!(error.is_none(), "an error that is not retriable: {error:?}");
        acknowledged
    }

    /// Waits until the node's exit ends the load; returns the acknowledged records.
    pub fn cut_off(self) -> BTreeSet<u32> {
        let (acknowledged, error) = self.thread.join().expect("it does not panic");
        assert!(!matches!(error, Some(ClientError::Refused { .. })), "rejected: {error:?}");
        acknowledged
    }
}

fn send(address: &str, numbers: Range<u32>) -> Result<(), ClientError> {
    let mut client = Client::connect(address)?;
    let partition = (numbers.start / RECORDS_PER_REQUEST % 2) as i32;
    let mut writer = client.writer("t", Some(partition), Codec::None)?;
    for number in numbers {
        let mut value = number.to_string().into_bytes();
        value.resize(RECORD_BYTES, b' ');
        // Use the current time, or retention would delete the records.
        let timestamp_ms =
            SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |t| t.as_millis());
        let timestamp_ms = timestamp_ms as i64;
        writer.write(&NewRecord { value: Some(value), timestamp_ms, ..NewRecord::default() })?;
    }
    writer.flush().map(drop)
}
