//! Avro's `decimal` logical type as text, up to 38 digits. Larger ones stay bytes.

use super::types::Type;

const DIGITS_MAX: u64 = 38;

/// The precision and the scale, if the type is a decimal that fits an `i128`.
pub(super) fn digits_of(it: &Type) -> Option<(u32, usize)> {
    let number = |key| it.attributes.get(key).and_then(|value| value.as_u64());
    let (precision, scale) = (number("precision")?, number("scale").unwrap_or(0));
    let is_decimal = it.attributes.get("logicalType")? == "decimal";
    (is_decimal && precision <= DIGITS_MAX && scale <= precision)
        .then_some((precision as u32, scale as usize))
}

pub(super) fn to_text(bytes: &[u8], scale: usize) -> Option<String> {
    let sign = i128::from(*bytes.first()? as i8 >> 7);
    let append = |value: i128, byte: &u8| value.checked_mul(256)?.checked_add(i128::from(*byte));
    let unscaled = bytes.iter().try_fold(sign, append)?;
    let mut text = format!("{:0width$}", unscaled.unsigned_abs(), width = scale + 1);
    if scale > 0 {
        text.insert(text.len() - scale, '.');
    }
    Some(if unscaled < 0 { format!("-{text}") } else { text })
}

/// The two's complement in `size` bytes, or in as few as possible.
pub(super) fn from_text(
    text: &str,
    (precision, scale): (u32, usize),
    size: Option<usize>,
) -> Option<Vec<u8>> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let fraction = fraction.trim_end_matches('0');
    if fraction.len() > scale || !whole.ends_with(|c: char| c.is_ascii_digit()) {
        return None;
    }
    let unscaled: i128 = format!("{whole}{fraction:0<scale$}").parse().ok()?;
    if unscaled.unsigned_abs() >= 10_u128.pow(precision) {
        return None;
    }
    let needed = (128 - (unscaled ^ (unscaled >> 127)).leading_zeros() as usize) / 8 + 1;
    let size = size.unwrap_or(needed);
    let byte = |index: usize| (unscaled >> (8 * index).min(127)) as u8;
    (needed..=64).contains(&size).then(|| (0..size).rev().map(byte).collect())
}
