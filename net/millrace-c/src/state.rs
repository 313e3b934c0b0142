//! A client behind its handle, with the structures that it lends to the caller.
//!
//! The lock is never waited for. It turns the use by two threads at once into an error, and its
//! poison keeps a client that a panic has interrupted from being used again.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, TryLockError};

use ::millrace_client::{Client, RequestId};

use crate::boundary::{Out, call, cleared, required};
use crate::consumer::RecordSlot;
use crate::error::Failure;
use crate::event::EventSlot;
use crate::millrace_partition;
use crate::millrace_status::{self, *};
use crate::producer::DeliverySlot;
use crate::topics::Topics;
use crate::transaction::Transact;

/// A producer and a consumer that share their connections.
pub struct millrace_client(Mutex<State>);

/// A `millrace_client *`.
pub type Handle<'a> = Option<&'a millrace_client>;

pub(crate) struct State {
    pub client: Client,
    pub topics: Topics,
    pub transact: Transact,
    pub commits: Commits,
    pub record: RecordSlot,
    pub delivery: DeliverySlot,
    pub event: EventSlot,
    pub assignment: Vec<millrace_partition>,
    /// Keeps its capacity between sends. Its elements are valid only during one.
    pub headers: Vec<(&'static [u8], Option<&'static [u8]>)>,
}

impl millrace_client {
    pub(crate) fn new(client: Client, has_group: bool) -> millrace_client {
        millrace_client(Mutex::new(State {
            client,
            topics: Topics::default(),
            transact: Transact::new(has_group),
            commits: Commits::default(),
            record: RecordSlot::default(),
            delivery: DeliverySlot::EMPTY,
            event: EventSlot::EMPTY,
            assignment: Vec::new(),
            headers: Vec::new(),
        }))
    }

    #[inline]
    pub(crate) fn lock(&self) -> Result<MutexGuard<'_, State>, Failure> {
        self.0.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => in_use(),
            TryLockError::Poisoned(_) => {
                Failure::new(MILLRACE_ERROR_INTERNAL, "a bug has stopped this client; free it")
            }
        })
    }

    pub(crate) fn check_unused(&self) -> Result<(), Failure> {
        match self.0.try_lock() {
            Err(TryLockError::WouldBlock) => Err(in_use()),
            Ok(_) | Err(TryLockError::Poisoned(_)) => Ok(()),
        }
    }
}

fn in_use() -> Failure {
    Failure::new(MILLRACE_ERROR_WRONG_STATE, "another thread is using this client")
}

#[inline]
pub(crate) fn lock(client: Handle<'_>) -> Result<MutexGuard<'_, State>, Failure> {
    required(client, "client")?.lock()
}

/// Runs an exported function that only succeeds or fails.
#[inline]
pub(crate) fn act(
    client: Handle<'_>,
    body: impl FnOnce(&mut State) -> Result<(), Failure>,
) -> millrace_status {
    call(|| body(&mut *lock(client)?).map(|()| MILLRACE_OK))
}

/// Runs an exported function with one result, which is `initial` unless the body returns one.
#[inline]
pub(crate) fn query<T>(
    client: Handle<'_>,
    (out, name, initial): (Out<'_, T>, &str, T),
    body: impl FnOnce(&mut State) -> Result<Option<T>, Failure>,
) -> millrace_status {
    call(|| {
        let out = cleared(out, name, initial)?;
        let Some(value) = body(&mut *lock(client)?)? else { return Ok(MILLRACE_NONE) };
        *out = value;
        Ok(MILLRACE_OK)
    })
}

/// Numbers the commits whose events have not been taken, which the client's event queue bounds.
#[derive(Default)]
pub(crate) struct Commits {
    numbers: BTreeMap<RequestId, u64>,
    last_number: u64,
}

impl Commits {
    pub fn add(&mut self, id: RequestId) -> u64 {
        *self.numbers.entry(id).or_insert_with(|| {
            self.last_number += 1;
            self.last_number
        })
    }

    pub fn remove(&mut self, id: RequestId) -> u64 {
        self.numbers.remove(&id).unwrap_or(0)
    }
}
