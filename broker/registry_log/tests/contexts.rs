//! Contexts: their ids, records, references and settings.

use registry_log::*;

use crate::{Log, referring, schema};

#[test]
fn a_context_never_reuses_an_id_even_after_its_deletion_and_compaction() {
    let mut log = Log::default();
    let requests = [("s", "x"), ("s", "y"), ("s", "z"), (":.a:s", "y"), (":.ab:s", "z")];
    let ids = requests.map(|(subject, text)| log.register(schema(subject, text)).unwrap().0);
    assert_eq!(ids, [1, 2, 3, 1, 1]);
    let delete = |log: &mut Log| log.commit(|store| delete_context(store, Context(".a")));
    log.delete(":.a:s", false).unwrap();
    assert_eq!(delete(&mut log), Err(RegistryError::ContextNotEmpty { context: ".a".into() }));
    log.delete(":.a:s", true).unwrap();
    delete(&mut log).unwrap();
    log.store = Store::default();
    log.read_compacted();
    assert_eq!(log.store.contexts().collect::<Vec<_>>(), [Context(".ab")]);
    let id = |subject| register(&log.store, &schema(subject, "new")).unwrap().response.id;
    assert_eq!([id("t"), id(":.a:t"), id(":.b:t")], [4, 2, 1]);
}

#[test]
fn the_records_of_a_context_have_confluents_format_and_wait_for_the_upgrade() {
    let mut log = Log::default();
    log.register(schema(":.a:s", "x")).unwrap();
    log.register(referring("t", ":.a:s")).unwrap();
    log.register(schema(":.a:u", "z")).unwrap();
    log.delete(":.a:u", false).unwrap();
    log.delete(":.a:u", true).unwrap();
    let alias = Settings::from_iter([("alias".into(), ":.a:s".into())]);
    log.commit(|store| set_config(store, Some("u"), &alias)).unwrap();
    let texts = log.texts();
    let expected = [
        "{'keytype':'CONTEXT','tenant':'default','context':'.a','magic':0} \
         {'context':'.a','tenant':'default'}",
        "{'keytype':'SCHEMA','subject':':.a:s','version':1,'magic':1} \
         {'subject':':.a:s','version':1,'id':1,'schema':'x','deleted':false}",
        "{'keytype':'NOOP','subject':':.a:','magic':0} {'idMax':2}",
    ];
    assert_eq!([&texts[0], &texts[1], &texts[5]], expected);
    let first_plain = log.records.len();
    log.register(schema("v", "x")).unwrap();
    log.delete("v", false).unwrap();
    log.delete("v", true).unwrap();
    for (at, (key, value)) in log.records.iter().enumerate() {
        let entry = Entry::decode(key, value.as_deref()).unwrap();
        assert_eq!(entry.uses_contexts(), at < first_plain, "{entry:?}");
    }
}

#[test]
fn a_reference_protects_the_version_in_its_own_context() {
    let mut log = Log::default();
    for subject in ["s", ":.a:s", ":.b:s"] {
        log.register(schema(subject, "x")).unwrap();
    }
    log.register(referring(":.a:t", "s")).unwrap();
    log.register(referring("t", ":.b:s")).unwrap();
    let deleted = ["s", ":.a:s", ":.b:s"].map(|subject| log.delete(subject, false).is_ok());
    assert_eq!(deleted, [true, false, false]);
}

#[test]
fn a_subject_inherits_from_its_context_and_then_from_the_global_one() {
    let mut log = Log::default();
    let steps = [
        (None, "FULL", ["FULL", "BACKWARD", "BACKWARD"]),
        (Some(":.__GLOBAL:"), "NONE", ["FULL", "NONE", "NONE"]),
        (Some(":.a:"), "FORWARD", ["FULL", "FORWARD", "NONE"]),
    ];
    for (scope, level, expected) in steps {
        let fields = Settings::from_iter([(Level::FIELD.into(), level.into())]);
        log.commit(|store| set_config(store, scope, &fields)).unwrap();
        let levels = ["s", ":.a:s", ":.b:s"].map(|it| Level::of(&log.store, Some(it)).name);
        assert_eq!(levels, expected);
    }
    log.register(schema(":.ab:s", "x")).unwrap();
    let mut set = |scope, mode| log.commit(|it| set_mode(it, Some(scope), Some(mode), false));
    assert_eq!(set(":.ab:", Mode::Import), Err(RegistryError::NotEmpty));
    assert_eq!(set(":.__GLOBAL:", Mode::Import), Err(RegistryError::NotEmpty));
    assert_eq!(set(":.a:", Mode::Import), Ok(Mode::ReadWrite));
    set(":.__GLOBAL:", Mode::ReadOnlyOverride).unwrap();
    assert_eq!(Mode::of(&log.store, Some(":.a:s")), Mode::ReadOnlyOverride);
}

#[test]
fn another_context_stands_in_only_for_a_subject_that_the_default_one_lacks() {
    let mut log = Log::default();
    log.register(schema("other", "x")).unwrap();
    log.register(schema(":.a:t-value", "y")).unwrap();
    let is_valid = |log: &Log, id| log.store.is_registered(SchemaId::Number(id), "t-value", false);
    assert_eq!([is_valid(&log, 1), is_valid(&log, 2)], [true, false]);
    log.register(schema("t-value", "z")).unwrap();
    assert_eq!([is_valid(&log, 1), is_valid(&log, 2)], [false, true]);
}

#[test]
fn a_read_only_default_context_is_not_evaded_by_creating_another() {
    for frozen in [Mode::ReadOnly, Mode::ReadOnlyOverride] {
        let mut log = Log::default();
        log.register(schema(":.old:s", "x")).unwrap();
        let modes = [
            (None, frozen),
            (Some(":.allowed:"), Mode::ReadWrite),
            (Some(":.new:own"), Mode::ReadWrite),
        ];
        for (scope, mode) in modes {
            log.commit(|store| set_mode(store, scope, Some(mode), false)).unwrap();
        }
        let subjects = ["t", ":.new:t", ":.new:own", ":.old:t", ":.allowed:t"];
        let accepted = subjects.map(|subject| log.register(schema(subject, "y")).is_ok());
        assert_eq!(accepted, [false, false, false, true, true], "{frozen:?}");
    }
}
