//! Prints why a command failed on standard error, as text or as JSON.

use crate::output::{note, printable};
use client::{ClientError, ErrorCode};
use encoding::printable::printable_json;
use serde_json::{Value, json};

/// How errors are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorFormat {
    Text,
    /// One object on each line.
    Json,
}

/// The failures of a command on several topics, each with its topic.
#[derive(Debug, thiserror::Error)]
#[error("the command failed for some topics")]
pub struct TopicFailures(pub Vec<(String, anyhow::Error)>);

/// An error with more text after its causes.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
struct Extended {
    message: String,
    code: Option<ErrorCode>,
}

/// Appends a clause to the message of an error, and keeps its code.
pub fn with_clause(error: &anyhow::Error, clause: &str) -> anyhow::Error {
    Extended { message: format!("{error:#}; {clause}"), code: code_of(error) }.into()
}

impl ErrorFormat {
    /// Prints one line for each failure.
    pub fn report(self, error: &anyhow::Error) {
        match error.downcast_ref::<TopicFailures>() {
            Some(TopicFailures(all)) => {
                all.iter().for_each(|(topic, error)| note(&self.line(Some(topic), error)));
            }
            None => note(&self.line(None, error)),
        }
    }

    /// Prints a failure that has no code.
    pub fn report_message(self, message: &str) {
        match self {
            ErrorFormat::Text => note(&format!("millrace: {message}")),
            ErrorFormat::Json => self.report(&anyhow::Error::msg(message.to_owned())),
        }
    }

    fn line(self, topic: Option<&str>, error: &anyhow::Error) -> String {
        match (self, topic) {
            (ErrorFormat::Text, None) => printable(&format!("millrace: {error:#}")),
            (ErrorFormat::Text, Some(topic)) => printable(&format!("millrace: {topic}: {error:#}")),
            (ErrorFormat::Json, _) => {
                let (message, code) = (format!("{error:#}"), code_of(error).map(ErrorCode::name));
                let mut value = json!({"error": message, "code": code});
                if let Some(topic) = topic {
                    value["topic"] = Value::from(topic);
                }
                printable_json(value.to_string())
            }
        }
    }
}

fn code_of(error: &anyhow::Error) -> Option<ErrorCode> {
    match error.downcast_ref::<Extended>() {
        Some(extended) => extended.code,
        None => error.chain().find_map(|it| it.downcast_ref().and_then(kafka_code)),
    }
}

/// The code that the broker sent, or that Kafka's clients use for the same failure.
fn kafka_code(error: &ClientError) -> Option<ErrorCode> {
    match error {
        ClientError::NoTopic { .. } | ClientError::NoPartition { .. } => {
            Some(ErrorCode::UnknownTopicOrPartition)
        }
        ClientError::NoGroup { .. } => Some(ErrorCode::GroupIdNotFound),
        ClientError::NoLeader { .. } => Some(ErrorCode::LeaderNotAvailable),
        ClientError::Connect { .. }
        | ClientError::Broken { .. }
        | ClientError::Silent { .. }
        | ClientError::Closed { .. } => Some(ErrorCode::NetworkException),
        other => other.code(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_json_error_is_one_line_with_the_message_and_the_code_of_its_cause() {
        let cause = ClientError::NoGroup { group: "a\n\u{9b}".to_owned() };
        let error = anyhow::Error::from(cause).context("cannot copy");
        let line = ErrorFormat::Json.line(None, &error);
        assert_eq!(line, printable(&line));
        let expected = json!({"error": format!("{error:#}"), "code": "GROUP_ID_NOT_FOUND"});
        assert_eq!(serde_json::from_str::<Value>(&line).unwrap(), expected);
    }
}
