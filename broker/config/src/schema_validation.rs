//! The topic keys that make the broker require schema ids. The names are Confluent's.

pub(crate) const STRATEGIES: [&str; 3] = [
    "io.confluent.kafka.serializers.subject.TopicNameStrategy",
    "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
];

/// How the subject of a record's key or value is named.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubjectNameStrategy {
    /// `<topic>-key` or `<topic>-value`.
    TopicName,
    /// The full name of the schema's record.
    RecordName,
    /// `<topic>-<record name>`.
    TopicRecordName,
}

impl SubjectNameStrategy {
    /// The strategy of a validated class name.
    pub(crate) fn of_class(class: &str) -> SubjectNameStrategy {
        match STRATEGIES.iter().position(|known| *known == class) {
            Some(1) => SubjectNameStrategy::RecordName,
            Some(2) => SubjectNameStrategy::TopicRecordName,
            _ => SubjectNameStrategy::TopicName,
        }
    }
}
