//! What authentication needs from the rest of a shard.

use std::net::{IpAddr, SocketAddr};

use sasl::scram::{Hash, Lookup};
use security::Principal;

/// The shard's view of users, permissions and the audit log.
pub trait Accounts {
    /// Looks up SCRAM users and delegation tokens in the metadata as it is now.
    fn scram(&self, hash: Hash) -> Lookup;

    /// Whether the users of `millrace.bootstrap.scram.users` have yet to be created.
    fn awaits_first_users(&self) -> bool {
        false
    }

    /// Whether this principal may act as a node of the cluster.
    fn may_act_as_node(&self, name: &str, address: IpAddr) -> bool;

    /// Audits a login with its principal, or a failure with its reason.
    fn audit(
        &self,
        listener: &str,
        peer: SocketAddr,
        method: &str,
        outcome: Result<&Principal, &str>,
    );
}
