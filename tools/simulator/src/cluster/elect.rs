//! A client that requests preferred leader elections. Unclean ones may lose acknowledged records,
//! which the history does not allow; `lost_replicas` runs those.

use super::Cluster;
use super::client::Client;
use crate::shared::topic_name;
use protocol::ErrorCode;
use protocol::messages::ElectLeadersRequest;
use protocol::messages::elect_leaders_request::TopicPartitions;
use runtime::time::sleep;
use std::rc::Rc;
use std::time::Duration;

const PREFERRED: i8 = 0;

/// Requests elections for one partition or for all.
pub async fn elect(cluster: Rc<Cluster>) {
    let mut client = Client::new(&cluster);
    while !cluster.quiet.get() {
        sleep(Duration::from_millis(cluster.below(4_000))).await;
        let count = cluster.partitions.borrow().len() as u64;
        let nth = cluster.below(2 * count) as usize;
        let requested = cluster.partitions.borrow().get(nth).map(|(name, index)| {
            let topic = TopicPartitions::default().with_topic(topic_name(name));
            vec![topic.with_partitions(vec![*index])]
        });
        let request = ElectLeadersRequest::default()
            .with_election_type(PREFERRED)
            .with_topic_partitions(requested)
            .with_timeout_ms(2_000);
        let response = client.send_to_any(&request).await;
        let topics = response.replica_election_results.into_iter();
        let codes =
            topics.flat_map(|topic| topic.partition_result).map(|reported| reported.error_code);
        for code in codes {
            match ErrorCode::from_code(code) {
                Some(ErrorCode::None) => cluster.mark("a requested election succeeded"),
                Some(ErrorCode::ElectionNotNeeded) => {}
                Some(ErrorCode::PreferredLeaderNotAvailable) => {
                    cluster.mark("a preferred leader was not available");
                }
                // The node does not know the topic yet.
                Some(ErrorCode::UnknownTopicOrPartition) => {}
                error => return cluster.violation(format!("an election failed with {error:?}")),
            }
        }
        if response.error_code != 0 {
            return cluster.violation(format!("an election failed with {}", response.error_code));
        }
    }
}
