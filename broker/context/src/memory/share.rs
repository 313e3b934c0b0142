//! The named parts of the memory budget.
//!
//! Shares are fixed fractions and do not lend to each other. A request may then wait for one share
//! while it holds another, and no cycle of waits can form.

/// A part of the node's memory budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryShare {
    /// Committed batches, flushed or not.
    TailCache,
    /// Open windows, frames that wait for the disk, and Raft entries kept for lagging replicas.
    Wal,
    /// Complete and partial client requests.
    Requests,
    /// Fetch responses under construction, and all unsent responses.
    Responses,
    /// Other responses under construction, and the cache of Metadata responses.
    Listings,
    /// Messages queued for other nodes.
    Peers,
    /// Buffers for compression and decompression.
    Compression,
    /// The state of partitions, and their metadata.
    Partitions,
    /// Groups, transactions, producer states and fetch sessions.
    ClientState,
    /// The fixed cost of client connections.
    Connections,
    /// The cleaner's key map and buffers.
    Cleaner,
    /// The read cache and the uploads of tiered storage.
    Remote,
    /// Batches fetched from other clusters.
    Links,
}

impl MemoryShare {
    /// Every share, in the order of declaration.
    pub const ALL: [MemoryShare; 13] = [
        MemoryShare::TailCache,
        MemoryShare::Wal,
        MemoryShare::Requests,
        MemoryShare::Responses,
        MemoryShare::Listings,
        MemoryShare::Peers,
        MemoryShare::Compression,
        MemoryShare::Partitions,
        MemoryShare::ClientState,
        MemoryShare::Connections,
        MemoryShare::Cleaner,
        MemoryShare::Remote,
        MemoryShare::Links,
    ];

    /// The value of the `share` label in metrics.
    pub fn name(self) -> &'static str {
        self.name_and_percent().0
    }

    /// The share's part of the budget.
    pub fn percent(self) -> usize {
        self.name_and_percent().1
    }

    fn name_and_percent(self) -> (&'static str, usize) {
        match self {
            MemoryShare::TailCache => ("tail_cache", 14),
            MemoryShare::Wal => ("wal", 9),
            MemoryShare::Requests => ("requests", 9),
            MemoryShare::Responses => ("responses", 14),
            MemoryShare::Listings => ("listings", 4),
            MemoryShare::Peers => ("peers", 4),
            MemoryShare::Compression => ("compression", 5),
            MemoryShare::Partitions => ("partitions", 16),
            MemoryShare::ClientState => ("client_state", 8),
            MemoryShare::Connections => ("connections", 4),
            MemoryShare::Cleaner => ("cleaner", 4),
            MemoryShare::Remote => ("remote", 6),
            MemoryShare::Links => ("links", 3),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shares_add_up_to_the_budget_and_are_listed_in_order() {
        assert_eq!(MemoryShare::ALL.map(MemoryShare::percent).iter().sum::<usize>(), 100);
        for (index, share) in MemoryShare::ALL.into_iter().enumerate() {
            assert_eq!(share as usize, index);
        }
    }
}
