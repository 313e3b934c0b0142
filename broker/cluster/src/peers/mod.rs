//! Typed calls and messages between the shards of all nodes.
//!
//! Lives on: every shard, also of a standalone node, which has no connections.
//!
//! | file | job |
//! |---|---|
//! | `calls.rs` | [`Peers`]: sends calls and messages, and dispatches them to the registered parts |
//! | `connections.rs` | the listener, and which shard to call |
//! | `members.rs` | the addresses and data directories of the nodes |
//! | `payload.rs` | the types of calls and messages, and their encoding |

mod calls;
mod connections;
mod members;
mod payload;

pub use calls::Peers;
pub(crate) use members::Sighting;
pub use payload::{Extended, Payload, PeerCall, PeerMessage, RawBytes};
