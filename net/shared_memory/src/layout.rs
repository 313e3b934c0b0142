//! The sizes of a region: a header page, the client's ring and the node's.
//!
//! A client has up to eight connections, and only two of them carry records, each in one direction.
//! So only that ring is large, and it shrinks as the node's memory for this purpose runs out. A
//! frame that is larger than its ring passes in pieces.

pub(crate) const HEADER_BYTES: usize = 4 << 10;
const RING_BYTES_MIN: usize = 8 << 10;
/// About what the kernel buffers for a Unix socket.
pub(crate) const RING_BYTES_MAX: usize = 256 << 10;
/// A large ring takes at most this part of the node's free memory.
const FREE_MEMORY_DIVISOR: usize = 128;

/// Which direction of a connection carries records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Traffic {
    Neither,
    Requests,
    Responses,
    /// The only kind that nodes and clients of release 0.3 know. Both rings have the largest size.
    Both,
}

impl Traffic {
    /// The size of the region that a node with this much free memory would create.
    pub fn region_bytes(self, free_bytes: usize) -> usize {
        let large = (free_bytes / FREE_MEMORY_DIVISOR).clamp(RING_BYTES_MIN, RING_BYTES_MAX);
        self.layout(1 << large.ilog2()).bytes()
    }

    fn layout(self, large_bytes: usize) -> Layout {
        Layout(match self {
            Traffic::Neither => [RING_BYTES_MIN; 2],
            Traffic::Requests => [large_bytes, RING_BYTES_MIN],
            Traffic::Responses => [RING_BYTES_MIN, large_bytes],
            Traffic::Both => [RING_BYTES_MAX; 2],
        })
    }
}

/// The sizes of the client's ring and of the node's, which are powers of two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Layout([usize; 2]);

impl Layout {
    /// The layout of a region of this size, if there is one.
    pub fn of(traffic: Traffic, region_bytes: usize) -> Option<Layout> {
        let sizes = RING_BYTES_MIN.ilog2()..=RING_BYTES_MAX.ilog2();
        sizes.map(|log| traffic.layout(1 << log)).find(|it| it.bytes() == region_bytes)
    }

    pub fn bytes(self) -> usize {
        HEADER_BYTES + self.0[0] + self.0[1]
    }

    /// Where the first or the second ring starts, and its size.
    #[inline]
    pub fn ring(self, index: usize) -> (usize, usize) {
        (HEADER_BYTES + index * self.0[0], self.0[index])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_layouts_keep_their_offsets() {
        for (traffic, free_mib, rings_kib) in [
            (Traffic::Both, 0, [(4, 256), (260, 256)]),
            (Traffic::Neither, 99, [(4, 8), (12, 8)]),
            (Traffic::Requests, 99, [(4, 256), (260, 8)]),
            (Traffic::Responses, 15, [(4, 8), (12, 64)]),
            (Traffic::Responses, 0, [(4, 8), (12, 8)]),
        ] {
            let layout = Layout::of(traffic, traffic.region_bytes(free_mib << 20)).unwrap();
            let rings = rings_kib.map(|(start, size)| (start << 10, size << 10));
            assert_eq!([layout.ring(0), layout.ring(1)], rings, "{traffic:?}");
        }
    }
}
