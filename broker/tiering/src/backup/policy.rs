//! Where a partition's records are uploaded, and how soon.

use metadata::{FormatVersion, Image, SCHEMAS_TOPIC};
use partition::PartitionState;

use crate::state::RemoteState;

/// How soon a new schema is uploaded. The records of other topics are of no use without it.
const SCHEMAS_INTERVAL_MS: i64 = 5_000;

/// Where a partition's records are uploaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Destination {
    /// Nowhere.
    None,
    /// To its remote segments.
    Tier,
    /// To a generation of its backup.
    Backup,
}

/// What a partition's config means for uploads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Policy {
    pub destination: Destination,
    /// The age at which records are uploaded even if their segment is open.
    pub interval_ms: Option<i64>,
    /// The topic has turned its backup off, and consents to its deletion.
    pub is_given_up: bool,
    /// Whether the partition has, or may have, anything in the store.
    pub uses_store: bool,
}

impl Policy {
    pub fn of(state: &PartitionState, image: &Image) -> Policy {
        let tiering = state.config().tiering;
        let topic = image.topic_by_id(state.id().topic).filter(|topic| !topic.internal);
        let has_directory = image.remote_directory.is_some();
        let is_off = || topic.is_some_and(|it| it.overrides.is_backed_up() == Some(false));
        let is_schemas = topic.is_some_and(|topic| *topic.name == *SCHEMAS_TOPIC);
        let implied = (is_schemas && has_directory && !is_off()).then_some(SCHEMAS_INTERVAL_MS);
        let interval_ms = implied.into_iter().chain(tiering.backup_interval_ms).min();
        let interval_ms = interval_ms.filter(|_| topic.is_some());
        let is_tiered = tiering.is_enabled || state.cold_end().is_some();
        let destination = match interval_ms {
            _ if is_tiered && tiering.is_copy_disabled => Destination::None,
            _ if is_tiered => Destination::Tier,
            Some(_) if image.format_version() >= FormatVersion::V9 => Destination::Backup,
            _ => Destination::None,
        };
        // A broker's default is no consent: it may differ between nodes.
        let is_given_up = tiering.deletes_on_disable && has_directory && is_off();
        let is_or_was_tiered = tiering.is_enabled || state.remote().is_some();
        let uses_store = is_or_was_tiered || interval_ms.is_some() || is_given_up;
        Policy { destination, interval_ms, is_given_up, uses_store }
    }
}
