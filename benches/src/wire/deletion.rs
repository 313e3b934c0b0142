//! DeleteTopics by name.

use anyhow::{Result, ensure};
use protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse, TopicName};

use super::{Admin, text};

pub const DELETE_TOPICS_VERSION: i16 = 4;
const TIMEOUT_MS: i32 = 60_000;
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;

pub fn delete_request(topics: &[impl AsRef<str>]) -> DeleteTopicsRequest {
    let names = topics.iter().map(|topic| TopicName(text(topic.as_ref()))).collect();
    DeleteTopicsRequest::default().with_topic_names(names).with_timeout_ms(TIMEOUT_MS)
}

/// A topic that does not exist counts as deleted.
pub fn check_deleted(response: &DeleteTopicsResponse) -> Result<()> {
    for result in &response.responses {
        let (code, topic) = (result.error_code, result.name.as_ref().map_or("", |it| it.as_str()));
        ensure!(code == 0 || code == UNKNOWN_TOPIC_OR_PARTITION, "deleting {topic}: error {code}");
    }
    Ok(())
}

impl Admin {
    pub fn delete_topics(&mut self, topics: &[String]) -> Result<()> {
        check_deleted(&self.call(DELETE_TOPICS_VERSION, &delete_request(topics))?)
    }
}
