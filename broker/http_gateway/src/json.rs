//! Reads JSON one level at a time. What lies deeper stays text, and takes no memory.

use serde::de::Error;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::error::{GatewayError, Result};

/// serde quotes the input in its messages.
const MESSAGE_CHARS_MAX: usize = 300;

/// An integer. Confluent's proxy also accepts one in quotes, which scripts rely on.
#[derive(Clone, Copy)]
pub(crate) struct Integer(pub i32);

impl<'de> Deserialize<'de> for Integer {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Integer, D::Error> {
        let text = <&RawValue>::deserialize(from)?.get();
        let number = text.trim_matches('"').parse().map(Integer);
        number.map_err(|_| D::Error::custom(format_args!("{text:.40} is not a 32-bit integer")))
    }
}

/// The only value of a body.
pub(crate) fn document(text: &str) -> Result<&RawValue> {
    serde_json::from_str(text).map_err(not_json)
}

/// The values of a body that has one after the other.
pub(crate) fn documents(text: &str) -> impl Iterator<Item = Result<&RawValue>> {
    serde_json::Deserializer::from_str(text).into_iter::<&RawValue>().map(|it| it.map_err(not_json))
}

/// The fields of an object. serde alone would also take them from an array, by position.
pub(crate) fn object<'a, T: Deserialize<'a>>(value: &'a RawValue) -> Result<T> {
    if !value.get().starts_with('{') {
        return Err(GatewayError::invalid("expected a JSON object"));
    }
    serde_json::from_str(value.get()).map_err(|error| {
        // The position is not one in the body.
        let message = error.to_string();
        let reason = message.rsplit_once(" at line ").map_or(&*message, |(reason, _)| reason);
        GatewayError::Invalid(reason.chars().take(MESSAGE_CHARS_MAX).collect())
    })
}

/// The elements of the array in the field `name`; none if that is missing.
pub(crate) fn elements<'a>(
    name: &str,
    array: Option<&'a RawValue>,
) -> Result<impl Iterator<Item = &'a RawValue> + use<'a>> {
    let rest = array.map_or("[]", RawValue::get).strip_prefix('[');
    let mut rest = rest.ok_or_else(|| GatewayError::Invalid(format!("{name} must be an array")))?;
    // The array is valid JSON, so only its closing bracket is no value.
    Ok(std::iter::from_fn(move || {
        let mut values = serde_json::Deserializer::from_str(rest).into_iter::<&RawValue>();
        let element = values.next()?.ok()?;
        rest = rest[values.byte_offset()..].trim_ascii_start().trim_start_matches(',');
        Some(element)
    }))
}

/// Says where in the body an error is.
pub(crate) fn within(place: impl std::fmt::Display, error: GatewayError) -> GatewayError {
    match error {
        GatewayError::Invalid(reason) => GatewayError::Invalid(format!("{place}: {reason}")),
        other => other,
    }
}

fn not_json(error: serde_json::Error) -> GatewayError {
    GatewayError::Invalid(format!("the body is not valid JSON: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn elements_of(text: &str) -> Vec<&str> {
        elements("list", Some(document(text).unwrap())).unwrap().map(RawValue::get).collect()
    }

    #[test]
    fn every_element_of_an_array_is_found_with_its_exact_text() {
        assert!(elements_of("[ ]").is_empty());
        assert_eq!(
            elements_of("[1.10,null ,\r\n\"],\",[[]],{\"a\": [1, 2]},true,-0]"),
            ["1.10", "null", "\"],\"", "[[]]", "{\"a\": [1, 2]}", "true", "-0"]
        );
        assert!(elements("list", Some(document("{}").unwrap())).is_err());
    }
}
