//! A parsed filter, and its evaluation.

use std::cell::{Cell, OnceCell};
use std::collections::BTreeSet;

use crate::comparison::Comparison;
use crate::content::Content;
use crate::error::FilterError;
use crate::json::Json;
use crate::path::{self, Step};
use crate::{fix, parser};

/// The name and the value of a header.
pub type Header<'a> = (&'a [u8], Option<&'a [u8]>);

/// What a filter sees. The caller first converts a key or value that has a schema to JSON.
#[derive(Clone, Copy, Debug)]
pub struct Record<'a> {
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: &'a [Header<'a>],
}

/// What a filter makes of a record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    pub is_match: bool,
    /// The condition needed fields of a key or value that is not in their format, JSON or FIX.
    /// They counted as missing, so `is_match` may not be what the user wants.
    pub is_unparsed: bool,
}

/// A condition on records.
pub struct Filter {
    text: String,
    condition: Condition,
    fields: BTreeSet<String>,
}

pub(crate) enum Condition {
    Any(Vec<Condition>),
    All(Vec<Condition>),
    Not(Box<Condition>),
    Compare(Field, Comparison),
}

pub(crate) enum Field {
    Key(Vec<Step>),
    Value(Vec<Step>),
    Header(String),
    FixTag(u32),
}

impl Filter {
    /// Parses a filter and compiles its regular expressions.
    ///
    /// # Errors
    /// If the text is malformed or exceeds a limit.
    pub fn parse(text: &str) -> Result<Filter, FilterError> {
        let (condition, fields) = parser::parse(text)?;
        Ok(Filter { text: text.to_owned(), condition, fields })
    }

    /// The fields that the condition names, as they are written. Each is itself a filter, for the
    /// records that have it.
    pub fn fields(&self) -> impl Iterator<Item = &str> {
        self.fields.iter().map(String::as_str)
    }

    /// Whether the record meets the condition.
    pub fn matches(&self, record: Record<'_>) -> bool {
        self.check(record).is_match
    }

    /// Like [`Filter::matches`], for a caller that reports the records that cannot be parsed.
    pub fn check(&self, record: Record<'_>) -> Verdict {
        let part = |bytes| Part { bytes, content: OnceCell::new(), is_parsed: Cell::new(None) };
        let (key, value) = (part(record.key), part(record.value));
        let is_match = self.condition.holds(&key, &value, record.headers);
        Verdict { is_match, is_unparsed: key.is_unparsed() || value.is_unparsed() }
    }
}

impl std::fmt::Debug for Filter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Filter").field(&self.text).finish()
    }
}

impl Condition {
    fn holds(&self, key: &Part<'_>, value: &Part<'_>, headers: &[Header<'_>]) -> bool {
        match self {
            Condition::Any(all) => all.iter().any(|it| it.holds(key, value, headers)),
            Condition::All(all) => all.iter().all(|it| it.holds(key, value, headers)),
            Condition::Not(condition) => !condition.holds(key, value, headers),
            Condition::Compare(Field::Key(path), comparison) => key.has(path, comparison),
            Condition::Compare(Field::Value(path), comparison) => value.has(path, comparison),
            Condition::Compare(Field::FixTag(tag), comparison) => value.has_tag(*tag, comparison),
            Condition::Compare(Field::Header(name), comparison) => {
                let named = headers.iter().filter(|(it, _)| *it == name.as_bytes());
                named.filter_map(|(_, bytes)| *bytes).any(|bytes| comparison.holds_for_bytes(bytes))
            }
        }
    }
}

/// A key or a value, which is parsed at most once.
struct Part<'a> {
    bytes: Option<&'a [u8]>,
    content: OnceCell<Content<'a>>,
    /// Whether it is in any of the formats that were needed. `None` until one is.
    is_parsed: Cell<Option<bool>>,
}

impl<'a> Part<'a> {
    fn has(&self, path: &[Step], comparison: &Comparison) -> bool {
        let Some(bytes) = self.bytes else { return false };
        if path.is_empty() {
            // A string that was decoded with a schema has JSON's quotes, which are not part of it.
            return match bytes.starts_with(b"\"").then(|| self.content()) {
                Some(Content::Json(document)) => comparison.holds_for_json(document.root()),
                _ => comparison.holds_for_bytes(bytes),
            };
        }
        let holds = |json: Json<'_>| comparison.holds_for_json(json);
        self.note(match self.content() {
            Content::Json(document) => Some(path::any_at(document.root(), path, &holds)),
            Content::Fix(_) | Content::Opaque => None,
        })
    }

