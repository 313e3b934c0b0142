//! The public handle of a simulation.

use std::cell::RefCell;
use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

use super::disk_faults::DiskFaults;
use super::kernel::{Event, Kernel, Location};
use super::network::{NetworkFaults, Traffic};
use super::node::{self, Crash, NodeHandle};
use crate::task::Class;
use crate::time::Instant;

/// The options of a world.
#[derive(Clone, Debug)]
pub struct WorldOptions {
    /// The seed that determines the whole run.
    pub seed: u64,
    /// The run fails after this many polls and events, which indicates a livelock.
    pub steps_max: u64,
    /// How the network behaves at first.
    pub network: NetworkFaults,
}

impl WorldOptions {
    /// A world of this seed without network faults.
    pub fn new(seed: u64) -> WorldOptions {
        WorldOptions { seed, steps_max: 200_000_000, network: NetworkFaults::default() }
    }
}

/// A simulated world. Clones, for use inside scenarios, refer to the same world; it is torn down
/// when the handle returned by [`World::new`] is dropped.
pub struct World {
    kernel: Rc<Kernel>,
    driver: NodeHandle,
    owner: bool,
}

impl World {
    /// A world with no node but the driver, on which [`World::run`] runs.
    pub fn new(options: WorldOptions) -> World {
        let kernel = Kernel::new(options.seed, options.steps_max);
        kernel.network.borrow_mut().faults = options.network;
        let driver = node::add(&kernel, "driver", DiskFaults::default());
        {
            let mut nodes = kernel.nodes.borrow_mut();
            nodes[0].running = true;
        }
        World { kernel, driver, owner: true }
    }

    /// A world of this seed without faults.
    pub fn with_seed(seed: u64) -> World {
        World::new(WorldOptions::new(seed))
    }

    /// Adds a machine with an empty disk; nothing runs on it yet.
    pub fn add_node(&self, name: &str, disk: DiskFaults) -> NodeHandle {
        node::add(&self.kernel, name, disk)
    }

    /// Every node that was added.
    pub fn nodes(&self) -> Vec<NodeHandle> {
        let count = self.kernel.nodes.borrow().len();
        (1..count).map(|index| NodeHandle { kernel: Rc::clone(&self.kernel), index }).collect()
    }

    /// The driver: a node without faults, for scenarios and clients.
    pub fn driver(&self) -> &NodeHandle {
        &self.driver
    }

