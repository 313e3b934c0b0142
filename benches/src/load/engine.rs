//! Drives agents until the window has passed and all responses have arrived or timed out.

use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use rustix::event::epoll;

use super::Recorder;
use crate::clock::now_ns;
use crate::wire::Connection;

/// One connection and the workload that runs on it.
pub trait Agent {
    fn connection(&mut self) -> &mut Connection;
    /// Called in every loop iteration to send the requests that are due.
    fn tick(&mut self, now: u64, recorder: &mut Recorder) -> Result<()>;
    /// Handles a complete response frame.
    fn on_response(&mut self, now: u64, frame: &Bytes, recorder: &mut Recorder) -> Result<()>;
    /// Whether no more responses are expected.
    fn is_done(&self) -> bool;
}

pub struct Engine {
    agents: Vec<Box<dyn Agent>>,
    epoll: rustix::fd::OwnedFd,
}

/// How long to wait for responses after the window closes.
const DRAIN_NS: u64 = 10_000_000_000;

impl Engine {
    pub fn new() -> Result<Engine> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        Ok(Engine { agents: Vec::new(), epoll })
    }

    pub fn add(&mut self, mut agent: Box<dyn Agent>) -> Result<()> {
        let index = self.agents.len() as u64;
        let data = epoll::EventData::new_u64(index);
        let stream = agent.connection().stream();
        epoll::add(&self.epoll, stream, data, epoll::EventFlags::IN)?;
        self.agents.push(agent);
        Ok(())
    }

    /// Runs until the recorder's window is over and every agent is done. `at_start` and `at_end`
    /// are called once each, when the window opens and closes. Each iteration sleeps for `nap`;
    /// sends and responses delayed by the sleep count it as latency.
    pub fn run(
        &mut self,
        recorder: &mut Recorder,
        nap: Duration,
        mut at_start: impl FnMut(),
        mut at_end: impl FnMut(),
    ) -> Result<()> {
        let (mut opened, mut closed) = (false, false);
        let mut events: Vec<epoll::Event> = Vec::with_capacity(256);
        let zero = rustix::event::Timespec { tv_sec: 0, tv_nsec: 0 };
        let mut last = now_ns();
        loop {
            // The recorder may close the window early.
            let (now, window) = (now_ns(), recorder.window);
            if window.contains(now) {
                recorder.longest_iteration_ns = recorder.longest_iteration_ns.max(now - last);
            }
            last = now;
            if !opened && now >= window.start_ns {
                opened = true;
                at_start();
            }
            if !closed && now >= window.end_ns {
                closed = true;
                at_end();
            }
            let over = now > window.end_ns;
            if over && (self.agents.iter().all(|a| a.is_done()) || now > window.end_ns + DRAIN_NS) {
                return Ok(());
            }
            for agent in &mut self.agents {
                agent.tick(now, recorder)?;
                if agent.connection().has_unsent() {
                    agent.connection().flush()?;
                }
            }
            if !nap.is_zero() {
                std::thread::sleep(nap);
            }
            events.clear();
            let capacity = rustix::buffer::spare_capacity(&mut events);
            epoll::wait(&self.epoll, capacity, Some(&zero))?;
            for event in &events {
                let agent = &mut self.agents[event.data.u64() as usize];
                receive(agent.as_mut(), recorder).context("reading responses")?;
            }
        }
    }
}

fn receive(agent: &mut dyn Agent, recorder: &mut Recorder) -> Result<()> {
    loop {
        let drained = agent.connection().receive()?;
        let now = now_ns();
        let mut received = agent.connection().take_received();
        let mut outcome = Ok(());
        while let Some(frame) = received.next_frame() {
            outcome = agent.on_response(now, &frame, recorder);
            if outcome.is_err() {
                break;
            }
        }
        agent.connection().restore_received(received);
        outcome?;
        if drained {
            return Ok(());
        }
    }
}
