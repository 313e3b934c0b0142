//! The options and the report of one step of a link's reversal.

use protocol::link::{
    DIFFERENCE, DIGEST, EXPIRED, LOST, OBSTACLE, STATE, STOPPED, TOPIC, UNLISTED,
};
use protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;

/// How far [`super::Links::reverse`] may go.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReversalOptions {
    /// Only report.
    pub is_dry_run: bool,
    /// Go on although this cluster has records that the source lacks.
    pub allows_data_loss: bool,
    /// Confirms the lost records of the [`Reversal`] that had this digest.
    pub digest: Option<String>,
}

/// Where a step has left a reversal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReversalState {
    /// Final: a dry run.
    Planned,
    /// Final: records would be lost, and the options do not allow that.
    Refused,
    /// The topics have become read-only; the next step compares them again.
    Stopped,
    /// The list of lost records is final, and the next step must confirm it.
    Unconfirmed,
    /// Final: the topics are mirrors.
    Reversed,
}

/// The report of one step.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reversal {
    pub state: ReversalState,
    /// The topics are read-only and not mirrored, until the reversal ends or the link is deleted.
    pub is_stopped: bool,
    /// Identifies `lost`.
    pub digest: String,
    /// Each topic with `continue`, `replace` or `keep`. Empty if the link was reversed before.
    pub topics: Vec<(String, String)>,
    /// The offsets that hold every record which the source lacks.
    pub lost: Vec<OffsetRange>,
    /// The offsets that the source copied and has deleted since.
    pub expired: Vec<OffsetRange>,
    /// The error with which a planned or refused reversal would fail, such as a protected topic.
    pub obstacle: Option<String>,
    /// What differs between the sites besides records.
    pub differences: Vec<SiteDifference>,
    /// The number of further differences.
    pub unlisted_differences: usize,
}

/// Something that a link copies, and that differs between the two sites.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SiteDifference {
    /// `acl`, `role`, `quota`, `config`, `partitions` or `offset`.
    pub kind: String,
    pub name: String,
    /// The value in this cluster, which is `present` for an ACL or a member of a role.
    pub here: Option<String>,
    pub source: Option<String>,
    /// What happens in this cluster: `add`, `change`, `remove` or `keep`.
    pub action: String,
}

/// Offsets of a partition, both inclusive.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OffsetRange {
    pub topic: String,
    pub partition: i32,
    pub first: i64,
    pub last: i64,
}

impl Reversal {
    pub(super) fn parse(results: &[AlterConfigsResourceResponse]) -> Option<Reversal> {
        let values = |key: &'static str| {
            let found = results.iter().skip(1).filter(move |it| it.resource_name.as_str() == key);
            found.map(|it| it.error_message.as_deref().unwrap_or_default())
        };
        let topic = |text: &str| text.split_once(' ').map(|(a, b)| (a.to_owned(), b.to_owned()));
        Some(Reversal {
            state: match values(STATE).next()? {
                "planned" => ReversalState::Planned,
                "refused" => ReversalState::Refused,
                "stopped" => ReversalState::Stopped,
                "unconfirmed" => ReversalState::Unconfirmed,
                "reversed" => ReversalState::Reversed,
                _ => return None,
            },
            is_stopped: values(STOPPED).next()?.parse().ok()?,
            digest: values(DIGEST).next()?.to_owned(),
            topics: values(TOPIC).map(topic).collect::<Option<_>>()?,
            lost: values(LOST).map(OffsetRange::parse).collect::<Option<_>>()?,
            expired: values(EXPIRED).map(OffsetRange::parse).collect::<Option<_>>()?,
            obstacle: values(OBSTACLE).next().map(str::to_owned),
            differences: values(DIFFERENCE).map(SiteDifference::parse).collect::<Option<_>>()?,
            unlisted_differences: values(UNLISTED).next().unwrap_or("0").parse().ok()?,
        })
    }
}

impl SiteDifference {
    fn parse(text: &str) -> Option<SiteDifference> {
        let mut fields = text.splitn(5, '\t').map(str::to_owned);
        Some(SiteDifference {
            kind: fields.next()?,
            action: fields.next()?,
            here: fields.next().filter(|it| !it.is_empty()),
            source: fields.next().filter(|it| !it.is_empty()),
            name: fields.next()?,
        })
    }
}

impl OffsetRange {
    fn parse(text: &str) -> Option<OffsetRange> {
        let mut words = text.split(' ');
        Some(OffsetRange {
            topic: words.next()?.to_owned(),
            partition: words.next()?.parse().ok()?,
            first: words.next()?.parse().ok()?,
            last: words.next()?.parse().ok()?,
        })
    }
}
