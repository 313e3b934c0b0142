//! Creates and deletes topics, and deletes records. Every change is retried until a node responds.

use super::Requester;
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
use std::time::Duration;

/// Creates a topic, and expects it at the end of the run if the outcome is certain.
pub async fn create<C: Requester>(
    client: &mut C,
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
    loop {
        match client.until(&request, |response| response.topics[0].error_code).await {
            Ok(_) => break,
            Err(Some(ErrorCode::TopicAlreadyExists)) if C::IS_STANDALONE => break,
            // An earlier attempt created it, or the response came from a deposed controller.
            Err(Some(ErrorCode::TopicAlreadyExists)) => return Ok(()),
            // Not all nodes are registered yet.
            Err(Some(ErrorCode::InvalidReplicationFactor)) if !C::IS_STANDALONE => {
                sleep(RETRY_PAUSE).await;
            }
            Err(error) => return Err(format!("topic {name} was not created: {error:?}")),
        }
    }
    client.state().expected.borrow_mut().insert(name.to_owned(), true);
    Ok(())
}

/// Deletes a topic, and expects it to be gone at the end of the run if the outcome is certain.
pub async fn delete<C: Requester>(client: &mut C, name: &str) -> Result<(), Option<ErrorCode>> {
    let run = client.state();
    run.expected.borrow_mut().remove(name);
    let topic = DeleteTopicState::default().with_name(Some(topic_name(name)));
    let request = DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    let code = |response: &DeleteTopicsResponse| response.responses[0].error_code;
    let response =
        client.until(&request, |it| if code(it) == unknown { 0 } else { code(it) }).await?;
    // UNKNOWN_TOPIC_OR_PARTITION may follow an earlier successful attempt, or come from a deposed
    // controller, so in a cluster it leaves the outcome unknown.
    if C::IS_STANDALONE || code(&response) != unknown {
        run.mark("a topic was deleted");
        run.expected.borrow_mut().insert(name.to_owned(), false);
    }
    Ok(())
}

/// Repeatedly deletes a prefix of a random partition for which `may_delete` holds.
pub async fn delete_records<C: Requester>(
    mut client: C,
    pause_ms_max: u64,
    may_delete: impl Fn(&TopicPartition) -> bool,
) {
    let run = client.state();
    while !run.quiet.get() {
        sleep(Duration::from_millis(run.below(pause_ms_max))).await;
        let mut ends: Vec<_> = run.ends.borrow().clone().into_iter().collect();
        ends.retain(|(at, _)| may_delete(at));
        if ends.is_empty() {
            continue;
        }
        let (at, end) = ends[run.below(ends.len() as u64) as usize].clone();
        // Delete everything, or up to an offset that is known to be committed.
        let deletes_all = C::IS_STANDALONE && run.below(5) == 0;
        let before = if deletes_all { -1 } else { run.below(end.max(0) as u64 + 1) as i64 };
        let most = run.deletion(&at).requested.max(if deletes_all { i64::MAX } else { before });
        run.deletions.borrow_mut().entry(at.clone()).or_default().requested = most;
        let is_retained = client.is_retained(&at);
        let start = match delete_before(&mut client, &at, before).await {
            Ok(start) => start,
            // Retention has moved the log start offset past the requested offset in the meantime.
            Err(Some(ErrorCode::OffsetOutOfRange)) if C::IS_STANDALONE && is_retained => continue,
            Err(error) => {
                return run.violation(format!("DeleteRecords {at:?} to {before}: {error:?}"));
            }
        };
        run.mark("records were deleted");
        if start < before || (start > most && !is_retained) {
            return run.violation(format!("DeleteRecords {at:?} to {before} left {start}"));
        }
        let mut deletions = run.deletions.borrow_mut();
        let deletion = deletions.entry(at).or_default();
        deletion.done = deletion.done.max(start);
    }
}

/// Retries DeleteRecords at the leader until it succeeds; returns the new log start offset.
pub async fn delete_before(
    client: &mut impl Requester,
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
        client.before_retry(response.is_err()).await;
    }
}
