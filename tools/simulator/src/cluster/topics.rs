//! Creates and deletes topics, and deletes records. Every change is retried until a node responds.

use super::client::Client;
use crate::shared::{RETRY_PAUSE, TopicPartition, text, topic_name};
use protocol::ErrorCode;
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::delete_topics_request::DeleteTopicState;
use protocol::messages::{
    CreateTopicsRequest, DeleteRecordsRequest, DeleteRecordsResponse, DeleteTopicsRequest,
    DeleteTopicsResponse,
};
use runtime::time::sleep;

/// Creates a topic, and expects it at the end of the run if the outcome is certain.
pub async fn create(
    client: &mut Client,
    name: &str,
    partitions: i32,
    replication: i16,
    configs: Vec<(&str, String)>,
) -> Result<(), String> {
    let config = |(name, value): (&str, String)| {
        CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(&value)))
    };
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(partitions)
        .with_replication_factor(replication)
        .with_configs(configs.into_iter().map(config).collect());
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
    let is_standalone = client.cluster.plan.is_standalone();
    loop {
        match client.until(&request, |response| response.topics[0].error_code).await {
            Ok(_) => break,
            Err(Some(ErrorCode::TopicAlreadyExists)) if is_standalone => break,
            // An earlier attempt created it, or the response came from a deposed controller.
            Err(Some(ErrorCode::TopicAlreadyExists)) => return Ok(()),
            // Not all nodes are registered yet.
            Err(Some(ErrorCode::InvalidReplicationFactor)) if !is_standalone => {
                sleep(RETRY_PAUSE).await;
            }
            Err(error) => return Err(format!("topic {name} was not created: {error:?}")),
        }
    }
    client.cluster.expected.borrow_mut().insert(name.to_owned(), true);
    Ok(())
}

/// Deletes a topic, and expects it to be gone at the end of the run if the outcome is certain.
pub async fn delete(client: &mut Client, name: &str) -> Result<(), Option<ErrorCode>> {
    let cluster = client.cluster.clone();
    cluster.expected.borrow_mut().remove(name);
    let topic = DeleteTopicState::default().with_name(Some(topic_name(name)));
    let request = DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    let code = |response: &DeleteTopicsResponse| response.responses[0].error_code;
    let response =
        client.until(&request, |it| if code(it) == unknown { 0 } else { code(it) }).await?;
    // UNKNOWN_TOPIC_OR_PARTITION may follow an earlier successful attempt, or come from a deposed
    // controller, so in a cluster it leaves the outcome unknown.
    if cluster.plan.is_standalone() || code(&response) != unknown {
        cluster.mark("a topic was deleted");
        cluster.expected.borrow_mut().insert(name.to_owned(), false);
    }
    Ok(())
}

/// Retries DeleteRecords at the leader until it succeeds; returns the new log start offset.
pub async fn delete_before(
    client: &mut Client,
    at: &TopicPartition,
    before: i64,
) -> Result<i64, Option<ErrorCode>> {
    let part = DeleteRecordsPartition::default().with_partition_index(at.1).with_offset(before);
    let topic =
        DeleteRecordsTopic::default().with_name(topic_name(&at.0)).with_partitions(vec![part]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
    let reported = |response: &DeleteRecordsResponse| {
        let part = &response.topics[0].partitions[0];
        (ErrorCode::from_code(part.error_code), part.low_watermark)
    };
    loop {
        let response = client.send_to_leader(at, &request).await;
        match response.as_ref().map(reported) {
            Ok((Some(ErrorCode::None), start)) => return Ok(start),
            Ok((Some(error), _))
                if !error.is_retriable() || error == ErrorCode::OffsetOutOfRange =>
            {
                return Err(Some(error));
            }
            Ok((None, _)) => return Err(None),
            _ => {}
        }
        client.forget_leaders();
        sleep(RETRY_PAUSE).await;
    }
}
