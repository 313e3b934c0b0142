//! What one field is compared with. The literal decides how: as a number, or as bytes.

use std::cmp::Ordering;

use bounded_regex::Dfa;
use serde_json::Value;

use crate::decimal::Decimal;

pub(crate) enum Comparison {
    /// Holds for every field that is present and not null.
    Exists,
    /// Holds if the function accepts the order of the field relative to the literal.
    Order(fn(Ordering) -> bool, Literal),
    Pattern(Box<Dfa>),
}

pub(crate) enum Literal {
    Text(String),
    Number {
        exact: Decimal,
        /// The literal as the JSON parser rounds it, so that it equals the same digits in a record.
        rounded: Option<Decimal>,
    },
}

impl Literal {
    /// A word without quotes is a number if it looks like one.
    pub(crate) fn of_word(word: &str) -> Literal {
        let Some(exact) = Decimal::parse(word.as_bytes()) else {
            return Literal::Text(word.to_owned());
        };
        let rounded = serde_json::from_str::<Value>(word).ok();
        let rounded = rounded.and_then(|it| Decimal::parse(it.to_string().as_bytes()));
        Literal::Number { exact, rounded }
    }
}

impl Comparison {
    pub(crate) fn holds_for_bytes(&self, field: &[u8]) -> bool {
        match self {
            Comparison::Exists => true,
            Comparison::Order(accepts, Literal::Text(text)) => accepts(field.cmp(text.as_bytes())),
            Comparison::Order(accepts, Literal::Number { exact, .. }) => {
                Decimal::parse(field).is_some_and(|number| accepts(number.compare(exact)))
            }
            Comparison::Pattern(pattern) => pattern.is_match(field),
        }
    }

    pub(crate) fn holds_for_json(&self, field: &Value) -> bool {
        match (self, field) {
            (_, Value::Null) => false,
            (Comparison::Exists, _) => true,
            (_, Value::String(text)) => self.holds_for_bytes(text.as_bytes()),
            (
                Comparison::Order(accepts, Literal::Number { rounded: Some(rounded), .. }),
                Value::Number(number),
            ) if number.is_f64() => Decimal::parse(number.to_string().as_bytes())
                .is_some_and(|number| accepts(number.compare(rounded))),
            _ => self.holds_for_bytes(field.to_string().as_bytes()),
        }
    }
}
