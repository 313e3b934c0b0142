//! Durations and sizes with units, as in `retention.ms=7d`. They are converted here, because the
//! brokers, like Kafka's, take only numbers.

use anyhow::{Result, anyhow};
use config::KeyType;

const SECOND_US: u128 = 1_000_000;
const HOUR_US: u128 = 3600 * SECOND_US;

/// In microseconds. Case matters, so that `1M` is not taken for a minute.
const DURATIONS: [(&str, u128); 7] = [
    ("us", 1),
    ("ms", 1000),
    ("s", SECOND_US),
    ("m", 60 * SECOND_US),
    ("h", HOUR_US),
    ("d", 24 * HOUR_US),
    ("w", 7 * 24 * HOUR_US),
];

/// `1G` is missing on purpose: tools disagree on whether it is 10^9 or 2^30.
const SIZES: [(&str, u128); 9] = [
    ("b", 1),
    ("kb", 1000),
    ("mb", 1_000_000),
    ("gb", 1_000_000_000),
    ("tb", 1_000_000_000_000),
    ("kib", 1 << 10),
    ("mib", 1 << 20),
    ("gib", 1 << 30),
    ("tib", 1 << 40),
];

const SIZE_FORMS: &str = "a whole number of bytes, or a size such as 500MB or 1.5GiB";

/// What the number of a key counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unit {
    Bytes,
    /// With its name, and its length in microseconds.
    Time(&'static str, u128),
}

impl Unit {
    fn of_key(name: &str) -> Option<Unit> {
        let key = config::topic_key(name).or_else(|| config::key_without_prefix(name))?;
        if !matches!(key.key_type, KeyType::Short | KeyType::Int | KeyType::Long | KeyType::Double)
        {
            return None;
        }
        let sizes = [".buffer.size", ".receive.size", ".throttled.rate"];
        if sizes.iter().any(|ending| key.name.ends_with(*ending)) {
            return Some(Unit::Bytes);
        }
        key.name.rsplit('.').find_map(|word| match word {
            "bytes" => Some(Unit::Bytes),
            "us" => Some(Unit::Time("microseconds", 1)),
            "ms" | "millis" => Some(Unit::Time("milliseconds", 1000)),
            "seconds" | "secs" => Some(Unit::Time("seconds", SECOND_US)),
            "minutes" => Some(Unit::Time("minutes", 60 * SECOND_US)),
            "hours" => Some(Unit::Time("hours", HOUR_US)),
            _ => None,
        })
    }

    /// `None` unless the result is whole and fits Kafka's `long`.
    fn convert(self, text: &str) -> Option<u64> {
        let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
        let (mut rest, mut total) = (text, 0u128);
        while !rest.is_empty() {
            let (number, after) = rest.split_at(rest.find(|c: char| !is_numeric(c))?);
            let (suffix, after) = after.split_at(after.find(is_numeric).unwrap_or(after.len()));
            let (_, factor) = match self {
                Unit::Bytes => SIZES.iter().find(|it| it.0.eq_ignore_ascii_case(suffix.trim()))?,
                Unit::Time(..) => DURATIONS.iter().find(|it| it.0 == suffix.trim())?,
            };
            total = total.checked_add(multiply(number, *factor)?)?;
            rest = after;
        }
        let number = match self {
            Unit::Bytes => total,
            Unit::Time(_, length_us) => divide(total, length_us)?,
        };
        u64::try_from(i64::try_from(number).ok().filter(|_| !text.is_empty())?).ok()
    }
}

/// A decimal number times a factor, if that is whole.
fn multiply(number: &str, factor: u128) -> Option<u128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    divide(digits.checked_mul(factor)?, 10u128.checked_pow(fraction.len().try_into().ok()?)?)
}

fn divide(number: u128, divisor: u128) -> Option<u128> {
    number.is_multiple_of(divisor).then_some(number / divisor)
}

/// Replaces the durations and sizes among the values of topic or broker keys by numbers. The broker
/// validates all other values.
pub fn convert_configs(configs: &mut [(String, String)]) -> Result<()> {
    for (key, value) in configs {
        let has_unit = value.starts_with(|c: char| c.is_ascii_digit())
            && value.ends_with(|c: char| c.is_ascii_alphabetic());
        let Some(unit) = Unit::of_key(key).filter(|_| has_unit) else { continue };
        let number = unit.convert(value).ok_or_else(|| match unit {
            Unit::Bytes => anyhow!("{key}={value} is invalid; write {SIZE_FORMS}"),
            Unit::Time(name, _) => anyhow!(
                "{key}={value} is invalid; write a whole number of {name}, or a duration such as \
                 7d or 1h30m that equals one"
            ),
        })?;
        *value = number.to_string();
    }
    Ok(())
}

/// A size such as `10MiB` in bytes.
pub fn size(text: &str) -> Option<u64> {
    Unit::Bytes.convert(text)
}

/// A positive number of bytes, with or without a unit, that fits Kafka's `long`.
pub fn positive_bytes(text: &str) -> Result<u64, String> {
    let bytes = text.parse().ok().or_else(|| size(text));
    bytes
        .filter(|it| (1..=i64::MAX as u64).contains(it))
        .ok_or(format!("write {SIZE_FORMS}, above 0"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn convert(pair: &str) -> Result<String> {
        let mut configs = [crate::topic::pair(pair).unwrap()];
        convert_configs(&mut configs).map(|()| configs[0].1.clone())
    }

    #[test]
    fn a_duration_or_size_becomes_a_number_in_the_unit_of_its_key() {
        for (pair, number) in [
            ("retention.ms=7d", "604800000"),
            ("retention.ms=1h30m", "5400000"),
            ("retention.ms=1.5s", "1500"),
            ("log.retention.hours=2w", "336"),
            ("offsets.retention.minutes=1d", "1440"),
            ("retention.bytes=1.5GiB", "1610612736"),
            ("segment.bytes=100 mb", "100000000"),
            ("leader.replication.throttled.rate=1KiB", "1024"),
            ("listener.name.a.connections.max.reauth.ms=1m", "60000"),
        ] {
            assert_eq!(convert(pair).unwrap(), number, "{pair}");
        }
    }

    #[test]
    fn other_values_reach_the_broker_unchanged() {
        for pair in [
            "retention.ms=-1",
            "retention.ms=1000",
            "retention.ms=soon",
            "min.insync.replicas=2d",
            "ssl.key.password=7d",
            "unknown.ms=7d",
        ] {
            assert_eq!(convert(pair).unwrap(), pair.split_once('=').unwrap().1);
        }
    }

    #[test]
    fn nothing_is_rounded_or_guessed() {
        for pair in [
            "retention.ms=1M",
            "retention.ms=1GiB",
            "retention.ms=1.2.3s",
            "retention.ms=1500us",
            "retention.ms=99999999999999w",
            "retention.ms=999999999999999999999999999999999999w",
            "log.retention.hours=90m",
            "retention.bytes=1G",
            "retention.bytes=7d",
            "retention.bytes=0.5B",
        ] {
            assert!(convert(pair).unwrap_err().to_string().starts_with(pair), "{pair}");
        }
        assert_eq!([positive_bytes("5"), positive_bytes("5kB")], [Ok(5), Ok(5000)]);
        assert!(["", "0", "0MB", "-1", "MB"].iter().all(|it| positive_bytes(it).is_err()));
    }
}
