//! Transactions, and `Producer::transact` turned inside out so that it needs no callback.
//!
//! Invariant: a transaction that `millrace_transact_next` has begun commits only with the
//! consumer's offsets, and only if every send in it has succeeded.

use std::mem::MaybeUninit;
use std::ptr::null;

use millrace_client::{Client, Error};

use crate::boundary::{call, required};
use crate::error::Failure;
use crate::millrace_status::{self, *};
use crate::state::{State, act, lock, query};
use crate::{Handle, millrace_record};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// No transaction is open, or the caller has begun it.
    Outside,
    Open,
    /// A record of the input lacks its output.
    SendFailed,
}

pub(crate) struct Transact {
    has_group: bool,
    phase: Phase,
}

impl Transact {
    pub fn new(has_group: bool) -> Transact {
        Transact { has_group, phase: Phase::Outside }
    }

    /// Runs a send.
    #[inline]
    pub fn watch(&mut self, send: impl FnOnce() -> Result<(), Failure>) -> Result<(), Failure> {
        let result = send();
        if result.is_err() && self.phase == Phase::Open {
            self.phase = Phase::SendFailed;
        }
        result
    }

    /// Does nothing outside its own transaction.
    fn commit(&mut self, client: &mut Client) -> Result<(), Failure> {
        let phase = std::mem::replace(&mut self.phase, Phase::Outside);
        if phase == Phase::Outside {
            return Ok(());
        }
        let (mut producer, mut consumer) = client.split();
        let added = consumer.offsets().and_then(|offsets| producer.send_offsets(offsets));
        if phase == Phase::Open && added.is_ok() {
            return Ok(producer.commit_transaction()?);
        }
        producer.abort_transaction()?;
        let problem = match added {
            Ok(()) => "a send has failed".to_owned(),
            Err(error) => error.to_string(),
        };
        let message =
            format!("the transaction was aborted, and its input is read again: {problem}");
        Err(Failure::new(MILLRACE_ERROR_ABORTED, message))
    }
}

/// Takes the next record to process exactly once, and begins a transaction with the first. Send its
/// output, repeat, and then call millrace_transact_commit. It returns MILLRACE_NONE while no record
/// is fetched or the previous transaction is ending. After an abort, it returns the records again.
/// It needs the options group_id and transactional_id.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_transact_next(
    client: Handle,
    record: Option<&mut MaybeUninit<*const millrace_record>>,
) -> millrace_status {
    query(client, (record, "record", null()), |state| {
        let State { client, topics, transact, record, .. } = state;
        if transact.phase != Phase::Outside {
            return record.fill(&mut client.consumer(), topics);
        }
        if !transact.has_group {
            let problem = "processing records exactly once needs the option group_id";
            return Err(Failure::new(MILLRACE_ERROR_WRONG_STATE, problem));
        }
        let (mut producer, mut consumer) = client.split();
        // For no records, this only checks that a transaction can begin.
        producer.transact(&mut consumer, 0, |_, _| Ok::<(), Error>(()))?;
        if !producer.is_idle() {
            return Ok(None);
        }
        let taken = record.fill(&mut consumer, topics)?;
        if taken.is_some() {
            producer.begin_transaction()?;
            transact.phase = Phase::Open;
        }
        Ok(taken)
    })
}

/// Commits the output together with the offsets of all records that were taken, and ends with an
/// event. It does nothing if millrace_transact_next has returned no record. If a send or the
/// transaction has failed, it aborts and returns MILLRACE_ERROR_ABORTED; the loop can continue.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_transact_commit(client: Handle) -> millrace_status {
    act(client, |state| state.transact.commit(&mut state.client))
}

/// Opens a transaction; it needs the option transactional_id. Records may follow at once.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_begin_transaction(client: Handle) -> millrace_status {
    act(client, |state| Ok(state.client.producer().begin_transaction()?))
}

/// Commits the positions of `consumer`, which may be `client` itself, if the transaction of
/// `client` commits. Call it after the last record.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_send_offsets(client: Handle, consumer: Handle) -> millrace_status {
    call(|| {
        let (mut state, consumer) = (lock(client)?, required(consumer, "consumer")?);
        let offsets = match client.is_some_and(|client| std::ptr::eq(client, consumer)) {
            true => state.client.consumer().offsets()?,
            false => consumer.lock()?.client.consumer().offsets()?,
        };
        state.client.producer().send_offsets(offsets)?;
        Ok(MILLRACE_OK)
    })
}

/// Commits once all records and offsets are written, or aborts if one of them fails. It ends with
/// MILLRACE_EVENT_TRANSACTION_COMMITTED, _TRANSACTION_ABORTED or _PRODUCER_FAILED. After
/// millrace_transact_next, it is the same as millrace_transact_commit.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_commit_transaction(client: Handle) -> millrace_status {
    act(client, |state| match state.transact.phase {
        Phase::Outside => Ok(state.client.producer().commit_transaction()?),
        Phase::Open | Phase::SendFailed => state.transact.commit(&mut state.client),
    })
}

/// Aborts the transaction. That rewinds this client's consumer, if it has a group, and every
/// consumer whose offsets the transaction has.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_abort_transaction(client: Handle) -> millrace_status {
    act(client, |state| {
        state.transact.phase = Phase::Outside;
        Ok(state.client.producer().abort_transaction()?)
    })
}
