//! Connects a shard to the node's TLS and SASL configuration: the accounts that logins are checked
//! against, and the reload of changed certificates.

use std::net::{IpAddr, SocketAddr};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use authentication::{Account, Accounts, Credential, Hash, Login, Lookup};
use context::Sharded;
use metadata::Image;
use runtime::task::{Class, blocking};
use runtime::time::{next_round, wall_clock_ms};
use security::{
    Client, Identity, Operation, Principal, Resource, ScramCredential, ScramMechanism, audit,
};

use crate::node::shard::Shard;

/// How often changed keys and files are looked for.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// The reference is weak because the shard owns the server and the peers that hold this.
struct ShardAccounts(Weak<Shard>);

pub(super) fn accounts(shard: &Rc<Shard>) -> Rc<dyn Accounts> {
    Rc::new(ShardAccounts(Rc::downgrade(shard)))
}

impl Accounts for ShardAccounts {
    fn scram(&self, hash: Hash) -> Lookup {
        let mechanism = match hash {
            Hash::Sha256 => ScramMechanism::Sha256,
            Hash::Sha512 => ScramMechanism::Sha512,
        };
        let state = self.0.upgrade().map(|shard| (shard.image(), Arc::clone(&shard.node)));
        let now_ms = wall_clock_ms();
        Box::new(move |name, is_token| {
            let (image, node) = state?;
            if !is_token {
                let credential = image.security().scram_credential(name, mechanism)?;
                return Some(account(credential.clone(), Login::of_user(name)));
            }
            let secret = node.config.access.token_secret_key.as_ref()?.as_bytes();
            let token = image.security().token_login(name, mechanism, secret, now_ms)?;
            // Every session is a `User:`; a token of another principal type must not become one.
            let owner = token.owner.is_user().then(|| Login::of_user(token.owner.name()))?;
            let (token_id, expiry_ms) = (Some(name.to_owned()), Some(token.expiry_ms));
            let groups = match image.security().tokens().roles(name) {
                Some(roles) => roles.iter().map(|role| role.name().to_owned()).collect(),
                // With a password the owner can log in without any claimed role.
                None if node.config.access.has_claimed_roles
                    && !has_password(&image, &owner.name) =>
                {
                    vec![Identity::UNKNOWN_ROLES.to_owned()]
                }
                None => Vec::new(),
            };
            Some(account(token.credential, Login { groups, token_id, expiry_ms, ..owner }))
        })
    }

    fn awaits_first_users(&self) -> bool {
        self.0.upgrade().is_some_and(|shard| super::credentials::lacks_bootstrap_users(&shard))
    }

    fn may_act_as_node(&self, name: &str, address: IpAddr) -> bool {
        let Some(shard) = self.0.upgrade() else { return false };
        let (image, identity) = (shard.image(), Identity::new(Principal::user(name)));
        let client = Client { identity: &identity, address };
        shard.node.config.access.authorizer.as_ref().is_none_or(|authorizer| {
            authorizer.allows(image.security(), client, Operation::ClusterAction, Resource::CLUSTER)
        })
    }

    fn audit(
        &self,
        listener: &str,
        peer: SocketAddr,
        method: &str,
        outcome: Result<&Principal, &str>,
    ) {
        audit::authentication(&audit::Origin { listener, peer }, method, outcome);
    }
}

fn has_password(image: &Image, user: &str) -> bool {
    let mechanisms = [ScramMechanism::Sha256, ScramMechanism::Sha512];
    mechanisms.into_iter().any(|it| image.security().scram_credential(user, it).is_some())
}

fn account(stored: ScramCredential, login: Login) -> Account {
    let ScramCredential { salt, stored_key, server_key, iterations } = stored;
    Account { credential: Credential { salt, iterations, stored_key, server_key }, login }
}

/// Keeps looking for changed keys and files. Called on one shard, before the node joins its
/// cluster: joining may depend on a certificate that an operator has yet to repair.
pub(super) fn start_refreshing(shard: &Rc<Shard>) {
    if !shard.node.authentication().has_endpoints() {
        return;
    }
    shard.spawn(Class::Background, |shard| async move {
        loop {
            next_round(REFRESH_INTERVAL).await;
            refresh(&shard).await;
        }
    });
}

/// Applies the current files and dynamic configs, and updates the warnings about them.
pub(super) async fn refresh(shard: &Shard) {
    if !shard.node.authentication().has_endpoints() {
        return;
    }
    let (node, values) = (Arc::clone(&shard.node), Arc::clone(shard.image().defaults()));
    let now_ms = wall_clock_ms();
    blocking(move || node.authentication().refresh(&values, now_ms)).await;
    let (authentication, warnings) = (shard.node.authentication(), &shard.node.warnings);
    warnings.replace("reload-rejected", authentication.rejected_reloads());
    warnings.replace("oauth-keys-missing", authentication.missing_key_sets());
    let expiring = authentication.expiries().into_iter().filter_map(|it| {
        Some((format!("{} {} store", it.listener, it.store), it.warning(now_ms / 1000)?))
    });
    warnings.replace("certificate-expiring", expiring);
}
