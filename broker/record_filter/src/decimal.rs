//! Numbers of any precision. Order ids and prices have more digits than a double holds, and JSON
//! often carries them as strings.

use std::cmp::Ordering;

/// The number `sign * 0.DIGITS * 10^exponent`. Equal numbers have equal fields.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Decimal {
    /// -1, 0 or 1.
    sign: i8,
    exponent: i64,
    /// ASCII, without leading and trailing zeros.
    digits: Vec<u8>,
}

impl Decimal {
    /// Reads forms such as `7`, `-0.25` and `1.5e9`.
    pub(crate) fn parse(text: &[u8]) -> Option<Decimal> {
        let text = str::from_utf8(text).ok()?;
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let exponent = i64::from(exponent.parse::<i32>().ok()?);
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = || whole.bytes().chain(fraction.bytes());
        if all().next().is_none() || !all().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let mut digits: Vec<u8> = all().skip_while(|digit| *digit == b'0').collect();
        let exponent = exponent + digits.len() as i64 - fraction.len() as i64;
        while digits.pop_if(|digit| *digit == b'0').is_some() {}
        if digits.is_empty() {
            return Some(Decimal { sign: 0, exponent: 0, digits });
        }
        Some(Decimal { sign: if text.starts_with('-') { -1 } else { 1 }, exponent, digits })
    }

    pub(crate) fn compare(&self, other: &Decimal) -> Ordering {
        let magnitude = (self.exponent, &self.digits).cmp(&(other.exponent, &other.digits));
        self.sign.cmp(&other.sign).then(if self.sign < 0 { magnitude.reverse() } else { magnitude })
    }
}

#[cfg(test)]
mod tests {
    use super::Decimal;

    #[test]
    fn numbers_are_ordered_by_value_in_every_notation() {
        let ascending = [
            "-1e30",
            "-10 -10.0 -1e1",
            "-9.5",
            "-0.001",
            "0 -0 0.00 0e9",
            "0.001 1E-3 .001",
            "0.01",
            "7 007 +7 7. 0.7e+1",
            "9007199254740992",
            "9007199254740993",
            "1e2147483647",
        ];
        let ranked = ascending.iter().enumerate();
        let all: Vec<_> =
            ranked.flat_map(|(rank, it)| it.split(' ').map(move |it| (rank, it))).collect();
        let parse = |text: &str| Decimal::parse(text.as_bytes()).unwrap();
        for (left_rank, left) in &all {
            for (right_rank, right) in &all {
                let order = parse(left).compare(&parse(right));
                assert_eq!(order, left_rank.cmp(right_rank), "{left} {right}");
            }
        }
    }

    #[test]
    fn other_text_is_not_a_number() {
        for text in ["", "-", ".", "e5", "1e", "1.2.3", "--1", " 1", "0x1", "NaN", "1e99999999999"]
        {
            assert_eq!(Decimal::parse(text.as_bytes()), None, "{text}");
        }
    }
}
