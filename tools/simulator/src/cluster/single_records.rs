//! Writes and fetches for workloads whose records are not in the history.

use super::TopicPartition;
use super::client::Client;
use super::coordinated::REQUEST_TIMEOUT;
use crate::shared::{RETRY_PAUSE, topic_name};
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::{FetchRequest, ProduceRequest, TransactionalId};
use protocol::{ApiRequest, ErrorCode};
use record::BatchBuilder;
use runtime::time::{sleep, timeout};

/// The last version of Produce and of Fetch that names topics.
const BY_NAME_VERSION: i16 = 12;

/// Appends one record, possibly more than once, and returns its acknowledged offset.
pub async fn write(
    client: &mut Client,
    at: &TopicPartition,
    key: &[u8],
    value: Option<&[u8]>,
) -> i64 {
    let mut batch = BatchBuilder::new();
    batch.push(runtime::time::wall_clock_ms(), Some(key), value, &[]).expect("it is small");
    let records = batch.finish().expect("nothing is compressed").to_vec();
    loop {
        if let Some(offset) = try_append(client, at, None, records.clone()).await {
            return offset;
        }
    }
}

/// Sends a batch once, and returns its offset if it is acknowledged. It pauses after a failure.
pub async fn try_append(
    client: &mut Client,
    at: &TopicPartition,
    transactional_id: Option<TransactionalId>,
    records: Vec<u8>,
) -> Option<i64> {
    let data = PartitionProduceData::default().with_index(at.1).with_records(Some(records.into()));
    let topic =
        TopicProduceData::default().with_name(topic_name(&at.0)).with_partition_data(vec![data]);
    let request =
        ProduceRequest::default().with_acks(-1).with_timeout_ms(2_000).with_topic_data(vec![topic]);
    let leader = client.leader(at).await;
    if let Some(response) =
        call(client, leader, &request.with_transactional_id(transactional_id)).await
        && let result = &response.responses[0].partition_responses[0]
        && result.error_code == ErrorCode::None.code()
    {
        return Some(result.base_offset);
    }
    client.forget_leaders();
    sleep(RETRY_PAUSE).await;
    None
}

/// One `read_committed` fetch from `node`; `None` after any error. A `leader_epoch` of -1 is not
/// checked.
pub async fn fetch(
    client: &mut Client,
    node: usize,
    leader_epoch: i32,
    at: &TopicPartition,
    offset: i64,
) -> Option<PartitionData> {
    let partition = FetchPartition::default()
        .with_partition(at.1)
        .with_current_leader_epoch(leader_epoch)
        .with_fetch_offset(offset)
        .with_partition_max_bytes(1 << 20);
    let topic =
        FetchTopic::default().with_topic(topic_name(&at.0)).with_partitions(vec![partition]);
    let request = FetchRequest::default().with_isolation_level(1).with_topics(vec![topic]);
    let data = call(client, node, &request).await?.responses.pop()?.partitions.pop()?;
    (data.error_code == ErrorCode::None.code()).then_some(data)
}

async fn call<R: ApiRequest>(client: &mut Client, node: usize, request: &R) -> Option<R::Response> {
    let call = client.connection(node).await.ok()?.call_up_to(request, BY_NAME_VERSION);
    let response = timeout(REQUEST_TIMEOUT, call).await.ok().and_then(Result::ok);
    if response.is_none() {
        client.disconnect(node);
    }
    response
}