    /// Runs the world until `scenario`, which runs on the driver, has ended.
    ///
    /// # Panics
    /// If a task panics, on a deadlock, or if the steps run out. The seed is printed.
    pub fn run<T: 'static>(&self, scenario: impl Future<Output = T> + 'static) -> T {
        let _guard = PrintSeedOnPanic(self.kernel.seed);
        let result = Rc::new(RefCell::new(None));
        let slot = Rc::clone(&result);
        let location = Location { node: 0, incarnation: 0 };
        let task = super::task::spawn_at(&self.kernel, location, Class::Latency, async move {
            *slot.borrow_mut() = Some(scenario.await);
        });
        self.kernel.run_until(|| result.borrow().is_some());
        drop(task);
        let output = result.borrow_mut().take();
        output.expect("run until it was there")
    }

    /// Calls `f` when `delay` of virtual time has passed.
    pub fn after(&self, delay: Duration, f: impl FnOnce() + 'static) {
        let time = self.kernel.now() + delay.as_nanos() as u64;
        self.kernel.at(time, Event::Call(Box::new(move |_| f())));
    }

    /// Cuts the power of every node but the driver.
    pub fn power_cut_all(&self) {
        for node in self.nodes() {
            node.crash(Crash::PowerCut);
        }
    }

    /// The virtual time.
    pub fn now(&self) -> Instant {
        Instant::from_nanos(self.kernel.now())
    }

    /// The seed.
    pub fn seed(&self) -> u64 {
        self.kernel.seed
    }

    /// A hash of the run: barring collisions, two runs have the same hash only if they are
    /// identical.
    pub fn trace_hash(&self) -> u64 {
        self.kernel.trace_hash()
    }

    /// Polls and events so far.
    pub fn steps(&self) -> u64 {
        self.kernel.steps()
    }

    /// The messages between the shards of all nodes so far.
    pub fn mailbox_messages(&self) -> u64 {
        self.kernel.mailbox_messages.get()
    }

    /// How often timers have woken a node so far. Timers with the same deadline count once, on
    /// whichever shards they are.
    pub fn timer_wakeups(&self) -> u64 {
        self.kernel.timer_wakeups.get()
    }

    /// The traffic between nodes so far, and their open connections.
    pub fn traffic(&self) -> Traffic {
        let network = self.kernel.network.borrow();
        let open = network.connections.iter().filter_map(std::rc::Weak::upgrade).filter(|it| {
            let connection = it.borrow();
            connection.joins_nodes() && connection.ends.iter().all(|end| !end.closed)
        });
        Traffic { connections: open.count(), ..network.traffic }
    }

    /// A number in `0..bound` out of the world's seed, for scenarios.
    pub fn random_below(&self, bound: u64) -> u64 {
        self.kernel.below(bound)
    }

    /// Divides the time that a poll takes. By default, the tasks of all nodes share one core.
    pub fn set_cores(&self, cores: usize) {
        self.kernel.cores.set(cores.max(1) as u64);
    }

    /// Changes how the network behaves from now on.
    pub fn set_network(&self, faults: NetworkFaults) {
        self.kernel.network.borrow_mut().faults = faults;
    }

    /// Adds `one_way` to the latency between two nodes, in both directions. Healing keeps it.
    pub fn set_distance(&self, a: &NodeHandle, b: &NodeHandle, one_way: Duration) {
        let directions = [((a.index, b.index), one_way), ((b.index, a.index), one_way)];
        self.kernel.network.borrow_mut().distances.extend(directions);
    }

    /// Lets new connections have `bytes` in flight, so that each carries that much per one-way delay.
    pub fn set_window(&self, bytes: usize) {
        self.kernel.network.borrow_mut().window_bytes = Some(bytes);
    }

    /// Blocks traffic from `from` to `to`.
    pub fn cut_one_way(&self, from: &NodeHandle, to: &NodeHandle) {
        self.kernel.network.borrow_mut().cuts.insert((from.index, to.index));
    }

    /// Blocks traffic between two nodes.
    pub fn cut(&self, a: &NodeHandle, b: &NodeHandle) {
        self.cut_one_way(a, b);
        self.cut_one_way(b, a);
    }

    /// Restores traffic between two nodes.
    pub fn heal(&self, a: &NodeHandle, b: &NodeHandle) {
        let mut network = self.kernel.network.borrow_mut();
        network.cuts.remove(&(a.index, b.index));
        network.cuts.remove(&(b.index, a.index));
    }

    /// Restores all traffic.
    pub fn heal_all(&self) {
        self.kernel.network.borrow_mut().cuts.clear();
    }
}

impl Clone for World {
    fn clone(&self) -> World {
        World { kernel: Rc::clone(&self.kernel), driver: self.driver.clone(), owner: false }
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if self.owner && !std::thread::panicking() {
            self.kernel.tear_down();
        }
    }
}

/// Prints the seed when a run fails.
struct PrintSeedOnPanic(u64);

impl Drop for PrintSeedOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the simulated run of seed {} failed", self.0);
        }
    }
}

/// The virtual time and the node whose task runs now; absent outside a task of a world.
pub fn current_time_and_node() -> Option<(Duration, String)> {
    let kernel = Kernel::try_current()?;
    let location = kernel.running()?;
    let name = kernel.nodes.try_borrow().ok()?.get(location.node)?.name.clone();
    Some((Duration::from_nanos(kernel.now()), name))
}
