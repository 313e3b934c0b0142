//! Typed calls and messages between the shards of all nodes.
//!
//! Lives on: every shard, also of a standalone node, which has no connections.
//!
//! | file | job |
//! |---|---|
//! | `calls.rs` | [`Peers`]: sends calls and messages, and dispatches them to the registered parts |
//! | `connections.rs` | the listener, the addresses of the nodes, and which shard to call |
//! | `payload.rs` | the types of calls and messages, and their encoding |

mod calls;
mod connections;
mod payload;

pub use calls::Peers;
pub(crate) use connections::address_of;
pub use payload::{Extended, Payload, PeerCall, PeerMessage, RawBytes};