    fn has_tag(&self, tag: u32, comparison: &Comparison) -> bool {
        let holds = |mut fields: fix::Reader<'_>, bytes: &[u8]| {
            fields.any(|it| it.tag == Some(tag) && comparison.holds_for_bytes(&bytes[it.value]))
        };
        self.note(match self.content() {
            Content::Fix(fields) => self.bytes.map(|bytes| holds(fields.clone(), bytes)),
            Content::Json(document) => {
                let strings = document.all().filter_map(Json::string);
                strings.filter_map(|it| Some(holds(fix::Reader::new(&it)?, &it))).max()
            }
            Content::Opaque => None,
        })
    }

    fn content(&self) -> &Content<'a> {
        self.content.get_or_init(|| Content::of(self.bytes.unwrap_or_default()))
    }

    /// `holds` is `None` if the part is not in the format of the comparison's field.
    fn note(&self, holds: Option<bool>) -> bool {
        self.is_parsed.set(self.is_parsed.get().max(Some(holds.is_some())));
        holds == Some(true)
    }

    /// A tombstone or an empty value has nothing to parse.
    fn is_unparsed(&self) -> bool {
        self.is_parsed.get() == Some(false) && self.bytes.is_some_and(|it| !it.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORDER: &str = r#"{"symbol": "AAPL", "price": 101.50, "id": 9007199254740993, "open": true,
        "qty": "12345678901234567890123", "note": null, "a.b c": "it's", "größe": 3,
        "rate": 0.12345678901234567890, "legs": [{"side": "buy"}, {"side": "sell"}]}"#;

    fn assert_filters(record: Record<'_>, matching: &[&str], others: &[&str]) {
        for (filters, expected) in [(matching, true), (others, false)] {
            for text in filters {
                assert_eq!(Filter::parse(text).expect(text).matches(record), expected, "{text}");
            }
        }
    }

    fn with_value(value: &[u8]) -> Record<'_> {
        Record { key: None, value: Some(value), headers: &[] }
    }

    #[test]
    fn fields_are_found_by_name_and_index() {
        let matching = [
            "value.symbol=AAPL",
            "value.legs[1].side == 'sell'",
            "value.legs[*].side == sell",
            r#"value["a.b c"] == "it's""#,
            r"value['a.b c'] == 'it\'s'",
            "value.größe == 3",
            "value.open == true",
        ];
        let others = ["value.symbol == aapl", "value.legs[0].side == sell", "value.legs[2]"];
        assert_filters(with_value(ORDER.as_bytes()), &matching, &others);
    }

    #[test]
    fn numbers_are_compared_by_value_with_all_their_digits() {
        let matching = [
            "value.price == 101.5 and value.price > 99 and value.price <= 1.015e2",
            "value.id == 9007199254740993 and value.id > 9007199254740992",
            "value.qty > 12345678901234567890122",
            "value.rate == 0.12345678901234567890",
            "value.symbol < 'B'",
        ];
        let others = ["value.id == 9007199254740992", "value.symbol > 0", "value < 1"];
        assert_filters(with_value(ORDER.as_bytes()), &matching, &others);
    }

    #[test]
    fn a_json_number_is_never_compared_as_text() {
        let matching = ["value.price > '99'", "value.price == '101.50'", "value.qty < '2'"];
        let others = ["value.price < '99'", "value.price < '2026-01-01'", "value.id > '1k'"];
        assert_filters(with_value(ORDER.as_bytes()), &matching, &others);
    }

    #[test]
    fn a_missing_field_is_null_and_meets_only_negations() {
        let matching =
            ["value.x == null", "value.note == null", "value.x != 1", "value.x !~ a", "not key"];
        let others = ["value.x", "value.note", "value.x < 1", "value.x ~ ''", "key != null"];
        for value in [ORDER.as_bytes(), b"\xff not JSON", "[".repeat(100_000).as_bytes()] {
            assert_filters(with_value(value), &matching, &others);
        }
    }

    #[test]
    fn whole_keys_values_and_headers_need_not_be_json() {
        let headers: [Header<'_>; 4] =
            [(b"hop", Some(b"a")), (b"hop", Some(b"7")), (b"x.y-z", Some(b"")), (b"nil", None)];
        let (key, value) = (Some(&b"\"AAPL\""[..]), Some(&b"\xff35=D\x0155=A.B"[..]));
        let matching = [
            "key == AAPL",
            "value contains '55=A.B'",
            r"value ~ '\b35=[DG]\x01'",
            "key ~ '(?i)^aa'",
            "header.hop == a and header.hop >= 7",
            "header.x.y-z == '' and header['x.y-z']",
            "header.nil == null",
        ];
        let others = ["key != AAPL", "value contains 5.A", "header.hop != a", "header.Hop"];
        assert_filters(Record { key, value, headers: &headers }, &matching, &others);
    }

    #[test]
    fn a_value_outside_the_standard_hides_no_other_field() {
        for odd in [&b"NaN"[..], b"-Infinity", b"nan", b"1e999", b"\"\\ud800\"", b"\"\xe9\t\""] {
            let value = [b"\xef\xbb\xbf{\"x\": ", odd, b", \"symbol\": \"AAPL\"}"].concat();
            assert_filters(with_value(&value), &["value.symbol == AAPL", "value.x"], &[]);
        }
        let value = br#"{"a": NaN, "b": Infinity, "c": -Infinity, "d": 1e999}"#;
        let matching = ["value.a == NaN", "value.b > 1e400", "value.c < 0", "value.d < 1e1000"];
        assert_filters(with_value(value), &matching, &["value.a >= 0", "value.a < 0"]);
    }

    #[test]
    fn a_path_passes_through_unions_flattened_names_and_quoted_json() {
        for (value, is_match) in [
            (r#"{"card": {"com.example.Card": {"number": {"long": 7}}}}"#, true),
            (r#"{"card": {"Card": {"number": 7}}}"#, true),
            (r#"{"card.number": 7}"#, true),
            (r#"{"card_number": 7}"#, true),
            (r#"{"card": "{\"number\": 7}"}"#, true),
            (r#"{"card": {"number": 1}, "card_number": 7}"#, false),
            (r#"{"card": {"issuer": {"number": 7}}}"#, false),
            (r#"{"card": {"Issuer": {"number": 7}, "Brand": 1}}"#, false),
            (r#"{"card": {"number": 7, "number": 1}}"#, false),
        ] {
            let filter = Filter::parse("value.card.number == 7").unwrap();
            assert_eq!(filter.matches(with_value(value.as_bytes())), is_match, "{value}");
        }
    }

    #[test]
    fn a_union_is_compared_by_its_branch_and_not_by_its_wrapper() {
        let record = with_value(br#"{"day": {"string": "2020-01-01"}}"#);
        let matching = ["value.day", r#"value.day < "2025-01-01""#, "value.day.string"];
        assert_filters(
            record,
            &matching,
            &[r#"value.day > "2025-01-01""#, r#"value.day ~ "ring""#],
        );
    }

    #[test]
    fn fix_tags_are_found_by_number_and_name_also_after_a_prefix_and_within_json() {
        let message = "8=FIX.4.4|35=D|44=101.50|448=A|448=B|95=5|96=|54=2|10=000|";
        let wire = message.replace('|', "\x01");
        let quoted = serde_json::json!({ "raw": wire }).to_string();
        let matching = ["fix.35 == D", "fix.Price > 99 and fix.44 == 101.5", "fix.448 == B"];
        for value in [message, &wire, &format!("09:30:00.128 IN | {wire}\n"), &quoted] {
            assert_filters(with_value(value.as_bytes()), &matching, &["fix.5", "fix.54"]);
        }
    }

    #[test]
    fn a_record_is_unparsed_if_it_has_none_of_the_formats_that_were_needed() {
        for (filter, value, is_unparsed) in [
            ("value.a", "{\"a\": ", true),
            ("not value.a", "text", true),
            ("value.a", "8=FIX.4.4|", true),
            ("fix.35", "{}", true),
            ("value.a", "{}", false),
            ("value.a", "", false),
            ("key.a or value contains a", "text", false),
            ("key and value.a", "text", false),
            ("value.a or fix.35", "8=FIX.4.4|", false),
        ] {
            let verdict = Filter::parse(filter).unwrap().check(with_value(value.as_bytes()));
            assert_eq!(verdict.is_unparsed, is_unparsed, "{filter}: {value}");
        }
    }

    #[test]
    fn not_binds_tighter_than_and_which_binds_tighter_than_or() {
        let matching = ["value or key and key", "not value or value", "NOT(key)AND(value)"];
        let others = ["(value or key) and key", "not key and key", "not (key or value)"];
        assert_filters(with_value(b"v"), &matching, &others);
    }
}
