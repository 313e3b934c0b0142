//! Transactions, and `Producer::transact` turned inside out so that it needs no callback.
//!
//! Invariant: a transaction that `millrace_transact_next` has begun commits only with the
//! consumer's offsets, and only if every send in it has succeeded.

use std::mem::MaybeUninit;
use std::ptr::null;

use millrace_client::{Client, Error};

use crate::boundary::{call, required};
use crate::consumer::read_failure;
use crate::error::Failure;
use crate::millrace_error_class::MILLRACE_REPEAT;
use crate::millrace_status::{self, *};
use crate::state::{State, act, lock, query};
use crate::{Handle, millrace_record};

enum Phase {
    /// No transaction is open, or the caller has begun it.
    Outside,
    Open,
    /// A record of the input lacks its output, for this reason.
    SendFailed(Failure),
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
        send().inspect_err(|failure| {
            if matches!(self.phase, Phase::Open) {
                self.phase = Phase::SendFailed(failure.clone());
            }
        })
    }

    /// Precedes a plain commit, which no abort would undo.
    pub fn check_outside(&self) -> Result<(), Failure> {
        let problem = "the records belong to a transaction; call millrace_transact_commit";
        match self.phase {
            Phase::Outside => Ok(()),
            _ => Err(Failure::new(MILLRACE_ERROR_WRONG_STATE, problem)),
        }
    }

    /// Does nothing outside its own transaction.
    fn commit(&mut self, client: &mut Client) -> Result<(), Failure> {
        let sent = match std::mem::replace(&mut self.phase, Phase::Outside) {
            Phase::Outside => return Ok(()),
            Phase::Open => Ok(()),
            Phase::SendFailed(failure) => Err(failure),
        };
        let (mut producer, mut consumer) = client.split();
        let added = consumer.offsets().and_then(|offsets| producer.send_offsets(offsets));
        let (failure, prefix) = match (sent, added) {
            (Ok(()), Ok(())) => return Ok(producer.commit_transaction()?),
            (_, Err(error)) => (error.into(), ""),
            (Err(Failure::Client(Error::BufferFull, _)), Ok(())) => {
                let cause = "its output and the untaken deliveries exceed send_buffer_bytes";
                (Failure::new(MILLRACE_ERROR_BUFFER_FULL, cause), "")
            }
            (Err(failure), Ok(())) => (failure, "a send has failed: "),
        };
        producer.abort_transaction()?;
        // A loop that continues after every abort must not repeat a hopeless transaction for ever.
        let status = match failure.status() {
            _ if failure.class() == MILLRACE_REPEAT => MILLRACE_ERROR_ABORTED,
            MILLRACE_ERROR_BROKER => return Err(failure),
            status => status,
        };
        let message =
            format!("the transaction was aborted, and its input is read again: {prefix}{failure}");
        Err(Failure::new(status, message))
    }
}

/// Takes the next record to process exactly once, and begins a transaction with the first. Send its
/// output, repeat, and then call millrace_transact_commit. It returns MILLRACE_NONE while no record
/// is fetched or the previous transaction is ending. After an abort, it returns the records again.
/// If a MILLRACE_HOPELESS error has turned the commit into that abort, it fails once with that
/// error. It needs the options group_id and transactional_id.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_transact_next(
    client: Handle,
    record: Option<&mut MaybeUninit<*const millrace_record>>,
) -> millrace_status {
    query(client, (record, "record", null()), |state| {
        let State { client, topics, transact, record, .. } = state;
        if !matches!(transact.phase, Phase::Outside) {
            return record.fill(&mut client.consumer(), topics);
        }
        if !transact.has_group {
            let problem = "processing records exactly once needs the option group_id";
            return Err(Failure::new(MILLRACE_ERROR_WRONG_STATE, problem));
        }
        let (mut producer, mut consumer) = client.split();
        if !producer.begin_for(&mut consumer).map_err(|error| read_failure(error, topics))? {
            return Ok(None);
        }
        transact.phase = Phase::Open;
        record.fill(&mut consumer, topics)
    })
}

/// Commits the output together with the offsets of all records that were taken, and ends with an
/// event. It does nothing if millrace_transact_next has returned no record. If a send or the
/// transaction has failed, it aborts. After MILLRACE_ERROR_ABORTED the loop can continue. An error
/// that would come again returns its own status, such as MILLRACE_ERROR_RECORD_TOO_LARGE, or
/// MILLRACE_ERROR_BUFFER_FULL because the output exceeds the option send_buffer_bytes.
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
        Phase::Open | Phase::SendFailed(_) => state.transact.commit(&mut state.client),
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

/// Ends the option standby: the next poll fences the other producers with this transactional id.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_take_over(client: Handle) -> millrace_status {
    act(client, |state| Ok(state.client.producer().take_over()?))
}
