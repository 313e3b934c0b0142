//! The size of the state, and its limits.

use registry_log::*;
use serde_json::json;

use crate::{Log, referring, schema};

fn check<T>(
    log: &Log,
    change: Result<Change<T>, RegistryError>,
    bytes_max: usize,
) -> Result<(), RegistryError> {
    check_capacity(&log.store, &change.unwrap().entries, bytes_max)
}

#[test]
fn deleting_a_subject_frees_all_that_it_took() {
    let mut log = Log::default();
    log.register(schema("a", "x")).unwrap();
    let before = log.store.bytes();
    log.register(referring("b", "a")).unwrap();
    for level in ["NONE", "FULL_TRANSITIVE"] {
        let fields = Settings::from_iter([(Level::FIELD.to_owned(), json!(level))]);
        log.commit(|store| set_config(store, Some("b"), &fields)).unwrap();
    }
    log.commit(|store| set_mode(store, Some("b"), Some(Mode::ReadWrite), false)).unwrap();
    assert!(log.store.bytes() > before);
    log.delete("b", false).unwrap();
    log.delete("b", true).unwrap();
    assert_eq!(log.store.bytes(), before);
}

#[test]
fn a_store_beyond_its_limit_accepts_only_changes_that_do_not_enlarge_it() {
    let mut log = Log::default();
    log.register(schema("a", "x")).unwrap();
    let (store, full) = (&log.store, Err(RegistryError::Full { bytes_max: 1 }));
    assert_eq!(check(&log, register(store, &schema("a", "y")), 1), full);
    assert_eq!(check(&log, set_mode(store, Some("b"), Some(Mode::ReadOnly), false), 1), full);
    assert_eq!(check(&log, set_config(store, Some("b"), &Settings::new()), 1), full);
    assert_eq!(check(&log, set_mode(store, None, Some(Mode::ReadOnly), false), 1), Ok(()));
    assert_eq!(check(&log, delete_version(store, "a", 1, false), 1), Ok(()));
    assert_eq!(check(&log, delete_subject(store, "a", false), 1), Ok(()));
}

#[test]
fn the_number_of_contexts_is_limited() {
    let mut log = Log::default();
    for number in 0..CONTEXTS_MAX {
        log.store.apply(Entry::Context { name: format!(".c{number}"), exists: true });
    }
    let add = |subject| check(&log, register(&log.store, &schema(subject, "x")), usize::MAX);
    assert_eq!(add(":.c0:s"), Ok(()));
    assert_eq!(add(":.new:s"), Err(RegistryError::TooManyContexts { max: CONTEXTS_MAX }));
}

#[test]
fn metadata_and_unknown_fields_keep_their_values_as_text() {
    let key = br#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}"#;
    let read = br#"{"x": [1.5, null, "\u0041\""], "schema":"y", "id":2, "version":1, "subject":"s",
        "ruleSet":null, "metadata": {"b": {}, "a": [[], -1, true]}}"#;
    let (_, written) = Entry::decode(key, Some(&read[..])).unwrap().encode();
    let expected = concat!(
        r#"{"subject":"s","version":1,"id":2,"metadata":{"a":[[],-1,true],"b":{}},"schema":"y","#,
        r#""deleted":false,"x":[1.5,null,"A\""]}"#
    );
    assert_eq!(String::from_utf8(written.unwrap()).unwrap(), expected);
}

#[test]
fn the_estimate_of_parsed_json_ignores_strings() {
    assert_eq!(parsed_bytes(br#"{"a":"{[,\"{\\"}"#), parsed_bytes(b"{}"));
    assert!(parsed_bytes(br#"["\\",{}]"#) > parsed_bytes(b"[{}]"));
}
