//! Drives agents until the window has passed and all responses have arrived or timed out.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use rustix::event::{PollFd, PollFlags, Timespec, epoll, poll};
use rustix::io::Errno;
use rustix::thread::set_current_timer_slack;

use super::{Recorder, SharedWindow};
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
    /// When `tick` has more to do even without a response: `u64::MAX` for never, and 0 to keep the
    /// engine from sleeping.
    fn next_due_ns(&self) -> u64 {
        0
    }
}

/// How the load waits for its next send or response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Wait {
    /// Poll without sleeping, which occupies the load's CPU
    Spin,
    /// Sleep while the load is paced; a wake-up counts as latency
    Sleep,
}

pub struct Engine {
    pub wait: Wait,
    /// For a fixed amount of work: the window closes as soon as every agent is done.
    pub closes_when_done: bool,
    /// Replaces the recorder's window.
    pub follows: Option<Arc<SharedWindow>>,
    agents: Vec<Box<dyn Agent>>,
    epoll: rustix::fd::OwnedFd,
}

/// How long to wait for responses after the window closes.
const DRAIN_NS: u64 = 10_000_000_000;
/// A long sleep ends this early and the rest is spun, so that a late wake-up delays no send.
const WAKE_EARLY_NS: u64 = 100_000;
const SLEEP_NS_MAX: u64 = 10_000_000;

impl Engine {
    pub fn new() -> Result<Engine> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        Ok(Engine {
            wait: Wait::Spin,
            closes_when_done: false,
            follows: None,
            agents: Vec::new(),
            epoll,
        })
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
        let zero = Timespec { tv_sec: 0, tv_nsec: 0 };
        let (mut last, mut spins_until) = (now_ns(), 0);
        loop {
            if self.closes_when_done && self.agents.iter().all(|a| a.is_done()) {
                recorder.window.end_ns = recorder.window.end_ns.min(now_ns());
            }
            if let Some(shared) = &self.follows {
                recorder.window = shared.get();
            }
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
            if self.wait == Wait::Sleep && now >= spins_until {
                let edges = [window.start_ns, window.end_ns].into_iter().filter(|edge| *edge > now);
                let due = edges.fold(self.next_due_ns().min(now + SLEEP_NS_MAX), u64::min);
                if due > now {
                    let early = if due - now > 2 * WAKE_EARLY_NS { WAKE_EARLY_NS } else { 0 };
                    if self.sleep_until(due - early)? {
                        spins_until = due;
                    }
                    last = now_ns().min(due);
                }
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

    fn next_due_ns(&mut self) -> u64 {
        let due = |agent: &mut Box<dyn Agent>| match agent.connection().has_unsent() {
            true => 0,
            false => agent.next_due_ns(),
        };
        self.agents.iter_mut().map(due).min().unwrap_or(0)
    }

    /// Returns false if a socket became readable first. The timeout of `epoll_wait` has only
    /// milliseconds, so this polls the epoll descriptor.
    fn sleep_until(&self, wake_ns: u64) -> Result<bool> {
        let timeout = Timespec::try_from(Duration::from_nanos(wake_ns.saturating_sub(now_ns())))?;
        // The default slack of 50 µs is restored at once, because brokers would inherit a change.
        set_current_timer_slack(Some(NonZeroU64::MIN))?;
        let ready = poll(&mut [PollFd::new(&self.epoll, PollFlags::IN)], Some(&timeout));
        set_current_timer_slack(None)?;
        match ready {
            Err(Errno::INTR) => Ok(false),
            ready => Ok(ready? == 0),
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
