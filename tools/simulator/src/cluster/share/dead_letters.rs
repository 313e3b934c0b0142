//! Reads the share group's dead-letter topic.

use crate::cluster::Cluster;
use crate::cluster::client::Client;
use crate::cluster::ledger::RecordId;
use crate::shared::{RETRY_PAUSE, topic_name};
use protocol::messages::FetchRequest;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use runtime::time::sleep;
use std::rc::Rc;

pub const TOPIC: &str = "dlq.shared";

pub struct DeadLetters {
    client: Client,
    next_offset: i64,
}

impl DeadLetters {
    pub fn new(cluster: &Rc<Cluster>) -> DeadLetters {
        DeadLetters { client: Client::new(cluster), next_offset: 0 }
    }

    /// The records that the next dead letters stand for.
    pub async fn poll(&mut self) -> Vec<RecordId> {
        let leader = self.client.leader(&(TOPIC.to_owned(), 0)).await;
        let partition = FetchPartition::default().with_fetch_offset(self.next_offset);
        let partitions = vec![partition.with_partition_max_bytes(1 << 20)];
        let topic = FetchTopic::default().with_topic(topic_name(TOPIC)).with_partitions(partitions);
        let request = FetchRequest::default().with_max_wait_ms(200).with_min_bytes(1);
        let response = self.client.send_request(leader, &request.with_topics(vec![topic])).await;
        let partition = response.ok().map(|mut it| it.responses.remove(0).partitions.remove(0));
        let Some(bytes) = partition.filter(|it| it.error_code == 0).and_then(|it| it.records)
        else {
            self.client.forget_leaders();
            sleep(RETRY_PAUSE).await;
            return Vec::new();
        };
        let mut records = Vec::new();
        for batch in record::batches(&bytes).map_while(Result::ok) {
            self.next_offset = batch.header.next_offset();
            let letters = batch.records().expect("dead letters are not compressed");
            records.extend(letters.map(|letter| source(&letter.expect("a valid record"))));
        }
        records
    }
}

fn source(letter: &record::Record<'_>) -> RecordId {
    let header = |name: &str| {
        let header = letter.headers.into_iter().find(|it| it.key.ends_with(name.as_bytes()));
        String::from_utf8_lossy(header.and_then(|it| it.value).unwrap_or_default()).into_owned()
    };
    let number = |name| header(name).parse::<i64>().expect("a dead letter names its source");
    ((header(".topic"), number(".partition") as i32), number(".offset"))
}
