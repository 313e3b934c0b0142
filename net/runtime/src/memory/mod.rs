//! Memory that shards get from the system and return to it, without waiting for either.

mod cache_capacity;
#[cfg(not(simulation))]
mod heap;
mod process;
#[cfg_attr(simulation, path = "../sim/reserve.rs")]
mod reserve;

pub use cache_capacity::CacheCapacity;
pub(crate) use process::has_small_footprint;
#[cfg(all(target_env = "gnu", not(simulation)))]
pub use process::trim_and_measure_heap;
pub use process::{MAPPED_BYTES_MIN, prefer_small_footprint, resident_bytes, trim_heap};
pub use reserve::{cache_grew, release, touch, wait_for_slab};
