//! The simulated world: any number of nodes with all their shards, in one thread, in virtual time.
//!
//! A [`World`] is created from a seed. Everything that the operating system would decide is drawn
//! from that seed: which runnable task runs next, how long a disk operation or a message takes, and
//! which data survives a power cut. So the same seed gives the same run, which
//! [`World::trace_hash`] shows. Time advances when a task runs, and jumps to the next event when no
//! task is runnable.
//!
//! # Fault model
//!
//! **Processes.** [`NodeHandle::kill`] acts like `kill -9`: the node's tasks are dropped wherever
//! they wait, its kernel closes its connections, and its page cache survives.
//! [`NodeHandle::power_cut`] stops the machine: connections go silent, and only some of the
//! unsynced data survives. [`NodeHandle::crash_at_disk_operation`] does either at an exact point.
//! [`crate::shards::fail_stop`] on a node kills that node.
//!
//! **Disks** ([`DiskFaults`], per node). In a power cut, each 512-byte sector written since the
//! last sync is independently kept, lost or torn (a prefix of the new bytes, then the old ones).
//! The length is the old one, the new one or one in between, with zeros where data is missing.
//!
//! Creating, renaming and removing are atomic directory operations. Each one is independently kept
//! or lost unless a `sync_dir` of one of its directories covered it. Syncing a file or a directory
//! does not sync its entry in its parent, and a lost directory entry loses the whole subtree. POSIX
//! permits all of this. With `ordered_metadata`, directories behave as on ext4 and XFS: any sync
//! makes all earlier changes durable, and a prefix of the rest survives. A file system sync covers
//! all files and directories, one after another. A sync covers only the writes made before it
//! began.
//!
//! Reads, writes and syncs fail at random or by a [`FaultRule`] for paths and operations. After a
//! failed sync the data is readable but not durable, even after a later sync (as on Linux). Bits
//! flip on demand ([`Disk::flip`]), and sectors become unreadable ([`Disk::make_unreadable`]). A disk
//! may be full (`capacity`), slow, hung or `dying`, and a directory
//! may go back to an earlier state ([`Disk::back_up`], [`Disk::restore`]). A drive with
//! a bandwidth moves the bytes of reads and writes in the order of their arrival.
//!
//! **Network** ([`NetworkFaults`], and partitions per direction). A connection delivers bytes in
//! order, in pieces of any size, after a delay; connections overtake each other; a lost segment
//! costs retransmission time. A partition stalls a connection, and after `tcp_timeout` the sender's
//! end fails with `TimedOut` while the other end notices nothing. A restarted node responds with a
//! reset to segments for its previous incarnation. Connecting to a node without a listener fails
//! with `ConnectionRefused`; connecting to one without power times out.
//!
//! **Clocks.** A node's wall clock may be offset and may drift. Its monotonic clock is exact unless
//! [`NodeHandle::set_clock_rate`] changes its rate.

mod backup;
mod bit_flip;
mod disk;
mod disk_faults;
mod file_data;
mod kernel;
mod network;
mod node;
mod observer;
mod rng;
mod unsynced;
mod volumes;
mod world;

pub(crate) mod direct_file;
pub(crate) mod drives;
pub(crate) mod file;
pub(crate) mod file_system;
pub(crate) mod mailbox;
pub(crate) mod names;
pub(crate) mod net;
pub(crate) mod probe;
pub(crate) mod random;
pub(crate) mod signal;
pub(crate) mod start;
pub(crate) mod task;
pub(crate) mod time;
pub(crate) mod unix_listener;
pub(crate) mod watchdog;

pub use backup::Backup;
pub use bit_flip::BitFlip;
pub use disk::Disk;
pub use disk_faults::{DiskFaults, DiskOperation, FaultRule};
pub use network::{NetworkFaults, Traffic};
pub use node::{Crash, NodeHandle};
pub use observer::DiskObserver;
pub use world::{World, WorldOptions, current_time_and_node};
