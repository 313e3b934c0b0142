//! The handshake: three fixed-size little-endian blocks that precede the first frame.
//!
//! ```text
//! acceptor   greeting  16  magic, min version (u16), max version (u8), security layers (u8),
//!                          nonce (u64)
//! initiator  hello    128  magic, versions (u16, u16), greeting's nonce (u64), cluster id (16),
//!                          directory id (16), node (i32), shard (u16), shard count (u16),
//!                          wanted node (i32, -1: any), wanted shard (u16), flags (u16),
//!                          max frame bytes accepted (u32), zeros, crc32c (u32)
//! acceptor   reply    128  magic, 0 or a rejection code (u16), version (u16), zero (u64),
//!                          then the acceptor's identity as in the hello; no wanted node
//! ```
//!
//! Each connection has a fresh nonce, so a recorded hello cannot open another one. This protects
//! against accidents and replays, but not against an eavesdropper; that needs TLS, which starts
//! after the greeting (`security.rs`). Reserved bytes are ignored but covered by the checksum.

use runtime::shards::ShardId;

use crate::{Lane, Options, PeerId, Rejection};

/// The high bit is set so that a Kafka client that connects here reads a negative frame length and
/// fails immediately.
pub(crate) const MAGIC: [u8; 4] = [b'M' | 0x80, b'R', b'P', b'C'];
pub(crate) const GREETING_BYTES: usize = 16;
pub(crate) const HELLO_BYTES: usize = 128;

/// The inclusive range of supported protocol versions.
pub(crate) const VERSIONS: (u16, u16) = (1, 1);

/// The initiator accepts any node id.
pub(crate) const ANY_NODE: i32 = -1;
/// The connection is for a single call and does not replace the peer's persistent connection.
const FLAG_ONE_CALL: u16 = 1;
/// The connection is that of [`Lane::Latency`].
const FLAG_LATENCY: u16 = 2;

/// The cluster id of a node that does not know its cluster yet.
pub(crate) const NO_CLUSTER: [u8; 16] = [0; 16];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Greeting {
    pub versions: (u16, u16),
    /// The security layers that the acceptor offers.
    pub layers: u8,
    pub nonce: u64,
}

