//! Checks of topic and group overrides that need the metadata image; CreateTopics and the two
//! AlterConfigs APIs share them.

use std::collections::BTreeMap;

use config::{InvalidConfig, Key, TopicOverrides, Warning};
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

/// Nodes of the first format abort on a topic key that they do not know, and cannot describe a
/// group that has one.
pub(super) fn check_format(
    image: &Image,
    overrides: &BTreeMap<String, String>,
    find: fn(&str) -> Option<&'static Key>,
) -> Result<(), InvalidConfig> {
    let is_true = |text: &str| text.trim().eq_ignore_ascii_case("true");
    let needed = |name: &str| match find(name) {
        // Earlier releases store the key as long as it is false.
        Some(key) if key.name == config::TIERING_KEY && is_true(&overrides[name]) => {
            FormatVersion::V5
        }
        Some(key) if key.name.starts_with(config::SCHEMA_KEY_PREFIX) => FormatVersion::V4,
        Some(key) if key.name == "millrace.node.partitions.max" => FormatVersion::V5,
        Some(key) if key.name == "millrace.log.dirs.discard.lost" => FormatVersion::V5,
        Some(key) if key.since_kafka_4_4 => FormatVersion::V2,
        _ => FormatVersion::V1,
    };
    match overrides.keys().find(|name| needed(name) > image.format_version()) {
        Some(name) => Err(InvalidConfig::Rule(format!(
            "{name} needs {} {}; finish the upgrade of all nodes first.",
            FormatVersion::FEATURE,
            needed(name)
        ))),
        None => Ok(()),
    }
}

/// An older controller would store the balancer's keys and ignore them.
pub(super) fn check_balancer_format(
    image: &Image,
    alterations: &[config::Alteration],
) -> Result<(), InvalidConfig> {
    let set = alterations.iter().filter(|it| it.op != config::AlterOp::Delete);
    match set.map(|it| &it.name).find(|name| name.starts_with(config::BALANCER_KEY_PREFIX)) {
        Some(name) if image.format_version() < FormatVersion::V5 => {
            Err(InvalidConfig::Rule(crate::handlers::topics::needs_version_5(name)))
        }
        _ => Ok(()),
    }
}

/// Logs the overrides of a topic or a group that are stored but not honored.
pub(in crate::handlers) fn log_warnings(resource: &str, warnings: &[Warning]) {
    for warning in warnings {
        tracing::warn!(resource, "{warning}");
    }
}
