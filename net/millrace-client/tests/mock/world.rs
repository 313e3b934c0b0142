//! Connects a session to the brokers, injects faults, and moves the time.
//!
//! The session runs only when bytes arrive or at its own deadline, so a forgotten timer hangs a
//! test.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::ErrorKind;
use std::ops::Range;
use std::time::Duration;

use allocation_counter::opt_out;
use bytes::Bytes;
use millrace_client::{
    Action, Address, ConnectionId, Delivery, Error, Event, Options, ProducerRecord, Session, Topic,
};
use protocol::wire::Reader;
use protocol::{ApiKey, ErrorCode};

use super::brokers::{Brokers, Call};

/// More turns without time passing are a busy loop.
const TURNS_MAX: usize = 10_000;

/// What happens to one request.
#[derive(Debug, Clone)]
pub enum Fault {
    Reject(ErrorCode),
    /// It is served, but the response has this error.
    ServeAndReject(ErrorCode),
    /// The connection closes before it is served.
    Drop,
    /// It is served, and the connection closes after this many bytes of the response.
    Cut(usize),
    /// It is served, and these bytes are sent instead of the response.
    Replace(Vec<u8>),
    /// Bytes of the response are overwritten, at positions modulo its length.
    Mutate(Vec<(usize, u8)>),
}

#[derive(Default)]
struct Link {
    broker: i32,
    is_socket: bool,
    requests: VecDeque<(Duration, Bytes)>,
    responses: Vec<u8>,
    is_closed: bool,
    /// Its requests vanish.
    is_forgotten: bool,
}

pub struct World {
    pub session: Session,
    pub topic: Topic,
    pub now: Duration,
    pub brokers: Brokers,
    /// Each applies to the next request of its API.
    pub faults: Vec<(ApiKey, Fault)>,
    /// These brokers receive requests, and serve them only once they are removed from here.
    pub silent: BTreeSet<i32>,
    /// A request of this API silences its connection for good.
    pub blocked: Option<ApiKey>,
    /// The broker and API of each request so far.
    pub requests: Vec<(i32, ApiKey)>,
    pub connects: Vec<Address>,
    /// The most bytes that one read returns.
    pub read_bytes_max: usize,
    /// How long a request takes to reach its broker.
    pub latency: Duration,
    links: BTreeMap<ConnectionId, Link>,
    /// The links that have bytes for the session.
    readable: Vec<ConnectionId>,
}

pub fn options() -> Options {
    Options::new("broker-0:9092,broker-1:9092")
}

impl World {
    /// A session that knows the topic `t`.
    pub fn new(options: Options) -> World {
        let mut world = World::unconnected(options);
        world.run_ms(1);
        world
    }

    pub fn unconnected(options: Options) -> World {
        let mut session = Session::new(options, 0).unwrap();
        World {
            topic: session.topic("t").unwrap(),
            session,
            now: Duration::from_secs(1_000_000),
            brokers: Brokers::new(),
            faults: Vec::new(),
            silent: BTreeSet::new(),
            blocked: None,
            requests: Vec::new(),
            connects: Vec::new(),
            read_bytes_max: usize::MAX,
            latency: Duration::ZERO,
            links: BTreeMap::new(),
            readable: Vec::with_capacity(64),
        }
    }

    /// With 0, runs until nothing more happens without time passing.
    pub fn run_ms(&mut self, ms: u64) {
        let end = self.now + Duration::from_millis(ms);
        loop {
            assert!((0..TURNS_MAX).any(|_| !self.turn()), "a busy loop");
            if self.now == end {
                return;
            }
            let waiting = self.links.values().filter_map(|link| link.requests.front());
            let due = waiting
                .flat_map(|(at, frame)| [*at, *at + Call::parse(0, frame).wait()])
                .filter(|due| *due > self.now)
                .min();
            self.now = self.session.io(self.now).deadline().min(due.unwrap_or(end)).min(end);
        }
    }

    /// Returns whether anything happened.
    pub fn turn(&mut self) -> bool {
        let mut io = self.session.io(self.now);
        let mut is_active = io.deadline() <= self.now;
        if is_active {
            io.advance();
        }
        while let Some(action) = self.session.io(self.now).next_action() {
            opt_out(|| self.perform(action));
        }
        opt_out(|| self.serve());
        while let Some(id) = self.readable.pop() {
            let (link, mut io) = (self.links.get_mut(&id).unwrap(), self.session.io(self.now));
            while let (space @ [_, ..], false) = (io.input(id), link.responses.is_empty()) {
                let bytes = space.len().min(link.responses.len()).min(self.read_bytes_max);
                space[..bytes].copy_from_slice(link.responses.drain(..bytes).as_slice());
                io.received(id, bytes);
            }
            if link.is_closed {
                io.failed(id, &ErrorKind::ConnectionReset.into());
            }
            is_active = true;
        }
        is_active
    }

