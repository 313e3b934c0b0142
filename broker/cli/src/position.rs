//! Positions in a log as users write them: `start`, `end`, an offset, a distance from the end, or
//! a time. Also durations.

use client::{ClientError, Consumer, Start, TopicOffsets};
use jiff::civil::{Date, DateTime};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Span, Timestamp};
use std::time::Duration;

const DURATION_SECONDS_MAX: f64 = 720.0 * 3600.0;

/// The forms of a position, for help pages.
pub const FORMS: &str = "start, end, an offset, -N (N offsets before the end), a time such as \
    2026-01-31T12:00:00+01:00 (UTC without an offset), an age such as -15m or '2d ago', or \
    @MILLISECONDS";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    At(Start),
    /// This many offsets before the end of each partition.
    BeforeEnd(i64),
}

impl Position {
    pub const END: Position = Position::At(Start::End);

    /// The offset at this position in each partition, between its start and end offsets.
    pub fn locate(
        self,
        consumer: &mut Consumer,
        topics: &[String],
        partition: Option<i32>,
    ) -> Result<TopicOffsets, ClientError> {
        let count = match self {
            Position::At(start) => return consumer.locate(topics, partition, start),
            Position::BeforeEnd(count) => count,
        };
        let mut offsets = consumer.locate(topics, partition, Start::Beginning)?;
        let ends = consumer.locate(topics, partition, Start::End)?;
        for (partition, offset) in &mut offsets {
            *offset = ends.get(partition).map_or(*offset, |end| (end - count).max(*offset));
        }
        Ok(offsets)
    }
}

pub fn parse(text: &str) -> Result<Position, String> {
    parse_at(text, Timestamp::now())
}

fn parse_at(text: &str, now: Timestamp) -> Result<Position, String> {
    let start = match (text, text.parse::<i64>()) {
        ("start" | "beginning" | "earliest", _) => Start::Beginning,
        ("end" | "latest", _) => Start::End,
        ("now", _) => Start::Time(now.as_millisecond()),
        (_, Ok(count)) if text.starts_with('-') => {
            return Ok(Position::BeforeEnd(count.saturating_neg()));
        }
        (_, Ok(offset)) => Start::Offset(offset),
        _ => match time(text, now).map(Timestamp::as_millisecond) {
            // ListOffsets gives negative times other meanings.
            Some(ms) => Start::Time(ms.max(0)),
            None => return Err(format!("write {FORMS}")),
        },
    };
    Ok(Position::At(start))
}

fn time(text: &str, now: Timestamp) -> Option<Timestamp> {
    if let Some(ms) = text.strip_prefix('@') {
        return Timestamp::from_millisecond(ms.parse().ok()?).ok();
    }
    if let Ok(age) = text.parse::<Span>() {
        // `+1h` would be in the future, so it is not an age.
        let then = now.to_zoned_datetime(TimeZone::UTC).checked_sub(age.abs()).ok()?;
        return (!text.starts_with('+')).then(|| then.timestamp());
    }
    if let Ok(time) = text.parse::<Timestamp>() {
        return Some(time);
    }
    let civil = text.parse::<DateTime>().or_else(|_| {
        // These also accept numbers without leading zeros.
        DateTime::strptime("%Y-%m-%dT%H:%M:%S", text.trim_end_matches('Z'))
            .or_else(|_| Date::strptime("%Y-%m-%d", text).map(DateTime::from))
    });
    TimeZone::UTC.to_timestamp(civil.ok()?).ok()
}

/// A time in milliseconds. An age is not accepted, because a repeated command must mean the same.
pub fn instant(text: &str) -> Result<i64, String> {
    let time = time(text, Timestamp::UNIX_EPOCH).filter(|_| text.parse::<Span>().is_err());
    let forms = "write a time such as 2026-01-31T12:00:00+01:00 (UTC without an offset), or \
                 @MILLISECONDS";
    time.map(Timestamp::as_millisecond).ok_or(forms.into())
}

/// A positive duration such as `500ms` or `1m30s`; a number alone is seconds.
pub fn duration(text: &str) -> Result<Duration, String> {
    let seconds =
        text.parse().ok().or_else(|| Some(text.parse::<SignedDuration>().ok()?.as_secs_f64()));
    let seconds = seconds.filter(|seconds| (0.001..=DURATION_SECONDS_MAX).contains(seconds));
    seconds
        .map(Duration::from_secs_f64)
        .ok_or("write a duration from 1ms to 720h, such as 10s".into())
}

pub fn now_ms() -> i64 {
    Timestamp::now().as_millisecond()
}

/// A time as RFC 3339 in UTC, or as `@MILLISECONDS` outside the years -9999 to 9999.
pub fn show(ms: i64) -> String {
    Timestamp::from_millisecond(ms).map_or_else(|_| format!("@{ms}"), |time| format!("{time:.3}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: i64 = 1_700_000_000_000;

    fn parse(text: &str) -> Result<Position, String> {
        parse_at(text, Timestamp::from_millisecond(NOW_MS).unwrap())
    }

    #[test]
    fn a_number_is_an_offset_or_with_a_minus_a_distance_from_the_end() {
        assert_eq!(parse("beginning"), Ok(Position::At(Start::Beginning)));
        assert_eq!(parse("17"), Ok(Position::At(Start::Offset(17))));
        assert_eq!(parse("-3"), Ok(Position::BeforeEnd(3)));
        assert_eq!(parse("-0"), Ok(Position::BeforeEnd(0)));
    }

    #[test]
    fn times_are_absolute_or_relative() {
        for (text, ms) in [
            ("2023-11-14T22:13:20Z", NOW_MS),
            ("2023-11-14 22:13:20", NOW_MS),
            ("2023-11-15T03:43:20.5+05:30", NOW_MS + 500),
            ("2024-02-29", 1_709_164_800_000),
            ("2024-2-29", 1_709_164_800_000),
            ("@5", 5),
            ("-15m", NOW_MS - 900_000),
            ("1h30m", NOW_MS - 5_400_000),
            ("2d ago", NOW_MS - 172_800_000),
            ("-100y", 0),
        ] {
            assert_eq!(parse(text), Ok(Position::At(Start::Time(ms))), "{text}");
        }
    }

    #[test]
    fn other_text_is_rejected() {
        for bad in [
            "soon",
            "+1h",
            "2024-13-01",
            "2023-02-29",
            "2024-01-00",
            "2024-01-01T25:00:00Z",
            "99999999999999-01-01",
            "01/02/2024",
            "",
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_duration_is_positive_and_bounded() {
        assert_eq!(["1.5", "1s500ms"].map(|it| duration(it).unwrap().as_millis()), [1500; 2]);
        assert!(["0", "-1s", "NaN", "1e99", "soon"].iter().all(|it| duration(it).is_err()));
    }

    #[test]
    fn a_formatted_time_parses_to_the_same_value() {
        for ms in [0, 951_782_400_000, 1_700_000_000_123, 4_107_542_399_999] {
            assert_eq!(parse(&show(ms)), Ok(Position::At(Start::Time(ms))), "{}", show(ms));
        }
        assert_eq!(show(NOW_MS), "2023-11-14T22:13:20.000Z");
        assert_eq!(show(i64::MAX), "@9223372036854775807");
    }
}
