//! Copies the cluster's ACLs on topics under a prefix, while they are created and deleted.
//!
//! Checks that in the end every node enforces the copy of each ACL that exists, and no copy of a
//! deleted one, unless an operator has created that copy too.

use super::admin::{insist, own_addresses};
use super::reversal::PREFIX;
use crate::cluster::Cluster;
use crate::cluster::access::{Kind, Subject, apply, exists};
use crate::cluster::client::Client;
use crate::shared::RETRY_PAUSE;
use runtime::time::sleep;
use std::rc::Rc;
use std::time::Duration;

const SUBJECTS_MAX: usize = 8;

fn acl(name: String) -> Subject {
    Subject { kind: Kind::Acl, name, exists: true }
}

pub(super) async fn run(cluster: Rc<Cluster>) -> Result<(), String> {
    let (mut client, addresses) = (Client::new(&cluster), own_addresses(&cluster));
    let settings = [
        ("bootstrap.servers", &*addresses),
        ("copy", "acls"),
        ("topic.prefix", PREFIX),
        ("sync.interval.ms", "500"),
    ];
    insist(&mut client, "rules", "create", &settings).await;
    let mut copies = Vec::new();
    for nth in (0..SUBJECTS_MAX).take_while(|nth| *nth == 0 || !cluster.quiet.get()) {
        let (mut original, unanswered) = (acl(format!("shared-{nth}")), client.unanswered);
        let mut copy = acl(format!("{PREFIX}{}", original.name));
        apply(&mut client, &original).await;
        sleep(Duration::from_millis(cluster.below(2_000))).await;
        // A creation of unknown outcome could be executed after the deletion.
        if client.unanswered == unanswered && cluster.below(3) > 0 {
            copy.exists = cluster.below(2) == 0;
            if copy.exists {
                apply(&mut client, &copy).await;
            }
            original.exists = false;
            apply(&mut client, &original).await;
        }
        copies.push(copy);
    }
    while !cluster.quiet.get() {
        sleep(4 * RETRY_PAUSE).await;
    }
    // Once this one is copied, a sync has seen every deletion.
    apply(&mut client, &acl("shared-last".to_owned())).await;
    for copy in [acl(format!("{PREFIX}shared-last"))].iter().chain(&copies) {
        for node in 0..cluster.nodes.len() {
            while exists(&mut client, node, copy).await != Some(copy.exists) {
                *cluster.last_missing.borrow_mut() = format!("node {node} disagrees with {copy:?}");
                sleep(RETRY_PAUSE).await;
            }
        }
    }
    cluster.mark("a link copied ACLs");
    Ok(())
}
