//! The functions that do I/O, and those for the caller's own event loop.

use std::ffi::c_int;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd};
use std::ptr::null_mut;

use millrace_client::Waker;

use crate::Handle;
use crate::boundary::{call, required, timeout};
use crate::millrace_status::{self, *};
use crate::state::{act, query};

/// Ends a client's wait from any thread. It may outlive its client.
pub struct millrace_waker(Waker);

/// Sends what is queued and handles what has arrived, without blocking. Afterwards, take the
/// records, deliveries and events. A broken connection is an event, not an error.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_poll(client: Handle) -> millrace_status {
    act(client, |state| Ok(state.client.poll()?))
}

/// Like millrace_poll, but first sleeps until something happens or the timeout passes. It may
/// return early, and does not return for what was left untaken before the call.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_wait(client: Handle, timeout_ms: i32) -> millrace_status {
    act(client, |state| Ok(state.client.wait(timeout(timeout_ms)?)?))
}

/// Polls until the first records would wait for no connection, producer id or position. Call it
/// after millrace_warm_up, millrace_assign or millrace_subscribe.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_wait_until_ready(client: Handle, timeout_ms: i32) -> millrace_status {
    act(client, |state| Ok(state.client.wait_until_ready(timeout(timeout_ms)?)?))
}

/// Polls until all records, commits, transactions being ended and departures from the group have
/// their outcome. The deliveries and events then say what succeeded.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_flush(client: Handle, timeout_ms: i32) -> millrace_status {
    act(client, |state| Ok(state.client.flush(timeout(timeout_ms)?)?))
}

/// For your own event loop: the descriptor to watch for input, level-triggered. Do not close it.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_descriptor(
    client: Handle,
    descriptor: Option<&mut MaybeUninit<c_int>>,
) -> millrace_status {
    query(client, (descriptor, "descriptor", -1), |state| {
        Ok(Some(state.client.as_fd().as_raw_fd()))
    })
}

/// Sends what is queued, and returns how long you may wait for the descriptor before the next
/// millrace_poll. Call it right before each wait.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_prepare_wait(
    client: Handle,
    timeout_ms: Option<&mut MaybeUninit<i32>>,
) -> millrace_status {
    query(client, (timeout_ms, "timeout_ms", 0), |state| {
        // Rounding down would make the caller spin through the last millisecond.
        let ms = state.client.prepare_wait().as_nanos().div_ceil(1_000_000);
        Ok(Some(ms.try_into().unwrap_or(i32::MAX)))
    })
}

/// Creates a waker for the client.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_waker_new(
    client: Handle,
    waker: Option<&mut MaybeUninit<*mut millrace_waker>>,
) -> millrace_status {
    query(client, (waker, "waker", null_mut()), |state| {
        Ok(Some(Box::into_raw(Box::new(millrace_waker(state.client.waker())))))
    })
}

/// Makes the client's current or next wait return. Any poll may consume the wake-up.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_wake(waker: Option<&millrace_waker>) -> millrace_status {
    call(|| {
        required(waker, "waker")?.0.wake()?;
        Ok(MILLRACE_OK)
    })
}

/// Frees a waker. Null is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_waker_free(waker: Option<Box<millrace_waker>>) {
    drop(waker);
}
