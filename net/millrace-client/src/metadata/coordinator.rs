//! Finds the coordinator of a group or a transactional id, and follows it when it moves.

use std::time::Duration;

use bytes::BufMut;
use protocol::ErrorCode as Code;
use protocol::wire::Reader;

use crate::context::Context;
use crate::network::{Call, ConnectionId, Lane, Role};
use crate::wire::{Api, Fault, Parsed, ReadFields, WriteFields};
use crate::{Address, Error};

/// The pause after an error that a retry will probably meet again.
const REJECTED_BACKOFF: Duration = Duration::from_secs(1);

/// Paces a request that any broker can serve. It goes to the next broker if one is silent.
#[derive(Debug, Default)]
pub(crate) struct Inquiry {
    retry_at: Duration,
}

impl Inquiry {
    /// The connection to send the request on, if it is time for one.
    pub fn connection(&mut self, cx: &mut Context) -> Option<ConnectionId> {
        let connection =
            cx.clock.has_reached(self.retry_at).then(|| cx.network.idle(&mut cx.clock));
        if let Some(Some(_)) = connection {
            self.retry_at = cx.clock.after(cx.options.suspect_after);
        }
        connection?
    }

    pub fn on_response(&mut self, cx: &mut Context, code: Code) {
        self.retry_at = match code.is_error() && !code.is_retriable() {
            true => cx.clock.after(REJECTED_BACKOFF),
            false => cx.retry_time(),
        };
    }
}

#[derive(Debug)]
pub(crate) struct Coordinator {
    role: Role,
    key: String,
    broker: Option<i32>,
    inquiry: Inquiry,
}

impl Coordinator {
    pub fn new(role: Role, key: &str) -> Coordinator {
        Coordinator { role, key: key.to_owned(), broker: None, inquiry: Inquiry::default() }
    }

    pub fn key(&self) -> &str {
        &self.key
    }

    fn lane(&self) -> Lane {
        match self.role {
            Role::Group => Lane::Group,
            Role::Transaction | Role::TransactionGroup => Lane::Transaction,
        }
    }

    /// The connection, if it takes a request now.
    pub fn connection(&mut self, cx: &mut Context) -> Option<ConnectionId> {
        let connection =
            self.broker.and_then(|it| cx.network.ready(it, self.lane(), &mut cx.clock));
        self.watch(cx);
        connection
    }

    /// Asks for the coordinator while it is unknown or suspect. Called while a request is pending.
    pub fn watch(&mut self, cx: &mut Context) {
        if self
            .broker
            .is_none_or(|broker| cx.network.is_suspect(broker, self.lane(), &mut cx.clock))
            && let Some(connection) = self.inquiry.connection(cx)
        {
            cx.send(
                connection,
                Call::FindCoordinator(self.role),
                Api::FIND_COORDINATOR,
                |out, _| {
                    out.text(&self.key);
                    out.put_u8((self.role == Role::Transaction).into());
                    out.end();
                },
            );
        }
    }

    /// Gives up the pending requests.
    pub fn disconnect(&self, cx: &mut Context) {
        for broker in Vec::from_iter(cx.network.address_ids()) {
            cx.network.abandon(broker, self.lane());
        }
    }

    /// Notes a response's code, and returns whether the request should be retried.
    pub fn should_retry(&mut self, code: Code) -> bool {
        if matches!(code, Code::NotCoordinator | Code::CoordinatorNotAvailable) {
            self.broker = None;
        }
        code.is_retriable()
    }

    /// Takes a FindCoordinator response, and returns its error unless that is retriable.
    pub fn on_found(&mut self, cx: &mut Context, body: &mut Reader<'_>) -> Parsed<Option<Error>> {
        let (code, message) = (body.code()?, body.nullable_string(true)?);
        let (broker, host, port) = (body.i32()?, body.string(true)?, body.i32()?);
        self.inquiry.on_response(cx, code.known());
        if code.known().is_error() {
            return Ok((!code.known().is_retriable()).then(|| code.with_message(message)));
        }
        let address = Address::advertised(host, port).filter(|_| broker >= 0);
        cx.network.set_address(broker, address.ok_or_else(|| Fault::malformed("no coordinator"))?);
        if let Some(former) = self.broker.replace(broker).filter(|former| *former != broker) {
            cx.network.abandon(former, self.lane());
        }
        cx.network.ready(broker, self.lane(), &mut cx.clock);
        Ok(None)
    }
}
