//! Connects a shard to the node's TLS and SASL configuration: the accounts that logins are checked
//! against, and the reload of changed certificates.

use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use authentication::{Accounts, Hash, Lookup};
use context::Sharded;
use runtime::task::{Class, blocking};
use runtime::time::{sleep, wall_clock_ms};

use crate::node::shard::Shard;

/// How often changed keys and files are looked for.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// The metadata has no SCRAM users and no ACLs, and there is no audit log.
struct ShardAccounts;

pub(super) fn accounts(_shard: &Rc<Shard>) -> Rc<dyn Accounts> {
    Rc::new(ShardAccounts)
}

impl Accounts for ShardAccounts {
    fn scram(&self, _hash: Hash) -> Lookup {
        Box::new(|_, _| None)
    }

    fn may_act_as_node(&self, _name: &str, _address: IpAddr) -> bool {
        true
    }

    fn audit(
        &self,
        _listener: &str,
        _peer: SocketAddr,
        _method: &str,
        _outcome: Result<&str, &str>,
    ) {
    }
}

/// Applies the dynamic configs before the listeners open, and then keeps looking for changes.
/// Called on one shard.
pub(super) async fn start_refreshing(shard: &Rc<Shard>) {
    if !shard.node.authentication().has_endpoints() {
        return;
    }
    refresh(shard).await;
    shard.spawn(Class::Background, |shard| async move {
        loop {
            sleep(REFRESH_INTERVAL).await;
            refresh(&shard).await;
        }
    });
}

async fn refresh(shard: &Shard) {
    let (node, values) = (Arc::clone(&shard.node), Arc::clone(shard.image().defaults()));
    let now_ms = wall_clock_ms();
    blocking(move || node.authentication().refresh(&values, now_ms)).await;
}
