//! Times as users write them, in every command.
//!
//! No part of the text is ignored. A form with two plausible meanings is rejected, and the message
//! spells both. Every time that Millrace prints is accepted.

use jiff::civil::{Date, DateTime, Time};
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp, ZonedDateTime};
use std::ops::Range;

/// Seconds since the epoch from 2001 to 2100.
const PLAUSIBLE_SECONDS: Range<i64> = 1_000_000_000..4_102_444_800;
/// The suffixes of `@NUMBER`, each with its count in a second.
const UNITS: [(&str, i64); 4] = [("ms", 1_000), ("us", 1_000_000), ("ns", 1_000_000_000), ("s", 1)];

#[derive(Debug, PartialEq, Eq)]
pub enum TimeError {
    /// The text is no time.
    Unknown,
    /// With a message that spells each meaning.
    Ambiguous(String),
}

impl TimeError {
    /// `forms` lists what the option accepts.
    pub fn into_message(self, forms: &str) -> String {
        match self {
            TimeError::Unknown => format!("write {forms}"),
            TimeError::Ambiguous(message) => message,
        }
    }
}

/// An age or an absolute time, in milliseconds.
pub fn parse(text: &str, now: Timestamp) -> Result<i64, TimeError> {
    if let Some(time) = time_of_day(text) {
        let (today, h, m, s) = (now.strftime("%F"), time.hour(), time.minute(), time.second());
        return Err(TimeError::Ambiguous(format!(
            "write {today}T{time}Z for that time today in UTC, or -{h}h{m}m{s}s for an age"
        )));
    }
    let Ok(age) = text.parse::<Span>() else { return absolute(text) };
    // `+1h` would be in the future, and `1d 09:30:00` may be yesterday morning.
    let is_clock = text.contains(':') && (age.is_positive() || text.contains(['d', 'w', 'm', 'y']));
    let then = now.to_zoned_datetime(TimeZone::UTC).checked_sub(age.abs()).ok();
    let then = then.filter(|_| !text.starts_with('+') && !is_clock);
    then.map(|then| then.timestamp().as_millisecond()).ok_or(TimeError::Unknown)
}

fn time_of_day(text: &str) -> Option<Time> {
    let formats = ["%H:%M:%S%.f", "%H:%M"];
    formats.into_iter().find_map(|format| Time::strptime(format, text.replace(',', ".")).ok())
}

/// A time that means the same whenever it is read, in milliseconds.
pub fn absolute(text: &str) -> Result<i64, TimeError> {
    match text.strip_prefix('@') {
        Some(number) => since_epoch(number),
        None => calendar(text).map(Timestamp::as_millisecond).ok_or(TimeError::Unknown),
    }
}

fn since_epoch(text: &str) -> Result<i64, TimeError> {
    let with_unit = |(unit, per_second)| to_ms(text.strip_suffix(unit)?.parse().ok()?, per_second);
    let Ok(number) = text.parse::<i64>() else {
        return UNITS.into_iter().find_map(with_unit).ok_or(TimeError::Unknown);
    };
    match in_other_unit(number) {
        None => Ok(number),
        Some((unit, ms)) => Err(TimeError::Ambiguous(format!(
            "write @{number}{unit} for {}, or @{number}ms for milliseconds",
            show(ms)
        ))),
    }
}

fn to_ms(count: i64, per_second: i64) -> Option<i64> {
    (i128::from(count) * 1_000 / i128::from(per_second)).try_into().ok()
}

/// The unit in which a number is a time of this century, and that time in milliseconds.
fn plausible_unit(number: i64) -> Option<(&'static str, i64)> {
    let is_plausible =
        |(_, per_second): &(_, i64)| PLAUSIBLE_SECONDS.contains(&(number / per_second));
    let (unit, per_second) = UNITS.into_iter().find(is_plausible)?;
    Some((unit, to_ms(number, per_second)?))
}

/// The unit and the time of a number that is given as milliseconds, but plausible only in another unit.
pub fn in_other_unit(number: i64) -> Option<(&'static str, i64)> {
    plausible_unit(number).filter(|(unit, _)| *unit != "ms")
}

/// The time that a bare number may stand for: since the epoch, or a date such as 20260131.
pub fn resembled_by(number: i64) -> Option<i64> {
    let date = || {
        absolute(&number.to_string()).ok().filter(|ms| PLAUSIBLE_SECONDS.contains(&(ms / 1_000)))
    };
    plausible_unit(number).map(|(_, ms)| ms).or_else(date)
}

fn calendar(text: &str) -> Option<Timestamp> {
    // Only this type applies a zone's name, and checks it against an offset.
    if text.contains('[') {
        let zoned = text.parse::<ZonedDateTime>().ok().filter(|_| !text.contains('='));
        return zoned.map(|zoned| zoned.timestamp());
    }
    // The console writes the zone as `UTC` or `UTC+05:30`.
    let text = match text.split_once(" UTC") {
        Some((time, "")) => format!("{time}Z"),
        Some((time, offset)) if offset.starts_with(['+', '-']) => format!("{time}{offset}"),
        _ => text.to_owned(),
    };
    if let Ok(time) = text.parse::<Timestamp>() {
        return Some(time);
    }
    let civil = text.parse::<DateTime>().ok().or_else(|| {
        // These also accept numbers without leading zeros, and would take `26-01-31` as the year 26.
        let lenient =
            DateTime::strptime("%Y-%m-%dT%H:%M:%S", text.strip_suffix('Z').unwrap_or(&text))
                .or_else(|_| Date::strptime("%Y-%m-%d", &text).map(DateTime::from));
        lenient.ok().filter(|civil| civil.year() >= 1_000)
    });
    TimeZone::UTC.to_timestamp(civil?).ok()
}

/// A time as RFC 3339 in UTC, or as `@MILLISECONDS` outside the years -9999 to 9999.
pub fn show(ms: i64) -> String {
    Timestamp::from_millisecond(ms).map_or_else(|_| format!("@{ms}"), |time| format!("{time:.3}"))
}
