//! Thousands of numbered HTTP connections, which one thread reads.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::OwnedFd;
use std::time::Duration;

use anyhow::Result;
use rustix::buffer::spare_capacity;
use rustix::event::{Timespec, epoll};

const EVENTS_MAX: usize = 256;
const READ_BYTES: usize = 64 << 10;

pub struct Sockets {
    gateway: SocketAddr,
    epoll: OwnedFd,
    all: Vec<Option<TcpStream>>,
    buffer: Vec<u8>,
}

impl Sockets {
    pub fn new(gateway: SocketAddr, count: usize) -> Result<Sockets> {
        let (epoll, all) = (epoll::create(epoll::CreateFlags::CLOEXEC)?, (0..count).map(|_| None));
        Ok(Sockets { gateway, epoll, all: all.collect(), buffer: vec![0; READ_BYTES] })
    }

    /// Sends a short request, on a new connection if the gateway has closed the last one.
    pub fn send(&mut self, number: usize, request: &str) -> Result<()> {
        let stream = match &mut self.all[number] {
            Some(stream) => stream,
            closed => {
                let stream = TcpStream::connect(self.gateway)?;
                stream.set_nonblocking(true)?;
                let data = epoll::EventData::new_u64(number as u64);
                epoll::add(&self.epoll, &stream, data, epoll::EventFlags::IN)?;
                closed.insert(stream)
            }
        };
        Ok(stream.write_all(request.as_bytes())?)
    }

    /// Passes on what arrives within `wait`. No bytes mean that the connection has been closed.
    pub fn receive(
        &mut self,
        wait: Duration,
        mut each: impl FnMut(usize, &[u8]) -> Result<()>,
    ) -> Result<()> {
        let mut events = Vec::with_capacity(EVENTS_MAX);
        epoll::wait(&self.epoll, spare_capacity(&mut events), Some(&Timespec::try_from(wait)?))?;
        for event in events {
            let number = event.data.u64() as usize;
            let Some(stream) = &mut self.all[number] else { continue };
            let read = match stream.read(&mut self.buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
                read => read.unwrap_or(0),
            };
            self.all[number].take_if(|_| read == 0);
            each(number, &self.buffer[..read])?;
        }
        Ok(())
    }
}
