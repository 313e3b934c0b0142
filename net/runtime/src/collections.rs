//! Hash maps and sets with a fast hasher.
//!
//! In production the hasher is seeded per process, because clients choose keys such as topic names,
//! group ids and client ids. In the simulation the seed is fixed, so iteration order, and with it
//! the whole run, depends only on the simulation's seed. Iteration order must never reach the wire
//! or the disk.

/// The hasher of [`HashMap`] and [`HashSet`].
#[cfg(not(simulation))]
pub type BuildHasher = foldhash::fast::RandomState;
/// The hasher of [`HashMap`] and [`HashSet`].
#[cfg(simulation)]
pub type BuildHasher = foldhash::fast::FixedState;

/// `std`'s hash map with this crate's hasher; make one with `HashMap::default()`.
pub type HashMap<K, V> = std::collections::HashMap<K, V, BuildHasher>;
/// `std`'s hash set with this crate's hasher; make one with `HashSet::default()`.
pub type HashSet<K> = std::collections::HashSet<K, BuildHasher>;
