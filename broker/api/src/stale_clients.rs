//! Makes a client ask another node when this one cannot tell it where its leaders are.
//!
//! Lives on: the shard that serves the connection. Clients send Metadata and FindCoordinator over a
//! connection that is open and idle. After a node was cut off and has rejected their requests, that
//! is the connection to this very node, so they would ask it for ever. It is therefore closed once
//! the client has asked in vain for a while.
//!
//! Leaving this node out of the brokers would move only some clients, and would take away the
//! partitions that it can still serve. A new connection always gets a response, so a client that
//! reaches no other node continues with those.

use std::time::Duration;

use metadata::{Image, staleness};
use runtime::Mutant;
use runtime::time::Instant;
use server::{ConnectionInfo, Entrance, Reply};

/// Outlasts an election, and the few requests of a command-line tool.
const STALE_TIME_MAX: Duration = Duration::from_secs(2);

/// The reply that ends the connection, if that is due. `is_affected` says whether the request
/// concerns a leader that is in doubt; it is called only while there is one.
pub fn dismissal(
    connection: &ConnectionInfo,
    image: &Image,
    is_affected: impl FnOnce() -> bool,
) -> Option<Reply> {
    if !staleness::has_leaders_in_doubt(image) || Mutant::StaleNodeKeepsClients.is_on() {
        connection.stale_since.set(None);
        return None;
    }
    if connection.entrance == Entrance::InProcess || !is_affected() {
        return None;
    }
    let since = connection.stale_since.get().unwrap_or_else(Instant::now);
    connection.stale_since.set(Some(since));
    (since.elapsed() >= STALE_TIME_MAX)
        .then(|| Reply::close("this node may be cut off; another one may know the leaders"))
}