/// The identity of one side of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub cluster: [u8; 16],
    pub directory: [u8; 16],
    pub peer: PeerId,
    pub shard_count: u16,
    pub frame_bytes_max: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hello {
    pub versions: (u16, u16),
    pub nonce: u64,
    pub identity: Identity,
    pub wanted_node: i32,
    pub wanted_shard: ShardId,
    /// `None` for a single call.
    pub lane: Option<Lane>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reply {
    pub result: Result<u16, Rejection>,
    pub identity: Identity,
}

impl Identity {
    pub fn new(options: &Options, cluster: [u8; 16]) -> Identity {
        Identity {
            cluster,
            directory: options.directory,
            peer: PeerId { node: options.node, shard: options.shard },
            shard_count: options.shard_count,
            frame_bytes_max: u32::try_from(options.frame_bytes_max).unwrap_or(u32::MAX),
        }
    }

    fn put(&self, block: &mut [u8; HELLO_BYTES]) {
        block[16..32].copy_from_slice(&self.cluster);
        block[32..48].copy_from_slice(&self.directory);
        block[48..52].copy_from_slice(&self.peer.node.to_le_bytes());
        block[52..54].copy_from_slice(&self.peer.shard.0.to_le_bytes());
        block[54..56].copy_from_slice(&self.shard_count.to_le_bytes());
        block[64..68].copy_from_slice(&self.frame_bytes_max.to_le_bytes());
    }

    fn take(block: &[u8; HELLO_BYTES]) -> Identity {
        Identity {
            cluster: array(block, 16),
            directory: array(block, 32),
            peer: PeerId {
                node: i32::from_le_bytes(array(block, 48)),
                shard: ShardId(u16_at(block, 52)),
            },
            shard_count: u16_at(block, 54),
            frame_bytes_max: u32::from_le_bytes(array(block, 64)),
        }
    }

    /// Whether both may belong to the same cluster: the ids match or one is unknown.
    fn shares_cluster(&self, other: &Identity) -> bool {
        self.cluster == other.cluster || self.cluster == NO_CLUSTER || other.cluster == NO_CLUSTER
    }

    /// Whether the directory id matches the one known for this node id, if any.
    fn has_directory(&self, known: Option<[u8; 16]>) -> bool {
        known.is_none_or(|known| known == self.directory)
    }
}

impl Greeting {
    pub fn encode(&self) -> [u8; GREETING_BYTES] {
        let mut block = [0; GREETING_BYTES];
        block[..4].copy_from_slice(&MAGIC);
        block[4..6].copy_from_slice(&self.versions.0.to_le_bytes());
        block[6..8].copy_from_slice(&[self.versions.1 as u8, self.layers]);
        block[8..].copy_from_slice(&self.nonce.to_le_bytes());
        block
    }

    pub fn decode(block: &[u8; GREETING_BYTES]) -> Result<Greeting, Rejection> {
        if block[..4] != MAGIC {
            return Err(Rejection::WrongMagic);
        }
        let versions = (u16_at(block, 4), u16::from(block[6]));
        Ok(Greeting { versions, layers: block[7], nonce: u64::from_le_bytes(array(block, 8)) })
    }
}

impl Hello {
    pub fn encode(&self) -> [u8; HELLO_BYTES] {
        let mut block = [0; HELLO_BYTES];
        block[..4].copy_from_slice(&MAGIC);
        block[4..6].copy_from_slice(&self.versions.0.to_le_bytes());
        block[6..8].copy_from_slice(&self.versions.1.to_le_bytes());
        block[8..16].copy_from_slice(&self.nonce.to_le_bytes());
        self.identity.put(&mut block);
        block[56..60].copy_from_slice(&self.wanted_node.to_le_bytes());
        block[60..62].copy_from_slice(&self.wanted_shard.0.to_le_bytes());
        let flags = match self.lane {
            None => FLAG_ONE_CALL,
            Some(Lane::Latency) => FLAG_LATENCY,
            Some(Lane::Standard) => 0,
        };
        block[62..64].copy_from_slice(&flags.to_le_bytes());
        sign(&mut block);
        block
    }

    pub fn decode(block: &[u8; HELLO_BYTES]) -> Result<Hello, Rejection> {
        check(block)?;
        let flags = u16_at(block, 62);
        let lane = if flags & FLAG_LATENCY == 0 { Lane::Standard } else { Lane::Latency };
        Ok(Hello {
            versions: (u16_at(block, 4), u16_at(block, 6)),
            nonce: u64::from_le_bytes(array(block, 8)),
            identity: Identity::take(block),
            wanted_node: i32::from_le_bytes(array(block, 56)),
            wanted_shard: ShardId(u16_at(block, 60)),
            lane: (flags & FLAG_ONE_CALL == 0).then_some(lane),
        })
    }

    /// Validates the hello against the acceptor's identity `ours` and returns the negotiated
    /// version. `known` is the directory id on record for the initiator's node id.
    pub fn validate(&self, ours: &Identity, known: Option<[u8; 16]>) -> Result<u16, Rejection> {
        let (low, high) = (self.versions.0.max(VERSIONS.0), self.versions.1.min(VERSIONS.1));
        let theirs = &self.identity;
        if low > high {
            Err(Rejection::NoCommonVersion)
        } else if !theirs.shares_cluster(ours) {
            Err(Rejection::ForeignCluster)
        } else if theirs.peer.node < 0 || theirs.peer.shard.0 >= theirs.shard_count {
            Err(Rejection::BadHello)
        } else if theirs.peer.node == ours.peer.node {
            Err(Rejection::OwnNodeId)
        } else if self.wanted_node != ANY_NODE && self.wanted_node != ours.peer.node {
            Err(Rejection::WrongNode)
        } else if !theirs.has_directory(known) {
            Err(Rejection::UsedNodeId)
        } else if self.wanted_shard.0 >= ours.shard_count {
            Err(Rejection::NoSuchShard)
        } else {
            Ok(high)
        }
    }
}

impl Reply {
    pub fn encode(&self) -> [u8; HELLO_BYTES] {
        let (code, version) = match self.result {
            Ok(version) => (0, version),
            Err(rejection) => (rejection.to_code(), 0),
        };
        let mut block = [0; HELLO_BYTES];
        block[..4].copy_from_slice(&MAGIC);
        block[4..6].copy_from_slice(&code.to_le_bytes());
        block[6..8].copy_from_slice(&version.to_le_bytes());
        self.identity.put(&mut block);
        sign(&mut block);
        block
    }

    pub fn decode(block: &[u8; HELLO_BYTES]) -> Result<Reply, Rejection> {
        check(block)?;
        let result = match u16_at(block, 4) {
            0 => Ok(u16_at(block, 6)),
            code => Err(Rejection::from_code(code)),
        };
        Ok(Reply { result, identity: Identity::take(block) })
    }

    /// Validates the reply against the `hello` that was sent.
    pub fn validate(&self, hello: &Hello, known: Option<[u8; 16]>) -> Result<(), Rejection> {
        let version = self.result?;
        let wanted = hello.wanted_node;
        if !(hello.versions.0..=hello.versions.1).contains(&version) {
            Err(Rejection::NoCommonVersion)
        } else if !self.identity.shares_cluster(&hello.identity) {
            Err(Rejection::ForeignCluster)
        } else if wanted != ANY_NODE && self.identity.peer.node != wanted {
            Err(Rejection::WrongNode)
        } else if wanted != ANY_NODE && !self.identity.has_directory(known) {
            Err(Rejection::OtherDirectory)
        } else {
            Ok(())
        }
    }
}

fn sign(block: &mut [u8; HELLO_BYTES]) {
    let sum = crc32c::crc32c(&block[..HELLO_BYTES - 4]);
    block[HELLO_BYTES - 4..].copy_from_slice(&sum.to_le_bytes());
}

fn check(block: &[u8; HELLO_BYTES]) -> Result<(), Rejection> {
    if block[..4] != MAGIC {
        return Err(Rejection::WrongMagic);
    }
    let sum = u32::from_le_bytes(array(block, HELLO_BYTES - 4));
    if sum == crc32c::crc32c(&block[..HELLO_BYTES - 4]) { Ok(()) } else { Err(Rejection::BadHello) }
}

fn array<const N: usize>(block: &[u8], at: usize) -> [u8; N] {
    block[at..at + N].try_into().expect("within the block")
}

fn u16_at(block: &[u8], at: usize) -> u16 {
    u16::from_le_bytes(array(block, at))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(node: i32) -> Identity {
        Identity::new(&Options::new(node, [node as u8; 16], ShardId(1), 4), [9; 16])
    }

    fn hello() -> Hello {
        Hello {
            versions: VERSIONS,
            nonce: 77,
            identity: identity(1),
            wanted_node: 2,
            wanted_shard: ShardId(3),
            lane: None,
        }
    }

    #[test]
    fn the_three_blocks_read_back_as_written() {
        let greeting = Greeting { versions: (1, 7), layers: 3, nonce: u64::MAX - 3 };
        assert_eq!(Greeting::decode(&greeting.encode()), Ok(greeting));
        assert_eq!(Hello::decode(&hello().encode()), Ok(hello()));
        for result in [Ok(1), Err(Rejection::ForeignCluster)] {
            let reply = Reply { result, identity: identity(2) };
            assert_eq!(Reply::decode(&reply.encode()), Ok(reply));
        }
    }

    #[test]
    fn a_changed_bit_anywhere_is_noticed() {
        let block = hello().encode();
        for at in 0..HELLO_BYTES {
            let mut corrupt = block;
            corrupt[at] ^= 4;
            let expected = if at < 4 { Rejection::WrongMagic } else { Rejection::BadHello };
            assert_eq!(Hello::decode(&corrupt), Err(expected), "byte {at}");
        }
    }

    #[test]
    fn each_invalid_hello_is_rejected_with_its_own_reason() {
        let ours = identity(2);
        type Change<'a> = &'a dyn Fn(&mut Hello);
        let cases: [(Change<'_>, Result<u16, Rejection>); 10] = [
            (&|_| {}, Ok(1)),
            (&|h| h.versions = (2, 9), Err(Rejection::NoCommonVersion)),
            (&|h| h.identity.cluster = [8; 16], Err(Rejection::ForeignCluster)),
            (&|h| h.identity.cluster = NO_CLUSTER, Ok(1)),
            (&|h| h.identity.peer.node = 2, Err(Rejection::OwnNodeId)),
            (&|h| h.identity.peer.node = -1, Err(Rejection::BadHello)),
            (&|h| h.identity.directory = [5; 16], Err(Rejection::UsedNodeId)),
            (&|h| h.wanted_node = 7, Err(Rejection::WrongNode)),
            (&|h| h.wanted_node = ANY_NODE, Ok(1)),
            (&|h| h.wanted_shard = ShardId(4), Err(Rejection::NoSuchShard)),
        ];
        for (number, (change, expected)) in cases.into_iter().enumerate() {
            let mut hello = hello();
            change(&mut hello);
            assert_eq!(hello.validate(&ours, Some([1; 16])), expected, "case {number}");
        }
    }

    #[test]
    fn a_reply_is_validated_as_strictly_as_a_hello() {
        let reply = Reply { result: Ok(1), identity: identity(2) };
        let known = Some([2; 16]);
        assert_eq!(reply.validate(&hello(), known), Ok(()));
        assert_eq!(reply.validate(&hello(), Some([3; 16])), Err(Rejection::OtherDirectory));
        let other = Reply { identity: identity(3), ..reply };
        assert_eq!(other.validate(&hello(), None), Err(Rejection::WrongNode));
        let newer = Reply { result: Ok(2), ..reply };
        assert_eq!(newer.validate(&hello(), known), Err(Rejection::NoCommonVersion));
        let rejected = Reply { result: Err(Rejection::NoSuchShard), ..reply };
        assert_eq!(rejected.validate(&hello(), known), Err(Rejection::NoSuchShard));
        let mut foreign = reply;
        foreign.identity.cluster = [1; 16];
        assert_eq!(foreign.validate(&hello(), known), Err(Rejection::ForeignCluster));
    }
}
