//! A client that sends ApiVersions requests one after another. They need no work, so the slowest
//! response shows the longest time for which the broker served no other client.

use anyhow::{Context, Result};
use bytes::Bytes;
use protocol::messages::ApiVersionsRequest;

use super::{Agent, Recorder};
use crate::wire::{Connection, send_request};

/// The pause between requests, by which the result may be too low.
const PAUSE_NS: u64 = 200_000;

pub struct Probe {
    connection: Connection,
    sent_ns: Option<u64>,
    due_ns: u64,
}

impl Probe {
    pub fn new(connection: Connection) -> Probe {
        Probe { connection, sent_ns: None, due_ns: 0 }
    }
}

impl Agent for Probe {
    fn connection(&mut self) -> &mut Connection {
        &mut self.connection
    }

    fn tick(&mut self, now: u64, _: &mut Recorder) -> Result<()> {
        if self.sent_ns.is_none() && now >= self.due_ns {
            self.sent_ns = Some(now);
            send_request(&mut self.connection, 0, &ApiVersionsRequest::default())?;
        }
        Ok(())
    }

    fn on_response(&mut self, now: u64, _: &Bytes, recorder: &mut Recorder) -> Result<()> {
        let sent_ns = self.sent_ns.take().context("a response without a request")?;
        recorder.acked(now, sent_ns, 0, 0);
        self.due_ns = now + PAUSE_NS;
        Ok(())
    }

    fn is_done(&self) -> bool {
        true
    }
}
