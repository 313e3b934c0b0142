//! Integration tests of `runtime`, in one binary: each further binary costs a link step.

#[cfg(simulation)]
mod echo;
#[cfg(simulation)]
mod file_system;
mod files;
mod hand_over;
#[cfg(not(simulation))]
mod shards;
#[cfg(not(simulation))]
mod sockets;
#[cfg(not(simulation))]
mod start_refused;
mod support;
mod tasks;
#[cfg(simulation)]
mod world;
#[cfg(simulation)]
mod world_network;
