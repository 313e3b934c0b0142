//! Promotes links while one broker of the source lacks the latest topic and ACL.

use super::admin::{insist, own_addresses, perform};
use crate::cluster::access::{Kind, Subject, apply, exists};
use crate::cluster::client::Client;
use crate::cluster::plan::Topic;
use crate::cluster::{Cluster, voters};
use crate::shared::RETRY_PAUSE;
use futures_util::future::{join, join_all};
use protocol::messages::MetadataRequest;
use runtime::time::sleep;
use std::rc::Rc;
use std::time::Duration;

/// Each picks its brokers at random, so one of them meets the stale one.
const LINKS: [&str; 8] = ["a.", "b.", "c.", "d.", "e.", "f.", "g.", "h."];
const RULES: &str = "rules";
/// The node that syncs links.
const SYNCER: usize = 0;
/// Longer than an election, or the first round of a link.
const SETTLED: Duration = Duration::from_secs(10);

/// Needs three nodes that all vote, and an authorizer.
pub async fn run(cluster: Rc<Cluster>) {
    (0..cluster.nodes.len()).for_each(|index| cluster.start(index));
    let (mut client, addresses) = (Client::new(&cluster), own_addresses(&cluster));
    // Only the promotion syncs again.
    let common = [("bootstrap.servers", &*addresses), ("sync.interval.ms", "3600000")];
    let settings = [("copy", "acls"), ("topic.prefix", "copied.")];
    insist(&mut client, RULES, "create", &[common, settings].concat()).await;
    for link in LINKS {
        let settings = [("topics", "late*"), ("topic.prefix", link)];
        insist(&mut client, link, "create", &[common, settings].concat()).await;
    }
    let leader = metadata_leader_beside_the_syncer(&mut client).await;
    let stale = 3 - leader;
    cluster.world.cut(&cluster.nodes[leader], &cluster.nodes[stale]);

    let acl = |name: &str| Subject { kind: Kind::Acl, name: name.to_owned(), exists: true };
    let mut operator = Client::with_bootstrap(&cluster, vec![leader]);
    apply(&mut operator, &acl("new")).await;
    let promote = async |link| {
        perform(&mut Client::with_bootstrap(&cluster, vec![SYNCER]), link, "promote", &[]).await
    };
    let promote_all = async {
        while !has_topic(&mut client, SYNCER, "late").await {
            sleep(RETRY_PAUSE).await;
        }
        assert!(!has_topic(&mut client, stale, "late").await);
        let (_, rules) = join(join_all(LINKS.map(&promote)), promote(RULES)).await;
        cluster.world.heal_all();
        rules
    };
    // The creation may wait for a leader on the stale broker.
    let create = operator.create_topic("late", Topic { partitions: 1, replication: 3 });
    let (created, rules) = join(create, promote_all).await;
    created.expect("the topic is created");

    for link in LINKS.into_iter().chain([RULES]) {
        insist(&mut client, link, "promote", &[]).await;
    }
    sleep(SETTLED).await;
    for link in LINKS {
        assert!(has_topic(&mut client, leader, &format!("{link}late")).await, "link {link}");
    }
    assert!(rules.as_ref().is_err_and(|it| it.contains("do not agree")), "{rules:?}");
    assert_eq!(exists(&mut client, leader, &acl("copied.new")).await, Some(true));
    change_a_deleted_link(&cluster, leader, stale).await;
}

/// A node that is cut off must not reject a change because of a link that only it still has.
async fn change_a_deleted_link(cluster: &Rc<Cluster>, leader: usize, stale: usize) {
    for other in [SYNCER, leader] {
        cluster.world.cut(&cluster.nodes[other], &cluster.nodes[stale]);
    }
    insist(&mut Client::with_bootstrap(cluster, vec![leader]), RULES, "delete", &[]).await;
    let mut client = Client::with_bootstrap(cluster, vec![stale]);
    let heal = async {
        sleep(Duration::from_secs(1)).await;
        cluster.world.heal_all();
    };
    let (updated, ()) = join(perform(&mut client, RULES, "update", &[]), heal).await;
    assert!(updated.as_ref().is_err_and(|it| it.contains("does not exist")), "{updated:?}");
}

/// The syncing node must still reach the broker that is cut off from the metadata leader.
async fn metadata_leader_beside_the_syncer(client: &mut Client) -> usize {
    loop {
        sleep(SETTLED).await;
        let quorum = voters::describe(client, SYNCER).await;
        let leader = quorum.map_or(SYNCER, |it| it.leader_id.0 as usize - 1);
        if leader != SYNCER {
            return leader;
        }
        client.cluster.nodes[SYNCER].pause();
        sleep(SETTLED).await;
        client.cluster.nodes[SYNCER].resume();
    }
}

async fn has_topic(client: &mut Client, node: usize, name: &str) -> bool {
    let request = MetadataRequest::default().with_topics(None);
    let topics = client.send_request(node, &request).await.expect("the node responds").topics;
    topics.iter().any(|it| it.name.as_ref().is_some_and(|it| it.as_str() == name))
}
