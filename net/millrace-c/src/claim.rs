//! Claims, which make a client the only writer of a partition.

use std::mem::MaybeUninit;
use std::time::Duration;

use crate::state::{act, query};
use crate::{Handle, millrace_status, millrace_topic};

/// The client rejects a negative timeout as too short.
fn timeout(timeout_ms: i32) -> Duration {
    Duration::from_millis(timeout_ms.try_into().unwrap_or(0))
}

/// Makes this client the partition's only writer, as soon as no other holds its claim. That ends with
/// MILLRACE_EVENT_CLAIMED, and appends are then conditional, as after millrace_expect_offset. Polls
/// keep the claim. A writer that waits gets it once this one releases it, loses its connection, or is
/// silent for `timeout_ms`: 10 to 3,600,000. After a failed record, call this again. The topic needs
/// the config millrace.conditional.append.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_wait_for_claim(
    client: Handle,
    topic: millrace_topic,
    partition: i32,
    timeout_ms: i32,
) -> millrace_status {
    act(client, |state| {
        let partition = state.topics.get(topic)?.partition(partition);
        Ok(state.client.producer().wait_for_claim(partition, timeout(timeout_ms))?)
    })
}

/// Like millrace_wait_for_claim, but takes the claim at once, even from a holder that is writing.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_claim(
    client: Handle,
    topic: millrace_topic,
    partition: i32,
    timeout_ms: i32,
) -> millrace_status {
    act(client, |state| {
        let partition = state.topics.get(topic)?.partition(partition);
        Ok(state.client.producer().claim(partition, timeout(timeout_ms))?)
    })
}

/// The end of the log at which this client got the partition's claim, which is the offset of its first
/// record. Returns MILLRACE_NONE unless the client holds the claim.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_claimed_offset(
    client: Handle,
    topic: millrace_topic,
    partition: i32,
    offset: Option<&mut MaybeUninit<i64>>,
) -> millrace_status {
    query(client, (offset, "offset", -1), |state| {
        let partition = state.topics.get(topic)?.partition(partition);
        Ok(state.client.producer().claimed_offset(partition))
    })
}

/// Gives up the partition's claim once the records that were sent have their outcomes, or stops
/// waiting for it. millrace_flush waits for that.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_release_claim(
    client: Handle,
    topic: millrace_topic,
    partition: i32,
) -> millrace_status {
    act(client, |state| {
        let partition = state.topics.get(topic)?.partition(partition);
        Ok(state.client.producer().release_claim(partition)?)
    })
}
