//! Background tasks for stored credentials: creates the first SCRAM users and removes expired
//! delegation tokens. Both run on the metadata shard.

use std::rc::Rc;
use std::time::Duration;

use cluster::Change;
use metadata::{FormatVersion, Image, MetadataRecord};
use runtime::sync::oneshot;
use runtime::task::{self, Class};
use runtime::time::{sleep, timeout};
use security::SecurityRecord;

use super::shard::Shard;

/// How long a starting node waits for its first users before it accepts connections.
const BOOTSTRAP_WAIT_MAX: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum tokens removed by one metadata entry.
const REMOVALS_MAX: usize = 10_000;

/// Whether the configured first users still have to be created.
pub(super) fn lacks_bootstrap_users(shard: &Shard) -> bool {
    !shard.node.config.access.bootstrap_users.is_empty()
        && !shard.image().security().had_scram_credentials()
}

/// Starts the tasks. A new cluster can store users only once it has finalized its format, so this
/// waits briefly for that.
pub(super) async fn start(shard: &Rc<Shard>) {
    let access = &shard.node.config.access;
    if access.token_secret_key.is_some() {
        task::spawn(Class::Background, run_token_expiry_loop(shard.clone())).detach();
    }
    if !lacks_bootstrap_users(shard) {
        return;
    }
    let ((done, created), shard) = (oneshot::channel(), shard.clone());
    let create = async move {
        create_bootstrap_users(&shard).await;
        let _ = done.send(());
    };
    task::spawn(Class::Latency, create).detach();
    if timeout(BOOTSTRAP_WAIT_MAX, created).await.is_err() {
        tracing::warn!(
            "the users of millrace.bootstrap.scram.users cannot log in until {} {} is finalized; \
             start or upgrade the other nodes",
            FormatVersion::FEATURE,
            FormatVersion::V3
        );
    }
}

async fn create_bootstrap_users(shard: &Shard) {
    let users = shard.node.config.access.bootstrap_users.iter();
    let records = users.map(|user| user.to_record(&runtime::random::uuid_bytes()));
    let records: Vec<_> = records.map(MetadataRecord::Security).collect();
    loop {
        let records = records.clone();
        let create = move |image: &Image| {
            let is_first = !image.security().had_scram_credentials();
            Change { records: if is_first { records } else { Vec::new() }, response: is_first }
        };
        if shard.image().format_version() >= FormatVersion::V3
            && let Ok(created) = shard.cluster.metadata_writer.change_metadata(create).await
        {
            if created {
                tracing::info!("created the users of millrace.bootstrap.scram.users");
            }
            return;
        }
        sleep(RETRY_INTERVAL).await;
    }
}

async fn run_token_expiry_loop(shard: Rc<Shard>) {
    let expired_at = |image: &Image, now_ms| {
        let tokens = image.security().tokens().iter();
        let expired = tokens.filter(|token| token.is_expired(now_ms)).take(REMOVALS_MAX);
        let removals = expired.map(|token| SecurityRecord::RemoveToken { id: token.id.clone() });
        let records: Vec<_> = removals.map(MetadataRecord::Security).collect();
        Change { response: records.len(), records }
    };
    loop {
        sleep(shard.node.config.access.token_sweep_interval).await;
        let now_ms = shard.node.clock.expiry_ms();
        let expired = move |image: &Image| expired_at(image, now_ms);
        if expired(&shard.image()).response > 0
            && let Ok(count @ 1..) = shard.cluster.metadata_writer.change_metadata(expired).await
        {
            tracing::info!(count, "removed expired delegation tokens");
        }
    }
}
