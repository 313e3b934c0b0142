//! Converts between Unix time and the `YYYYMMDDHHMMSSZ` text of ASN.1 times.

const DAY_SECONDS: i64 = 86_400;

/// Days from 1970-01-01 to the first day of a month.
fn days_until(year: i64, month: i64) -> i64 {
    const BEFORE_MONTH: [i64; 12] = [0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334];
    let leap_days = |year: i64| year / 4 - year / 100 + year / 400;
    let last_february = if month > 2 { year } else { year - 1 };
    let leap_days = leap_days(last_february) - leap_days(1969);
    (year - 1970) * 365 + leap_days + BEFORE_MONTH[month as usize - 1]
}

pub(crate) fn parse(text: &[u8]) -> Option<i64> {
    let digits = text.strip_suffix(b"Z").filter(|text| text.iter().all(u8::is_ascii_digit))?;
    let pair = |pair: &[u8]| pair.iter().fold(0, |sum, digit| sum * 10 + i64::from(digit - b'0'));
    if digits.len() != 14 {
        return None;
    }
    let (year, rest) = (pair(&digits[..4]), &digits[4..]);
    let [month, day, hour, minute, second] = [0, 2, 4, 6, 8].map(|at| pair(&rest[at..at + 2]));
    let is_valid = (1..=12).contains(&month) && (1..=31).contains(&day);
    (is_valid && hour < 24 && minute < 60 && second <= 60).then(|| {
        (days_until(year, month) + day - 1) * DAY_SECONDS + hour * 3600 + minute * 60 + second
    })
}

/// The GeneralizedTime text of a time from 1970 on.
pub(crate) fn format(seconds: i64) -> String {
    let (days, seconds) = (seconds.max(0) / DAY_SECONDS, seconds.max(0) % DAY_SECONDS);
    let mut year = 1970 + days / 366;
    while days_until(year + 1, 1) <= days {
        year += 1;
    }
    let month = (1..=12).rfind(|month| days_until(year, *month) <= days).unwrap_or(1);
    let day = days - days_until(year, month) + 1;
    let (hour, minute, second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    format!("{year:04}{month:02}{day:02}{hour:02}{minute:02}{second:02}Z")
}
