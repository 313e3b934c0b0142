//! Converts the numbers and strings of OTLP/JSON to their Protobuf form.
//!
//! An error is the description of what was expected.

use base64::Engine;
use base64::alphabet::{STANDARD, URL_SAFE};
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use encoding::varint;

use super::schema::Number;
use super::wire::put_varint;

/// A double holds every integer below this exactly.
const EXACT_DOUBLE_LIMIT: f64 = (1u64 << 53) as f64;
const ANY_PADDING: GeneralPurposeConfig =
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
static ALPHABETS: [GeneralPurpose; 2] =
    [GeneralPurpose::new(&STANDARD, ANY_PADDING), GeneralPurpose::new(&URL_SAFE, ANY_PADDING)];

/// Appends a number without a key. `json` is its source text, with or without quotes, because the
/// JSON parser may change the last digit of a double.
pub(super) fn put_number(out: &mut Vec<u8>, kind: Number, json: &str) -> Result<(), String> {
    let text = json.strip_prefix('"').and_then(|it| it.strip_suffix('"')).unwrap_or(json);
    match kind {
        Number::Bool => out.push(json.parse::<bool>().map_err(|_| "true or false")?.into()),
        Number::Int32 => put_varint(out, i64::from(integer::<i32>(text)?).cast_unsigned()),
        Number::Enum(prefix, words) => {
            let named =
                text.strip_prefix(prefix).and_then(|it| words.iter().position(|w| *w == it));
            let value = named.map_or_else(|| integer::<i32>(text), |at| Ok(at as i32));
            let value =
                value.map_err(|number| format!("{number} or a name such as {prefix}{}", words[1]));
            put_varint(out, i64::from(value?).cast_unsigned());
        }
        Number::Uint32 => put_varint(out, integer::<u32>(text)?.into()),
        Number::Sint32 => varint::write_i32(out, integer(text)?),
        Number::Int64 => put_varint(out, integer::<i64>(text)?.cast_unsigned()),
        Number::Uint64 => put_varint(out, integer(text)?),
        Number::Fixed32 => out.extend(integer::<u32>(text)?.to_le_bytes()),
        Number::Fixed64 => out.extend(integer::<u64>(text)?.to_le_bytes()),
        Number::Sfixed64 => out.extend(integer::<i64>(text)?.to_le_bytes()),
        Number::Double => out.extend(text.parse::<f64>().map_err(|_| "a number")?.to_le_bytes()),
    }
    Ok(())
}

/// Protobuf's JSON also allows `1.0` and `1e3` for an integer.
fn integer<T: TryFrom<i128>>(text: &str) -> Result<T, String> {
    let is_exact = |double: &f64| double.fract() == 0.0 && double.abs() < EXACT_DOUBLE_LIMIT;
    let of_double = || text.parse::<f64>().ok().filter(is_exact).map(|double| double as i128);
    let value = text.parse::<i128>().ok().or_else(of_double).and_then(|it| T::try_from(it).ok());
    value.ok_or_else(|| format!("an integer of type {}", std::any::type_name::<T>()))
}

/// Appends an id of `bytes` bytes, at most 16, or nothing for an empty string.
pub(super) fn put_id(out: &mut Vec<u8>, bytes: usize, hex: &str) -> Result<(), String> {
    let is_id = hex.len() == 2 * bytes && hex.bytes().all(|digit| digit.is_ascii_hexdigit());
    match u128::from_str_radix(hex, 16) {
        Ok(id) if is_id => out.extend_from_slice(&id.to_be_bytes()[size_of::<u128>() - bytes..]),
        _ if hex.is_empty() => {}
        _ => return Err(format!("{} hexadecimal digits", 2 * bytes)),
    }
    Ok(())
}

pub(super) fn put_base64(out: &mut Vec<u8>, text: &str) -> Result<(), String> {
    let alphabet = &ALPHABETS[usize::from(text.contains(['-', '_']))];
    alphabet.decode_vec(text, out).map_err(|_| "base64".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn number(kind: Number, json: &str) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        put_number(&mut out, kind, json).ok().map(|()| out)
    }

    #[test]
    fn integers_are_exact_with_or_without_quotes() {
        for json in ["18446744073709551615", "\"18446744073709551615\""] {
            assert_eq!(number(Number::Fixed64, json).unwrap(), [0xff; 8]);
        }
        assert_eq!(number(Number::Int32, "-1").unwrap(), [&[0xff; 9][..], &[1]].concat());
        assert_eq!(number(Number::Sint32, "-2").unwrap(), [3]);
        assert_eq!(number(Number::Uint32, "3e2").unwrap(), [0xac, 2]);
        for json in ["18446744073709551616", "-1", "1.5", "9007199254740993.0", "\"\"", "[1]"] {
            assert_eq!(number(Number::Uint64, json), None, "{json}");
        }
        assert_eq!(number(Number::Int32, "2147483648"), None);
    }

    #[test]
    fn doubles_keep_every_bit() {
        for (json, double) in [
            ("0.30000000000000004", 0.1 + 0.2),
            ("2.2250738585072014e-308", f64::MIN_POSITIVE),
            ("-0", -0.0),
            ("\"-Infinity\"", f64::NEG_INFINITY),
            ("\"NaN\"", f64::NAN),
        ] {
            assert_eq!(number(Number::Double, json).unwrap(), double.to_le_bytes(), "{json}");
        }
    }

    #[test]
    fn ids_are_hexadecimal_and_other_bytes_are_base64() {
        let mut out = Vec::new();
        put_id(&mut out, 8, "").unwrap();
        put_id(&mut out, 8, "000102030405aAFf").unwrap();
        put_base64(&mut out, "+/8=").unwrap();
        put_base64(&mut out, "-_8").unwrap();
        assert_eq!(out, [0, 1, 2, 3, 4, 5, 0xaa, 0xff, 0xfb, 0xff, 0xfb, 0xff]);
        for hex in ["01", "+00102030405aaff", "AAECAwQFqv8="] {
            assert_eq!(put_id(&mut out, 8, hex).unwrap_err(), "16 hexadecimal digits");
        }
    }
}
