//! Avro's logical types `decimal` and `big-decimal` as text. Both store the digits without the
//! point, as a big-endian integer in two's complement.

use std::fmt::{self, Display};

use super::types::{Kind, Type};
use crate::error::RecordError;
use crate::json_value::Json;
use crate::limits::DECIMAL_DIGITS_MAX;
use crate::number::Exact;
use crate::wire::{read_varint, write_varint};

const TOO_LONG: RecordError =
    RecordError::Limit { what: "the number of digits of a decimal", max: DECIMAL_DIGITS_MAX };
/// Conversions work on this many digits at a time.
const GROUP_DIGITS: usize = 16;

#[derive(Clone, Copy)]
pub(super) enum Decimal {
    Scaled {
        precision: Option<usize>,
        scale: i32,
    },
    /// Each value has its own scale, after its digits.
    Big,
}

impl Decimal {
    /// The specification ignores a decimal whose precision is missing or less than its scale.
    /// Kafka Connect still reads one, and would take the characters of `19.99` for an integer.
    pub(super) fn of(it: &Type) -> Option<Decimal> {
        let integer = |json: &Json| {
            json.as_integer().or_else(|| json.as_str().filter(|it| it.len() < 10)?.parse().ok())
        };
        match (it.attributes.get("logicalType")?.as_str()?, &it.kind) {
            ("decimal", Kind::Bytes | Kind::Fixed(_)) => {
                let precision = it.attributes.get("precision").and_then(integer);
                let scale = it.attributes.get("scale").filter(|it| **it != Json::Null);
                Some(Decimal::Scaled {
                    precision: precision.filter(|it| *it > 0).map(|it: i32| it as usize),
                    scale: scale.map_or(Some(0), integer)?,
                })
            }
            ("big-decimal", Kind::Bytes) => Some(Decimal::Big),
            _ => None,
        }
    }

    pub(super) fn decode(self, mut bytes: &[u8]) -> Result<String, RecordError> {
        let (unscaled, scale) = match self {
            Decimal::Scaled { scale, .. } => (bytes, i64::from(scale)),
            Decimal::Big => {
                let size = usize::try_from(read_varint(&mut bytes)?).ok();
                let unscaled = size.and_then(|size| bytes.split_off(..size));
                (unscaled.ok_or(RecordError::Truncated)?, read_varint(&mut bytes)?)
            }
        };
        let places = usize::try_from(scale.unsigned_abs()).ok();
        let places = places.filter(|places| *places <= DECIMAL_DIGITS_MAX).ok_or(TOO_LONG)?;
        let (sign, digits) = to_digits(unscaled)?;
        Ok(match scale {
            0 => format!("{sign}{digits:0>1}"),
            ..0 => format!("{sign}{digits:0>1}E+{places}"),
            _ => {
                let digits = format!("{digits:0>width$}", width = places + 1);
                let (whole, fraction) = digits.split_at(digits.len() - places);
                format!("{sign}{whole}.{fraction}")
            }
        })
    }

    /// The value in at least `size` bytes. `None` if it is no number, or would lose a digit.
    pub(super) fn encode(self, text: &str, size: usize) -> Result<Option<Vec<u8>>, RecordError> {
        let (exact, precision, scale) = match (self, Exact::parse_with_scale(text)) {
            (_, None) => return Ok(None),
            (Decimal::Big, Some(exact)) => (Some(exact.clone()), None, -exact.exponent),
            (Decimal::Scaled { precision, scale }, _) => {
                (Exact::parse(text), precision, scale.into())
            }
        };
        let Some(Exact { is_negative, digits, exponent }) = exact else { return Ok(None) };
        let zeros = if digits.is_empty() { 0 } else { exponent + scale };
        let fits = |zeros: &usize| precision.is_none_or(|it| digits.len() + zeros <= it);
        let Some(zeros) = usize::try_from(zeros).ok().filter(fits) else { return Ok(None) };
        if (digits.len() + zeros).max(scale.unsigned_abs() as usize) > DECIMAL_DIGITS_MAX {
            return Err(TOO_LONG);
        }
        let unscaled = from_digits(is_negative, &(digits + &"0".repeat(zeros)), size);
        let Decimal::Big = self else { return Ok(Some(unscaled)) };
        let mut bytes = Vec::new();
        write_varint(&mut bytes, unscaled.len() as i64);
        bytes.extend(unscaled);
        write_varint(&mut bytes, scale);
        Ok(Some(bytes))
    }
}

impl Display for Decimal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Decimal::Scaled { precision: Some(precision), scale } => {
                write!(out, "a decimal with precision {precision} and scale {scale}")
            }
            Decimal::Scaled { precision: None, scale } => {
                write!(out, "a decimal with scale {scale}")
            }
            Decimal::Big => write!(out, "a decimal"),
        }
    }
}

/// The sign, and the digits without leading zeros.
fn to_digits(bytes: &[u8]) -> Result<(&'static str, String), RecordError> {
    let is_negative = bytes.first().is_some_and(|byte| *byte >= 0x80);
    let mut magnitude = bytes.to_vec();
    if is_negative {
        negate(&mut magnitude);
    }
    let (mut rest, mut groups) = (&mut magnitude[..], Vec::new());
    while let Some(start) = rest.iter().position(|byte| *byte != 0) {
        rest = &mut rest[start..];
        // A byte holds more than two digits.
        if rest.len() > DECIMAL_DIGITS_MAX / 2 {
            return Err(TOO_LONG);
        }
        let (mut remainder, divisor) = (0, 10_u64.pow(GROUP_DIGITS as u32));
        for byte in rest.iter_mut() {
            let value = remainder << 8 | u64::from(*byte);
            (*byte, remainder) = ((value / divisor) as u8, value % divisor);
        }
        groups.push(format!("{remainder:0GROUP_DIGITS$}"));
    }
    groups.reverse();
    let digits = groups.concat().trim_start_matches('0').to_owned();
    if digits.len() > DECIMAL_DIGITS_MAX {
        return Err(TOO_LONG);
    }
    Ok((if is_negative { "-" } else { "" }, digits))
}

/// As few bytes as possible, but at least `size`.
fn from_digits(is_negative: bool, digits: &str, size: usize) -> Vec<u8> {
    let mut bytes = vec![0; digits.len() / 2 + 2];
    for group in digits.as_bytes().chunks(GROUP_DIGITS) {
        let factor = 10_u64.pow(group.len() as u32);
        let mut carry = group.iter().fold(0, |sum, digit| sum * 10 + u64::from(digit - b'0'));
        for byte in bytes.iter_mut().rev() {
            carry += u64::from(*byte) * factor;
            (*byte, carry) = (carry as u8, carry >> 8);
        }
    }
    if is_negative {
        negate(&mut bytes);
    }
    let sign = bytes[0];
    let repeats_sign = |pair: &&[u8]| pair[0] == sign && (pair[1] >= 0x80) == is_negative;
    let needed = &bytes[bytes.windows(2).take_while(repeats_sign).count()..];
    [&vec![sign; size.saturating_sub(needed.len())], needed].concat()
}

fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(carry.into());
    }
}
