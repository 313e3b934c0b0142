//! Requests that reach a service from inside the process, without a socket.
//!
//! Each stands on a connection of its own that ends with it. Their memory is outside the shard's
//! budget: the threads that send them, one request at a time, bound it.

use std::{net::SocketAddr, rc::Rc, sync::Arc, time::Duration};

use bytes::Bytes;

use crate::{
    account::{Account, MemoryPermit},
    byte_budget::ByteBudget,
    connection_info::{ConnectionId, ConnectionInfo, Entrance},
    service::{Outcome, Reply},
};

/// No accepted connection reaches this id.
const IN_PROCESS: ConnectionId = ConnectionId(u64::MAX);

/// The connection and the empty permit of one request that a client at `peer` caused.
pub fn connection(listener: &str, peer: SocketAddr) -> (Rc<ConnectionInfo>, MemoryPermit) {
    let budget = Rc::new(ByteBudget::new(usize::MAX / 8, Arc::default()));
    let permit = Account::new(&budget, IN_PROCESS, peer.ip()).issue_permit(0);
    (ConnectionInfo::new(IN_PROCESS, listener.into(), peer, None, Entrance::InProcess), permit)
}

/// The pieces of the response frame and the time for which the client must pause, or the reason why
/// there is no response.
pub fn response(reply: Reply) -> Result<(Vec<Bytes>, Duration), String> {
    match reply.outcome {
        Outcome::Frame(frame) => Ok((vec![frame], reply.mute)),
        Outcome::Segments(segments) => Ok((segments, reply.mute)),
        Outcome::Nothing => Err("the request has no response".to_owned()),
        Outcome::Close(reason) => Err(reason.into_owned()),
    }
}
