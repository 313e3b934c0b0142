//! Integration tests of `runtime`, in one binary: each further binary costs a link step.

mod detach;
#[cfg(simulation)]
mod drive_queue;
#[cfg(simulation)]
mod echo;
#[cfg(not(any(simulation, feature = "glommio")))]
mod embedding;
#[cfg(simulation)]
mod file_system;
mod files;
#[cfg(not(simulation))]
mod host_limits;
#[cfg(not(simulation))]
mod shards;
#[cfg(not(any(simulation, feature = "glommio")))]
mod slices;
#[cfg(not(simulation))]
mod sockets;
mod support;
mod tasks;
#[cfg(not(simulation))]
mod unix_sockets;
#[cfg(not(simulation))]
mod watchdog;
#[cfg(simulation)]
mod world;
#[cfg(simulation)]
mod world_disk;
#[cfg(simulation)]
mod world_network;
