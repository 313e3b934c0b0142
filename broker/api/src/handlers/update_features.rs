//! UpdateFeatures (key 57): levels of features finalized for the whole cluster (KIP-584, KIP-778).
//!
//! Only `millrace.format.version` can change, and only upwards; any other update must name the
//! level that is already finalized. The order of the checks is that of Kafka's
//! `FeatureControlManager.updateFeature`.

use std::rc::Rc;

use cluster::{Trigger, UpgradeError};
use context::Sharded;
use metadata::{FormatVersion, METADATA_SHARD};
use protocol::messages::update_features_request::FeatureUpdateKey;
use protocol::messages::update_features_response::UpdatableFeatureResult;
use protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};
use protocol::{ErrorCode, StrBytes};

use super::api_versions::features;
use crate::error_codes::KafkaCode;
use crate::request_context::{Operation, RequestContext};
use crate::shard::ApiShard;

/// The lowest and highest valid upgrade types.
const UPGRADE: i8 = 1;
const UNSAFE_DOWNGRADE: i8 = 3;
/// Last version whose response has a result per feature.
const RESULTS_TO: i16 = 1;
const ONLY_IN_KAFKA: [&str; 2] = ["kraft.version", "eligible.leader.replicas.version"];
const UNKNOWN: &str = "This cluster does not know the feature.";
const NO_UPGRADE: &str =
    "Kafka's feature levels need no upgrade here: Millrace follows millrace.format.version.";

/// Handles an UpdateFeatures request.
pub async fn handle(ctx: RequestContext, request: UpdateFeaturesRequest) -> UpdateFeaturesResponse {
    let cluster = match ctx.cluster(Operation::Alter) {
        Ok(cluster) => cluster,
        Err(denied) => {
            return UpdateFeaturesResponse::default()
                .with_error_code(denied.code().code())
                .with_error_message(denied.wire_message());
        }
    };
    let response = build_response(&request, ctx.version(), cluster.image().format_version());
    let updates = request.feature_updates.iter();
    let formats = updates.filter(|update| &*update.feature == FormatVersion::FEATURE);
    let level = formats.filter_map(|update| u8::try_from(update.max_version_level).ok()).max();
    let Some(level) = level.filter(|_| response.error_code == 0) else { return response };
    let trigger = Trigger::Request { validate_only: request.validate_only };
    let finalize = move |there: Rc<ApiShard>| async move {
        there.cluster.upgrades.finalize(FormatVersion(level), trigger).await
    };
    match cluster.shard().on(METADATA_SHARD, finalize).await {
        Ok(()) => response,
        Err(UpgradeError::Commit(error)) => failure(ErrorCode::NotController, &error.to_string()),
        Err(error) => {
            let name = FormatVersion::FEATURE;
            let reason = format!("Invalid update version {level} for feature {name}: {error}.");
            failure(ErrorCode::InvalidUpdateVersion, &reason)
        }
    }
}

fn failure(code: ErrorCode, reason: &str) -> UpdateFeaturesResponse {
    let message = format!(
        "The update failed for all features since the following feature had an error: {reason}"
    );
    UpdateFeaturesResponse::default()
        .with_error_code(code.code())
        .with_error_message(Some(StrBytes::from_string(message)))
}

/// The response if the upgrades that the request asks for succeed.
fn build_response(
    request: &UpdateFeaturesRequest,
    version: i16,
    format: FormatVersion,
) -> UpdateFeaturesResponse {
    let updates = &request.feature_updates;
    if let Some(reason) =
        updates.iter().find_map(|update| rejection_reason(update, version, format))
    {
        return failure(ErrorCode::InvalidUpdateVersion, &reason);
    }
    let result = |update: &FeatureUpdateKey| {
        UpdatableFeatureResult::default()
            .with_feature(update.feature.clone())
            .with_error_message(Some(StrBytes::from_static_str(ErrorCode::None.name())))
    };
    let results = match version <= RESULTS_TO {
        true => updates.iter().map(result).collect(),
        false => Vec::new(),
    };
    UpdateFeaturesResponse::default().with_error_message(None).with_results(results)
}

/// Why an update is rejected; `None` for the current level or a valid upgrade.
fn rejection_reason(
    update: &FeatureUpdateKey,
    version: i16,
    format: FormatVersion,
) -> Option<String> {
    let (name, level) = (&*update.feature, update.max_version_level);
    // Before version 1 a request only says whether it may be a downgrade.
    let is_known_kind = version == 0 || (UPGRADE..=UNSAFE_DOWNGRADE).contains(&update.upgrade_type);
    let known = features(format).into_iter().find(|feature| feature.name == name);
    let reason = match known {
        _ if !is_known_kind => "The controller does not support the given upgrade type.".to_owned(),
        _ if level < 0 => "A feature version cannot be less than 0.".to_owned(),
        None if ONLY_IN_KAFKA.contains(&name) => format!("{UNKNOWN} {NO_UPGRADE}"),
        None => UNKNOWN.to_owned(),
        Some(feature) if level == feature.finalized_level => return None,
        Some(feature) if name == FormatVersion::FEATURE => match level {
            _ if level < feature.finalized_level => "The format cannot be downgraded.".to_owned(),
            _ if level <= feature.max_level => return None,
            _ => format!("This node supports versions 1 to {}.", feature.max_level),
        },
        Some(feature) => {
            let fixed = feature.finalized_level;
            format!("This cluster supports only level {fixed} of the feature. {NO_UPGRADE}")
        }
    };
    Some(format!("Invalid update version {level} for feature {name}. {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn respond_to(
        feature: &'static str,
        level: i16,
        kind: i8,
        version: i16,
    ) -> UpdateFeaturesResponse {
        let update = FeatureUpdateKey::default()
            .with_feature(StrBytes::from_static_str(feature))
            .with_max_version_level(level)
            .with_upgrade_type(kind);
        let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
        build_response(&request, version, FormatVersion::V1)
    }

    #[test]
    fn only_the_finalized_level_is_accepted() {
        let level = features(FormatVersion::V1)[0].finalized_level;
        let taken = respond_to("metadata.version", level, UPGRADE, 1);
        assert_eq!((taken.error_code, taken.error_message, taken.results.len()), (0, None, 1));
        assert!(respond_to("metadata.version", level, UPGRADE, 2).results.is_empty());
        for (feature, level, kind) in [
            ("metadata.version", level - 1, UNSAFE_DOWNGRADE),
            ("metadata.version", level + 1, UPGRADE),
            ("metadata.version", level, 0),
            ("transaction.version", 2, UPGRADE),
            ("transaction.version", -1, UPGRADE),
        ] {
            let rejected = respond_to(feature, level, kind, 2);
            assert_eq!(rejected.error_code, ErrorCode::InvalidUpdateVersion.code(), "{feature}");
            let message = rejected.error_message.expect("the reason");
            assert!(message.contains(&format!("version {level} for feature {feature}")));
        }
    }

    #[test]
    fn a_misspelt_feature_is_not_reported_as_needing_no_upgrade() {
        let message = |name| respond_to(name, 1, UPGRADE, 2).error_message.expect("the reason");
        assert!(message("millrace.format.verison").ends_with(UNKNOWN));
        assert!(message("kraft.version").ends_with(NO_UPGRADE));
    }
}