    fn perform(&mut self, action: Action) {
        match action {
            Action::Connect(id, address) => {
                let is_there = |(host, port): &(String, i32)| {
                    [format!("{host}:{port}"), format!("unix:{host}")]
                        .contains(&address.to_string())
                };
                let is_socket =
                    self.brokers.socket.is_some_and(|it| it.parse() == Ok(address.clone()));
                let broker =
                    self.brokers.addresses.iter().position(is_there).or(is_socket.then_some(0));
                let (is_closed, broker) = (broker.is_none(), broker.unwrap_or(0) as i32);
                self.links.insert(id, Link { broker, is_socket, is_closed, ..Link::default() });
                self.connects.push(address);
            }
            Action::Write(id) => {
                let (link, mut io) = (self.links.get_mut(&id).unwrap(), self.session.io(self.now));
                let mut output = Bytes::copy_from_slice(io.output(id));
                io.wrote(id, output.len());
                while !output.is_empty() {
                    let length = bytes::Buf::get_u32(&mut output) as usize;
                    let frame = output.split_to(length);
                    let api = ApiKey::try_from(Reader::new(&frame).i16().unwrap()).unwrap();
                    self.requests.push((link.broker, api));
                    link.is_forgotten |= self.blocked == Some(api);
                    if !link.is_forgotten {
                        link.requests.push_back((self.now + self.latency, frame));
                    }
                }
            }
            Action::Close(id) => drop(self.links.remove(&id).unwrap()),
            action => panic!("{action:?}"),
        }
    }

    fn serve(&mut self) {
        for (id, link) in self.links.iter_mut().filter(|it| !self.silent.contains(&it.1.broker)) {
            while let (Some((at, frame)), false) = (link.requests.front(), link.is_closed) {
                if *at > self.now {
                    break;
                }
                let mut call = Call::parse(link.broker, frame);
                call.is_on_socket = link.is_socket;
                call.is_due = self.now >= *at + call.wait();
                let fault = self.faults.iter().position(|(api, _)| *api == call.api);
                let fault = fault.map(|position| self.faults.remove(position).1);
                call.is_due |= fault.is_some();
                match fault {
                    Some(Fault::Drop) => {
                        link.is_closed = true;
                        break;
                    }
                    Some(Fault::Reject(code)) => call.error = Some(code),
                    Some(Fault::ServeAndReject(code)) => {
                        self.brokers.respond(&call);
                        call.error = Some(code);
                    }
                    _ => {}
                }
                let Some(mut frame) = self.brokers.respond(&call) else { break };
                match fault {
                    Some(Fault::Cut(bytes)) => {
                        frame.truncate(bytes.min(frame.len() - 1));
                        link.is_closed = true;
                    }
                    Some(Fault::Replace(bytes)) => frame = bytes,
                    Some(Fault::Mutate(changes)) => {
                        let length = frame.len();
                        changes.into_iter().for_each(|(at, byte)| frame[at % length] = byte);
                    }
                    _ => {}
                }
                link.responses.extend(frame);
                link.requests.pop_front();
            }
            self.readable.extend((link.is_closed || !link.responses.is_empty()).then_some(*id));
        }
    }

    /// Breaks all connections to a broker.
    pub fn disconnect(&mut self, broker: i32) {
        self.links.values_mut().for_each(|link| link.is_closed |= link.broker == broker);
    }

    /// Silences all open connections, as a firewall does that has lost its state.
    pub fn forget_connections(&mut self) {
        self.links.values_mut().for_each(|link| link.is_forgotten = true);
    }

    pub fn fault(&mut self, api: ApiKey, fault: Fault) {
        self.faults.push((api, fault));
    }

    pub fn count(&self, api: ApiKey) -> usize {
        self.requests.iter().filter(|request| request.1 == api).count()
    }

    /// Sends the number as value and token.
    pub fn try_send(&mut self, partition: i32, number: u64) -> Result<(), Error> {
        let (record, value) = (ProducerRecord::to(self.topic), number.to_be_bytes());
        let record = record.partition(partition).value(&value).token(number);
        self.session.producer(0).send(record).map(drop)
    }

    /// Polls after each record, so each is a batch while the window has room.
    pub fn send(&mut self, partition: i32, numbers: Range<u64>) {
        for number in numbers {
            self.try_send(partition, number).unwrap();
            self.run_ms(0);
        }
    }

    pub fn deliveries(&mut self) -> Vec<Delivery> {
        std::iter::from_fn(|| self.session.producer(0).next_delivery()).collect()
    }

    pub fn events(&mut self) -> Vec<Event> {
        std::iter::from_fn(|| self.session.next_event()).collect()
    }

    /// The events that are not about connections.
    pub fn news(&mut self) -> Vec<Event> {
        let is_news = |event: &Event| !matches!(event, Event::ConnectionFailed { .. });
        self.events().into_iter().filter(is_news).collect()
    }

    pub fn next_number(&mut self) -> Result<Option<u64>, Error> {
        let number = |value: &[u8]| u64::from_be_bytes(value[..8].try_into().unwrap());
        Ok(self.session.consumer().next_record()?.map(|record| number(record.value.unwrap())))
    }

    /// The numbers of all records that have been fetched.
    pub fn read(&mut self) -> Vec<u64> {
        std::iter::from_fn(|| self.next_number().unwrap()).collect()
    }
}
