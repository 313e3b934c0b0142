//! What the producer, the consumer and the coordinators' clients all use.

use std::time::Duration;

use protocol::wire::Reader;

use crate::clock::Clock;
use crate::event::Events;
use crate::metadata::{Leader, Metadata, Refresh};
use crate::network::{Call, ConnectionId, Lane, Network, Request, Serial};
use crate::wire::{Api, Parsed, ReadFields, tagged_field};
use crate::{Address, Options, TopicPartition};

pub(crate) struct Context {
    pub options: Options,
    pub clock: Clock,
    pub network: Network,
    pub metadata: Metadata,
    pub refresh: Refresh,
    pub events: Events,
    /// Something happened that any part may be waiting for. Responses to Produce and Fetch do not
    /// set it, so that the hot path runs only the part that they belong to.
    pub has_changed: bool,
}

impl Context {
    /// The time for the retry of something that has just failed.
    pub fn retry_time(&mut self) -> Duration {
        self.clock.after(self.options.retry_backoff)
    }

    /// Queues a request that the broker should respond to at once.
    pub fn send(
        &mut self,
        connection: ConnectionId,
        call: Call,
        api: Api,
        body: impl FnOnce(&mut Vec<u8>, &Metadata),
    ) -> Serial {
        let request = Request { call, api, wait: Duration::ZERO };
        self.network.send(connection, request, &mut self.clock, |out, _| body(out, &self.metadata))
    }

    /// The partition's leader. If there is none, metadata is requested.
    pub fn leader(&mut self, partition: TopicPartition) -> Option<Leader> {
        let leader = self.metadata.leader(partition);
        if leader.is_none() {
            self.refresh.want();
        }
        leader
    }

    /// A connection to a leader that takes requests. If it is down, metadata is requested.
    pub fn leader_connection(&mut self, broker: i32, lane: Lane) -> Option<ConnectionId> {
        let connection = self.network.ready(broker, lane, &mut self.clock);
        if connection.is_none() && !self.network.is_open(broker, lane) {
            self.refresh.want();
        }
        connection
    }

    /// Keeps connections open to all replicas, so that a failover needs no handshake. Until the
    /// leader's is open, metadata is requested, after which the caller calls this again.
    pub fn hold_replicas(&mut self, partition: TopicPartition, lane: Lane) {
        for replica in self.metadata.replicas(partition) {
            self.network.hold(*replica, lane, &mut self.clock);
            self.network.hold(*replica, Lane::Metadata, &mut self.clock);
        }
        if let Some(leader) = self.leader(partition) {
            self.leader_connection(leader.broker, lane);
        }
    }

    /// Handles a partition's retriable error, with the leader that the response names (KIP-951).
    /// Returns the time for the retry: at once only for a later epoch, so that hints cannot loop.
    pub fn redirect(&mut self, partition: TopicPartition, hint: Option<Leader>) -> Duration {
        self.refresh.want_urgently();
        self.has_changed = true;
        match hint.is_some_and(|leader| self.metadata.set_leader(partition, leader)) {
            true => self.clock.now(),
            false => self.retry_time(),
        }
    }

    /// Reads the tagged fields that end a Produce or Fetch response: the hinted leaders' addresses.
    pub fn read_endpoints(&mut self, body: &mut Reader<'_>) -> Parsed {
        let Some(endpoints) = tagged_field(body, 0)? else { return Ok(()) };
        Reader::new(endpoints).structs(|node| {
            let (id, host, port) = (node.i32()?, node.string(true)?, node.i32()?);
            node.nullable_string(true)?;
            if let Some(address) = Address::advertised(host, port) {
                self.network.set_address(id, address);
            }
            Ok(())
        })
    }
}
