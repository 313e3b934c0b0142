//! `docs/reference/configuration-keys.md`: the key tables of the `config` crate.

use std::collections::BTreeMap;

use config::{Key, Meaning, Validator};

use super::cell;

#[test]
fn the_configuration_page_is_current() {
    let is_own = |key: &&Key| key.name.starts_with("millrace.");
    let page = [
        section(
            "Millrace's broker keys",
            config::broker_keys().filter(|key| is_own(key) && !key.advanced),
        ),
        section("Advanced broker keys", config::broker_keys().filter(|key| key.advanced)),
        section("Kafka's broker keys", config::broker_keys().filter(|key| !is_own(key))),
        section("Topic keys", config::topic_keys()),
        section("Group keys", config::group_keys()),
    ];
    super::assert_current("configuration-keys.md", &page.concat());
}

fn section(title: &str, keys: impl Iterator<Item = &'static Key>) -> String {
    let mut keys: Vec<&Key> = keys.collect();
    keys.sort_by_key(|key| key.name);
    let mut applied = String::new();
    let (mut ignored, mut rejected) = (Reasons::new(), Reasons::new());
    for key in keys {
        match key.meaning {
            Meaning::Applied => applied += &row(key),
            Meaning::NoEffect(reason) => ignored.entry(reason).or_default().push(key.name),
            Meaning::Rejected(reason) => rejected.entry(reason).or_default().push(key.name),
        }
    }
    let mut section = format!("\n## {title}\n");
    if !applied.is_empty() {
        section +=
            &format!("\n| key | type | default | description |\n|---|---|---|---|\n{applied}");
    }
    section
        + &by_reason("Accepted without effect:", &ignored)
        + &by_reason("Rejected unless left at the default:", &rejected)
}

/// The names of keys that share a reason.
type Reasons = BTreeMap<&'static str, Vec<&'static str>>;

fn by_reason(heading: &str, reasons: &Reasons) -> String {
    let rows =
        reasons.iter().map(|(why, keys)| format!("| `{}` | {} |\n", keys.join("`, `"), cell(why)));
    match rows.collect::<String>() {
        rows if rows.is_empty() => rows,
        rows => format!("\n{heading}\n\n| keys | reason |\n|---|---|\n{rows}"),
    }
}

fn row(key: &Key) -> String {
    let mut kind = key.key_type.name().to_lowercase();
    kind.extend(key.validator.and_then(valid_values).map(|values| format!(", {values}")));
    kind.extend(key.dynamic.then_some(", dynamic"));
    let default = match key.default {
        _ if key.required => "required".to_owned(),
        None => "unset".to_owned(),
        Some("") => "empty".to_owned(),
        Some(default) => format!("`{}`", default.replace('|', "\\|")),
    };
    format!("| `{}` | {kind} | {default} | {} |\n", key.name, cell(key.doc))
}

/// `None` for a syntax of its own, which the key's description gives.
fn valid_values(validator: Validator) -> Option<String> {
    Some(match validator {
        Validator::AtLeast(min) => format!("at least {min}"),
        Validator::Between(min, max) => format!("{min} to {max}"),
        Validator::BetweenDouble(min, max) => format!("{min} to {max}"),
        Validator::OneOf(names) | Validator::OneOfIgnoringCase(names) => {
            format!("one of `{}`", names.join("`, `"))
        }
        Validator::EachOneOf(names) => format!("any of `{}`", names.join("`, `")),
        Validator::GzipLevel => "-1 or 1 to 9".to_owned(),
        _ => return None,
    })
}
