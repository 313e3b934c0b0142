//! Virtual time.

use std::future::Future;
use std::pin::Pin;
use std::rc::Weak;
use std::task::{Context, Poll};

use super::kernel::{Event, EventKey, Kernel, Location};
use super::rng::mix;

/// A node's monotonic clock, if its rate differs from virtual time.
#[derive(Copy, Clone)]
pub(super) struct ClockRate {
    /// When this rate took effect, in virtual time and on the node's clock.
    world: u64,
    local: u64,
    permille: u64,
}

impl ClockRate {
    /// A clock that reads `local` at virtual time `world`, and then runs at `permille`.
    fn from(world: u64, local: u64, permille: u64) -> ClockRate {
        assert!(permille > 0, "the clock rate must be positive");
        ClockRate { world, local, permille }
    }

    fn local(&self, world: u64) -> u64 {
        self.local + (world - self.world) * self.permille / 1000
    }

    /// The first virtual time at which this clock reaches `local`.
    fn world(&self, local: u64) -> u64 {
        let ahead = local.saturating_sub(self.local).saturating_mul(1000);
        self.world.saturating_add(ahead.div_ceil(self.permille))
    }
}

/// Sets the rate of a node's clock from now on.
pub(super) fn set_clock_rate(kernel: &Kernel, node: usize, permille: u64) {
    let now = kernel.now();
    let mut clock_rates = kernel.clock_rates.borrow_mut();
    let local = clock_rates.get(&node).map_or(now, |clock_rate| clock_rate.local(now));
    // A node whose rate was never changed reads virtual time directly.
    if permille != 1000 || clock_rates.contains_key(&node) {
        clock_rates.insert(node, ClockRate::from(now, local, permille));
    }
}

/// The clock rate of the running task's node; `None` if it reads virtual time directly.
fn clock_rate(kernel: &Kernel) -> Option<ClockRate> {
    let node = kernel.running()?.node;
    kernel.clock_rates.borrow().get(&node).copied()
}

pub fn now_ns() -> u64 {
    // A failed run drops its tasks outside the world, and a second panic would abort the process.
    if std::thread::panicking() {
        return 0;
    }
    let kernel = Kernel::current();
    let now = kernel.now();
    clock_rate(&kernel).map_or(now, |clock_rate| clock_rate.local(now))
}

pub use now_ns as recent_ns;

/// The simulated shards of a node share one grid, because a task does not know its shard.
pub fn grid_offset_ns() -> u64 {
    let kernel = Kernel::current();
    let Location { node, incarnation } = kernel.location();
    mix(mix(kernel.seed ^ node as u64) ^ incarnation) % 1_000_000_000
}

pub fn wall_clock_ms() -> i64 {
    let kernel = Kernel::current();
    let node = kernel.location().node;
    let now = kernel.now();
    kernel.nodes.borrow()[node].clock.wall_ms(now)
}

/// Sleeps on the monotonic clock of the node.
pub fn sleep_until(deadline_ns: u64) -> impl Future<Output = ()> {
    Sleep { deadline_ns, registered: None }
}

struct Sleep {
    deadline_ns: u64,
    registered: Option<(Weak<Kernel>, EventKey)>,
}

impl Sleep {
    fn forget(&mut self) {
        if let Some((kernel, key)) = self.registered.take()
            && let Some(kernel) = kernel.upgrade()
        {
            kernel.forget(key);
        }
    }
}

impl Future for Sleep {
    type Output = ();
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let kernel = Kernel::current();
        let has_waited = self.registered.is_some();
        self.forget();
        let deadline = clock_rate(&kernel)
            .map_or(self.deadline_ns, |clock_rate| clock_rate.world(self.deadline_ns));
        if kernel.now() >= deadline {
            if has_waited {
                kernel.count_expiry(deadline);
            }
            return Poll::Ready(());
        }
        let key = kernel.at(deadline, Event::Wake(cx.waker().clone()));
        self.registered = Some((std::rc::Rc::downgrade(&kernel), key));
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        self.forget();
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::rc::Rc;
    use std::time::Duration;

    use crate::shards::Context;
    use crate::sim::{DiskFaults, World};
    use crate::time::{Instant, sleep};

    #[test]
    fn timers_of_a_node_follow_its_clock_rate() {
        let world = World::with_seed(16);
        let node = world.add_node("fast", DiskFaults::default());
        let seen = Rc::new(Cell::new(Duration::ZERO));
        let recorded = Rc::clone(&seen);
        node.set_clock_rate(1_250);
        node.start(1, move |_: Context<()>| {
            let recorded = Rc::clone(&recorded);
            async move {
                let first = Instant::now();
                sleep(Duration::from_secs(100)).await;
                recorded.set(first.elapsed());
            }
        });
        let inside = node.clone();
        let took = world.run(async move {
            let first = Instant::now();
            inside.ended().await;
            first.elapsed()
        });
        assert_eq!(seen.get().as_secs(), 100, "on the node's clock");
        assert_eq!(took.as_secs(), 80, "in virtual time");
    }
}
