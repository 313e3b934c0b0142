//! Client metrics subscriptions (KIP-714) as configs. The `telemetry` crate applies them.
//!
//! Source: Kafka's `ClientMetricsConfigs`. An invalid selector is INVALID_CONFIG; any other error
//! is INVALID_REQUEST.

use std::collections::BTreeMap;

use bounded_regex::syntax::ast::parse::Parser;
use config::{AlterOp, Alteration, InvalidConfig, KeyFormat};
use metadata::Image;
use protocol::ErrorCode;
use telemetry::selector_pattern;

use super::api_error::ApiError;
use super::overrides::check_key_format;

const INTERVAL: &str = "interval.ms";
const MATCH: &str = "match";
const METRICS: &str = "metrics";
const INTERVAL_MS: std::ops::RangeInclusive<i32> = 100..=3_600_000;
const SELECTOR_BYTES_MAX: usize = 64 << 10;

/// Each key with its default, the wire code of its type, and the format version that it needs.
pub(super) const KEYS: [(&str, &str, i8, KeyFormat); 3] = [
    (INTERVAL, "300000", 3, KeyFormat::V1),
    (MATCH, "", 7, KeyFormat::V1),
    (METRICS, "", 7, KeyFormat::V1),
];

/// The config source reported for a value that was set.
pub(super) const SOURCE: i8 = 7;

/// Applies and validates the alterations. These keys do not support APPEND or SUBTRACT.
pub(super) fn altered(
    stored: &BTreeMap<String, String>,
    alterations: &[Alteration],
) -> Result<BTreeMap<String, String>, ApiError> {
    let mut after = stored.clone();
    for Alteration { name, op, value } in alterations {
        match (op, value) {
            (AlterOp::Delete, _) => drop(after.remove(name)),
            (_, None) => {
                let message = format!("Null value not supported for : {name}");
                return Err(ApiError::invalid_request(message));
            }
            (_, Some(value)) => drop(after.insert(name.clone(), value.clone())),
        }
    }
    check(&after)?;
    Ok(after)
}

/// Whether the finalized format version allows these values.
pub(super) fn check_format(
    image: &Image,
    values: &BTreeMap<String, String>,
) -> Result<(), InvalidConfig> {
    let mut set = KEYS.into_iter().filter(|(name, ..)| values.contains_key(*name));
    set.try_for_each(|(name, .., format)| check_key_format(image, name, format))
}

/// Checks a whole map.
pub(super) fn check(values: &BTreeMap<String, String>) -> Result<(), ApiError> {
    for (name, value) in values {
        if KEYS.iter().all(|(key, ..)| key != name) {
            let message = format!("Unknown client metrics configuration: {name}");
            return Err(ApiError::invalid_request(message));
        }
        if name == INTERVAL {
            check_interval(value)?;
        } else if name == MATCH {
            value.split(',').filter(|s| !s.is_empty()).try_for_each(check_selector)?;
        }
    }
    Ok(())
}

fn check_interval(value: &str) -> Result<(), ApiError> {
    match value.trim().parse::<i32>() {
        Ok(ms) if INTERVAL_MS.contains(&ms) => Ok(()),
        _ => Err(ApiError::invalid_request(format!(
            "Invalid value {value} for {INTERVAL}, interval must be between 100 and 3600000 \
             (1 hour)"
        ))),
    }
}

fn check_selector(selector: &str) -> Result<(), ApiError> {
    let invalid = |message: String| Err(ApiError::new(ErrorCode::InvalidConfig, message));
    match selector_pattern(selector) {
        Some(pattern) => {
            let long = pattern.len() > SELECTOR_BYTES_MAX;
            // Parsed but not compiled: this runs while the metadata is locked.
            match !long && Parser::new().parse(pattern.trim()).is_ok() {
                true => Ok(()),
                false => invalid(format!("Illegal regular expression in {selector}")),
            }
        }
        None => invalid(format!("Illegal client matching pattern: {selector}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(name: &str, value: &str) -> Result<BTreeMap<String, String>, ApiError> {
        let alteration =
            Alteration { name: name.into(), op: AlterOp::Set, value: Some(value.into()) };
        altered(&BTreeMap::new(), &[alteration])
    }

    #[test]
    fn values_are_validated_as_in_kafka() {
        for (name, value) in [
            (INTERVAL, "1000"),
            (METRICS, "*"),
            (METRICS, "org.apache."),
            (MATCH, "client_id=a.*,client_software_name=x"),
        ] {
            assert_eq!(set(name, value).unwrap()[name], value);
        }
        for (name, value, error) in [
            (INTERVAL, "99", ErrorCode::InvalidRequest),
            (INTERVAL, "3600001", ErrorCode::InvalidRequest),
            ("x", "y", ErrorCode::InvalidRequest),
            (MATCH, "foo=a", ErrorCode::InvalidConfig),
            (MATCH, "client_id", ErrorCode::InvalidConfig),
            (MATCH, "client_id=[", ErrorCode::InvalidConfig),
        ] {
            assert_eq!(set(name, value).unwrap_err().error, error, "{name}={value}");
        }
    }
}
