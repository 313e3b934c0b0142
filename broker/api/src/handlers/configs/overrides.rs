//! Checks of overrides that need the metadata image; CreateTopics and the two AlterConfigs APIs
//! share them.

use std::collections::BTreeMap;

use config::{AlterOp, Alteration, InvalidConfig, Key, KeyFormat, TopicOverrides, Warning};
use metadata::{FormatVersion, Image};

/// Whether a topic's overrides may change from `before` to `after`. A conflict that is already
/// stored does not block other changes.
pub(in crate::handlers) fn check_topic(
    image: &Image,
    before: &TopicOverrides,
    after: &TopicOverrides,
) -> Result<(), InvalidConfig> {
    check_format(image, after.as_map(), config::topic_key)?;
    after.check_tiering_change(before)?;
    let checked = after.check_inherited(image.defaults());
    if checked == before.check_inherited(image.defaults()) { Ok(()) } else { checked }
}

/// Whether the finalized format version allows all overrides of a topic or a group. A name that
/// `find` does not know was stored by a release that accepted it.
pub(super) fn check_format(
    image: &Image,
    overrides: &BTreeMap<String, String>,
    find: fn(&str) -> Option<&'static Key>,
) -> Result<(), InvalidConfig> {
    overrides.iter().try_for_each(|(name, value)| match find(name) {
        Some(key) => check_key_format(image, name, key.format_of(value)),
        None => Ok(()),
    })
}

/// Whether the finalized format version allows the broker keys that a request sets. Stored keys
/// are not checked: an older node stores any key that it does not know, as if for a plug-in.
pub(super) fn check_broker_format(
    image: &Image,
    alterations: &[Alteration],
) -> Result<(), InvalidConfig> {
    for Alteration { name, op, value } in alterations {
        if let Some(key) = config::key_without_prefix(name).filter(|_| *op != AlterOp::Delete) {
            check_key_format(image, name, key.format_of(value.as_deref().unwrap_or_default()))?;
        }
    }
    Ok(())
}

/// Whether the cluster has finalized the format version that a key needs.
pub(super) fn check_key_format(
    image: &Image,
    name: &str,
    format: KeyFormat,
) -> Result<(), InvalidConfig> {
    let needed = FormatVersion::from(format);
    if needed <= image.format_version() {
        return Ok(());
    }
    Err(InvalidConfig::Rule(format!(
        "{name} needs {} {needed}; finish the upgrade of all nodes first.",
        FormatVersion::FEATURE
    )))
}

/// Logs the overrides of a topic or a group that are stored but not honored.
pub(in crate::handlers) fn log_warnings(resource: &str, warnings: &[Warning]) {
    for warning in warnings {
        tracing::warn!(resource, "{warning}");
    }
}
