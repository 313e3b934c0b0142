//! Decimal numbers as text, and their conversion to floating point.

use std::fmt::{self, Display, LowerExp};
use std::str::FromStr;

/// The exact expansion of a double has at most this many significant digits.
const FLOAT_DIGITS_MAX: usize = 767;

/// A number of any size: `digits` times ten to the power of `exponent`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Exact {
    /// Never set for zero.
    pub is_negative: bool,
    /// Without leading zeros, so empty for zero.
    pub digits: String,
    pub exponent: i64,
}

impl Exact {
    /// Keeps trailing zeros, which state the scale.
    pub(crate) fn parse_with_scale(text: &str) -> Option<Exact> {
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = [whole, fraction].concat();
        if all.is_empty() || !all.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let exponent = i64::from(exponent.parse::<i32>().ok()?) - fraction.len() as i64;
        let digits = all.trim_start_matches('0').to_owned();
        Some(Exact { is_negative: text.starts_with('-') && !digits.is_empty(), digits, exponent })
    }

    /// The result is equal for all spellings of one value.
    pub(crate) fn parse(text: &str) -> Option<Exact> {
        let mut exact = Exact::parse_with_scale(text)?;
        let kept = exact.digits.trim_end_matches('0').len();
        let zeros = (exact.digits.len() - kept) as i64;
        exact.digits.truncate(kept);
        exact.exponent = if kept == 0 { 0 } else { exact.exponent + zeros };
        Some(exact)
    }

    pub(crate) fn to_integer(&self) -> Option<i128> {
        let factor = 10_i128.checked_pow(self.exponent.try_into().ok()?)?;
        let magnitude = self.magnitude()?.checked_mul(factor)?;
        Some(if self.is_negative { -magnitude } else { magnitude })
    }

    /// For numbers with the digits of a double or a 64-bit integer; false for longer ones.
    pub(crate) fn is_multiple_of(&self, factor: &Exact) -> bool {
        let divisor = factor.magnitude().filter(|it| (1..i128::MAX / 10).contains(it));
        let (Some(value), Some(divisor)) = (self.magnitude(), divisor) else { return false };
        // Further zeros add only factors of 2 and 5, of which the divisor has fewer than this.
        let zeros = (self.exponent - factor.exponent).min(i128::BITS.into());
        value == 0 || zeros >= 0 && (0..zeros).fold(value % divisor, |it, _| it * 10 % divisor) == 0
    }

    fn magnitude(&self) -> Option<i128> {
        if self.digits.is_empty() { Some(0) } else { self.digits.parse().ok() }
    }
}

impl Display for Exact {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.is_negative { "-" } else { "" };
        write!(out, "{sign}{:0>1}e{}", self.digits, self.exponent)
    }
}

/// The nearest `f32` or `f64`, unless the number is beyond the type's range.
pub(crate) fn nearest_float<F: Copy + FromStr + Into<f64>>(text: &str) -> Option<F> {
    text.parse::<F>().ok().filter(|nearest| (*nearest).into().is_finite())
}

/// The nearest `f32` or `f64`, if it has every digit of `text`: printing it with as many digits
/// gives the same number. So both take `0.1`, but an `f32` does not take `16777217`.
pub(crate) fn exact_float<F>(text: &str) -> Option<F>
where
    F: Copy + FromStr + Into<f64> + LowerExp,
{
    let (exact, nearest) = (Exact::parse(text)?, text.parse::<F>().ok()?);
    let is_same = |printed: String| Exact::parse(&printed).as_ref() == Some(&exact);
    let (wide, decimals) = (nearest.into(), exact.digits.len().clamp(1, FLOAT_DIGITS_MAX) - 1);
    // Next to a power of two, the shortest form is not always the rounded expansion.
    let is_kept = is_same(format!("{nearest:e}"))
        || is_same(format!("{wide:e}"))
        || is_same(format!("{wide:.decimals$e}"));
    is_kept.then_some(nearest)
}
