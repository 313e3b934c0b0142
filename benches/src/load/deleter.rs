//! Deletes a topic when the window opens, without blocking the other agents.

use anyhow::Result;
use bytes::Bytes;
use protocol::messages::DeleteTopicsRequest;

use super::{Agent, Recorder};
use crate::wire::{
    Connection, DELETE_TOPICS_VERSION, check_deleted, delete_request, parse_response, send_request,
};

pub struct Deleter {
    connection: Connection,
    /// `None` once it is sent.
    request: Option<DeleteTopicsRequest>,
    is_deleted: bool,
}

impl Deleter {
    pub fn new(connection: Connection, topic: &str) -> Deleter {
        Deleter { connection, request: Some(delete_request(&[topic])), is_deleted: false }
    }
}

impl Agent for Deleter {
    fn connection(&mut self) -> &mut Connection {
        &mut self.connection
    }

    fn tick(&mut self, now: u64, recorder: &mut Recorder) -> Result<()> {
        match self.request.take_if(|_| now >= recorder.window.start_ns) {
            Some(request) => send_request(&mut self.connection, DELETE_TOPICS_VERSION, &request),
            None => Ok(()),
        }
    }

    fn on_response(&mut self, _: u64, frame: &Bytes, _: &mut Recorder) -> Result<()> {
        self.is_deleted = true;
        check_deleted(&parse_response::<DeleteTopicsRequest>(frame, DELETE_TOPICS_VERSION)?)
    }

    /// The engine wakes when the window opens.
    fn next_due_ns(&self) -> u64 {
        u64::MAX
    }

    fn is_done(&self) -> bool {
        self.is_deleted
    }
}
