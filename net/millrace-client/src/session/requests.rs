//! Requests that the application has encoded itself. Each is sent at most once.

use std::time::Duration;

use protocol::{ApiKey, ErrorCode as Code};

use crate::context::Context;
use crate::network::{Call, ConnectionId, Lane, Serial};
use crate::wire::Api;
use crate::{Error, Event, RequestId};

const REQUESTS_MAX: usize = 256;

struct Request {
    id: RequestId,
    broker: Option<i32>,
    api: Api,
    /// Emptied when it is sent.
    body: Vec<u8>,
    /// For finding a connection.
    deadline: Option<Duration>,
    serial: Option<Serial>,
}

#[derive(Default)]
pub(super) struct Requests {
    unfinished: Vec<Request>,
    count: u64,
}

impl Requests {
    pub fn add(
        &mut self,
        cx: &Context,
        broker: Option<i32>,
        (api_key, version): (i16, i16),
        body: &[u8],
    ) -> Result<RequestId, Error> {
        // The table says which header the request and its response have.
        let key = protocol::served_range(api_key).map(|range| range.api);
        let key =
            key.filter(|key| !matches!(key, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate));
        let key = key.ok_or_else(|| Error::invalid("api_key", "it is unknown, or for a login"))?;
        if broker.is_some_and(|broker| broker < 0) {
            return Err(Error::invalid("broker", "it is negative"));
        }
        cx.events.check_room()?;
        let queued_bytes: usize = self.unfinished.iter().map(|request| request.body.len()).sum();
        if body.len() > cx.options.send_buffer_bytes {
            return Err(Error::invalid("body", "it exceeds send_buffer_bytes"));
        }
        if self.unfinished.len() == REQUESTS_MAX
            || queued_bytes + body.len() > cx.options.send_buffer_bytes
        {
            return Err(Error::BufferFull);
        }
        self.count += 1;
        let (id, api) = (RequestId::request(self.count), Api::new(key, version, version));
        let body = body.to_vec();
        self.unfinished.push(Request { id, broker, api, body, deadline: None, serial: None });
        Ok(id)
    }

    pub fn run(&mut self, cx: &mut Context) {
        self.unfinished.retain_mut(|request| match request.serial {
            Some(_) => true,
            None => {
                let result = try_send(cx, request);
                let is_unfinished = result.is_ok();
                if let Err(error) = result {
                    cx.events.push(Event::Response { id: request.id, result: Err(error) });
                }
                is_unfinished
            }
        });
    }

    pub fn finish(&mut self, cx: &mut Context, serial: Serial, result: Result<Vec<u8>, Error>) {
        if let Some(at) = self.unfinished.iter().position(|it| it.serial == Some(serial)) {
            cx.events.push(Event::Response { id: self.unfinished.remove(at).id, result });
        }
    }
}

fn try_send(cx: &mut Context, request: &mut Request) -> Result<(), Error> {
    let timeout = cx.options.request_timeout;
    let deadline = *request.deadline.get_or_insert_with(|| cx.clock.after(timeout));
    let Some(connection) = connection(cx, request.broker) else {
        return if cx.clock.has_reached(deadline) { Err(Error::TimedOut) } else { Ok(()) };
    };
    if cx.network.versions_of(connection).choose(request.api).is_none() {
        return Err(Error::broker(Code::UnsupportedVersion));
    }
    let body = std::mem::take(&mut request.body);
    let write = |out: &mut Vec<u8>, _: &_| out.extend_from_slice(&body);
    request.serial = Some(cx.send(connection, Call::Raw, request.api, write));
    Ok(())
}

/// For any broker, one is taken that is known to respond.
fn connection(cx: &mut Context, broker: Option<i32>) -> Option<ConnectionId> {
    let open = |lane| cx.network.brokers().map(|it| it.0).find(|id| cx.network.is_open(*id, lane));
    match broker.or_else(|| open(Lane::Raw)).or_else(|| open(Lane::Metadata)) {
        Some(broker) => cx.leader_connection(broker, Lane::Raw),
        None => {
            cx.network.open_next(&mut cx.clock);
            None
        }
    }
}
