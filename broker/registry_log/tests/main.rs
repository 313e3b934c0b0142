//! Tests of the state machine, against a log in memory.

mod capacity;
mod contexts;
mod guids;

use registry_log::*;

type Record = (Vec<u8>, Option<Vec<u8>>);

#[derive(Default)]
struct Log {
    records: Vec<Record>,
    store: Store,
}

impl Log {
    fn commit<T>(
        &mut self,
        plan: impl Fn(&Store) -> Result<Change<T>, RegistryError>,
    ) -> Result<T, RegistryError> {
        let change = plan(&self.store)?;
        self.records.extend(change.entries.iter().map(Entry::encode));
        self.read_into(self.store.next_offset(), |_| true);
        Ok(change.response)
    }

    /// Reads those records from `from` on that `keeps` selects by offset.
    fn read_into(&mut self, from: i64, keeps: impl Fn(usize) -> bool) {
        let mut bytes = Vec::new();
        for (offset, (key, value)) in self.records.iter().enumerate().skip(from as usize) {
            let mut batch = record::BatchBuilder::new().base_offset(offset as i64);
            batch.push(0, Some(key), value.as_deref(), &[]).unwrap();
            bytes.extend(batch.finish().unwrap().iter().filter(|_| keeps(offset)));
        }
        read_batches(&mut self.store, &bytes, 0, self.records.len() as i64).unwrap();
    }

    /// Reads what compaction leaves once tombstones have expired.
    fn read_compacted(&mut self) {
        let records = self.records.clone();
        let is_last = |at: usize| records[at + 1..].iter().all(|(key, _)| *key != records[at].0);
        self.read_into(self.store.next_offset(), |at| is_last(at) && records[at].1.is_some());
    }

    /// Returns the id and the version.
    fn register(&mut self, request: Registration) -> Result<(i32, i32), RegistryError> {
        self.commit(|store| register(store, &request)).map(|it| (it.id, it.version))
    }

    fn delete(&mut self, subject: &str, is_permanent: bool) -> Result<Vec<i32>, RegistryError> {
        self.commit(|store| delete_subject(store, subject, is_permanent))
    }

    fn texts(&self) -> Vec<String> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).replace('"', "'");
        let line = |(key, value): &Record| {
            format!("{} {}", text(key), text(value.as_deref().unwrap_or(b"-")))
        };
        self.records.iter().map(line).collect()
    }
}

fn schema(subject: &str, text: &str) -> Registration {
    let definition = Definition { schema: text.into(), ..Definition::default() };
    Registration { subject: subject.into(), definition, ..Registration::default() }
}

/// A schema that refers to version 1 of `target`.
fn referring(subject: &str, target: &str) -> Registration {
    let mut request = schema(subject, "y");
    let reference = Reference { name: "x".into(), subject: target.into(), version: 1 };
    request.definition.references.push(reference);
    request
}

#[test]
fn equal_schemas_share_an_id_and_a_repeated_registration_writes_nothing() {
    let mut log = Log::default();
    let requests = [("a", "x"), ("a", "y"), ("b", "y"), ("a", "x")];
    let results = requests.map(|(subject, text)| log.register(schema(subject, text)).unwrap());
    assert_eq!(results, [(1, 1), (2, 2), (2, 1), (1, 1)]);
    assert_eq!(log.records.len(), 3);
}

#[test]
fn records_have_confluents_format() {
    let mut log = Log::default();
    log.register(schema("a", "x")).unwrap();
    let level = Settings::from_iter([(Level::FIELD.into(), "FULL".into())]);
    log.commit(|store| set_config(store, None, &level)).unwrap();
    log.commit(|store| set_mode(store, Some("b"), Some(Mode::Import), false)).unwrap();
    log.delete("a", false).unwrap();
    log.delete("a", true).unwrap();
    let expected = [
        "{'keytype':'SCHEMA','subject':'a','version':1,'magic':1} \
         {'subject':'a','version':1,'id':1,'schema':'x','deleted':false}",
        "{'keytype':'CONFIG','magic':0} {'compatibilityLevel':'FULL'}",
        "{'keytype':'MODE','subject':'b','magic':0} {'mode':'IMPORT','subject':'b'}",
        "{'keytype':'DELETE_SUBJECT','subject':'a','magic':0} {'subject':'a','version':1}",
        "{'keytype':'NOOP','magic':0} {'idMax':1}",
        "{'keytype':'SCHEMA','subject':'a','version':1,'magic':1} -",
    ];
    assert_eq!(log.texts()[..6], expected);
}

#[test]
fn a_copied_topic_loads_and_keeps_unknown_fields() {
    let copied = [
        ("{'keytype':'NOOP','magic':0}", None),
        ("not JSON", Some("{}")),
        ("{'keytype':'CONFIG','subject':null,'magic':0}", Some("{'compatibilityLevel':'NONE'}")),
        (
            "{'keytype':'SCHEMA','subject':'a','version':3,'magic':1}",
            Some("{'subject':'a','version':3,'id':70,'guid':'g','references':null,'schema':'x'}"),
        ),
        (
            "{'keytype':'SCHEMA','subject':':.other:a','version':1,'magic':1}",
            Some("{'subject':':.other:a','version':1,'id':70,'schema':'z','deleted':false}"),
        ),
    ];
    let bytes = |text: &str| text.replace('\'', "\"").into_bytes();
    let mut log = Log::default();
    log.records.extend(copied.map(|(key, value)| (bytes(key), value.map(bytes))));
    log.read_compacted();
    assert_eq!(
        (Level::of(&log.store, Some("a")).name, log.store.with_id(Context::DEFAULT, 70).count()),
        ("NONE", 1)
    );
    assert_eq!(log.store.with_id(Context(".other"), 70).next().unwrap().definition.schema, "z");
    assert_eq!(log.register(schema("a", "y")), Ok((71, 4)));
    log.commit(|store| delete_version(store, "a", 3, false)).unwrap();
    assert!(
        log.texts()[6].ends_with("'schema':'x','deleted':true,'guid':'g'}"),
        "{:?}",
        log.texts()
    );
}

#[test]
fn an_id_is_not_reused_after_permanent_deletion_and_compaction() {
    let mut log = Log::default();
    log.register(schema("a", "x")).unwrap();
    assert!(matches!(log.delete("a", true), Err(RegistryError::SubjectNotSoftDeleted { .. })));
    assert_eq!(log.delete("a", false), Ok(vec![1]));
    assert_eq!(log.store.with_id(Context::DEFAULT, 1).count(), 1);
    assert_eq!(log.delete("a", true), Ok(vec![1]));
    log.store = Store::default();
    log.read_compacted();
    assert_eq!(register(&log.store, &schema("a", "y")).unwrap().response.id, 2);
}

#[test]
fn a_store_that_compaction_has_overtaken_reloads() {
    let mut log = Log::default();
    log.register(schema("a", "x")).unwrap();
    let lagging = log.store.clone();
    log.delete("a", false).unwrap();
    log.delete("a", true).unwrap();
    log.register(schema("b", "y")).unwrap();
    log.store = lagging;
    log.read_compacted();
    log.read_compacted();
    let subjects: Vec<_> = log.store.in_scope(None).map(|it| &it.subject).collect();
    assert_eq!(subjects, ["b"]);
}

#[test]
fn a_soft_deleted_schema_returns_with_its_id_as_a_new_version() {
    let mut log = Log::default();
    log.register(schema("a", "x")).unwrap();
    log.delete("a", false).unwrap();
    assert_eq!(log.register(schema("a", "x")), Ok((1, 2)));
    assert_eq!(log.store.versions("a").count(), 1);
}

#[test]
fn a_referenced_version_cannot_be_deleted() {
    let mut log = Log::default();
    log.register(schema("a", "x")).unwrap();
    log.register(referring("b", "a")).unwrap();
    let referenced = Err(RegistryError::Referenced { subject: "a".into(), version: 1, id: 2 });
    assert_eq!(log.delete("a", false), referenced);
    log.delete("b", false).unwrap();
    log.delete("a", false).unwrap();
    assert_eq!(log.delete("a", true), referenced);
}

#[test]
fn an_import_keeps_ids_and_versions_but_overwrites_nothing() {
    let mut log = Log::default();
    let import = |text, id, version| Registration {
        id: Some(id),
        version: Some(version),
        ..schema("a", text)
    };
    assert!(matches!(log.register(import("x", 9, 5)), Err(RegistryError::WrongMode { .. })));
    log.commit(|store| set_mode(store, None, Some(Mode::Import), false)).unwrap();
    assert_eq!(log.register(import("x", 9, 5)), Ok((9, 5)));
    assert_eq!(log.register(import("y", 9, 6)), Err(RegistryError::IdTaken { id: 9 }));
    assert_eq!(log.register(import("y", 3, 5)), Err(RegistryError::VersionTaken { version: 5 }));
    log.commit(|store| set_mode(store, None, None, false)).unwrap();
    assert_eq!(log.register(schema("a", "y")), Ok((10, 6)));
    let again = log.commit(|store| set_mode(store, None, Some(Mode::Import), false));
    assert_eq!(again, Err(RegistryError::NotEmpty));
}

#[test]
fn the_latest_version_is_never_a_soft_deleted_one() {
    let mut log = Log::default();
    for text in ["x", "y"] {
        log.register(schema("a", text)).unwrap();
    }
    let latest = |log: &Log| log.store.version("a", None, true).map(|it| it.version);
    log.commit(|store| delete_version(store, "a", 2, false)).unwrap();
    assert_eq!(latest(&log), Ok(1));
    assert_eq!(log.delete("a", false), Ok(vec![1]));
    assert_eq!(latest(&log), Err(RegistryError::VersionNotFound { version: -1 }));
    assert_eq!(log.delete("a", true), Ok(vec![1, 2]));
}

#[test]
fn metadata_and_rules_are_the_same_as_javas_print_of_them() {
    let definition = |fields: &str| {
        let text = format!("{{'schema':'x',{fields}}}").replace('\'', "\"");
        serde_json::from_str::<Definition>(&text).unwrap()
    };
    let rule = |fields: &str| format!("'ruleSet':{{'domainRules':[{{'name':'r',{fields}}}]}}");
    let metadata = "'metadata':{'properties':{'v':1},'tags':{'f':['b','a']},'sensitive':null}";
    let stored = definition(&format!("{metadata},{}", rule("'expr':'e','other':1")));
    let cases = [
        ("'metadata':{'tags':{'f':['a','b']},'properties':{'v':'1'}}".to_owned(), true),
        ("'metadata':{'tags':{'f':['a','b']},'properties':{'v':'2'}}".to_owned(), false),
        (rule("'kind':'TRANSFORM','mode':'WRITEREAD','expr':'e','disabled':false"), true),
        (rule("'expr':'e','disabled':true"), false),
        (rule("'expr':'e','mode':'WRITE'"), false),
        (rule("'expr':'e','other':2"), false),
    ];
    for (fields, expected) in cases {
        assert_eq!(definition(&fields).is_contract_of(&stored), expected, "{fields}");
    }
}

#[test]
fn the_checks_of_a_registration_outlast_only_unrelated_changes() {
    let is_unaffected = |change: fn(&mut Log)| {
        let mut log = Log::default();
        log.register(schema("target", "x")).unwrap();
        log.register(schema("s", "z")).unwrap();
        let checked = log.store.clone();
        change(&mut log);
        Registration { id: Some(3), ..referring("s", "target") }.is_unaffected(&checked, &log.store)
    };
    assert!(is_unaffected(|log| assert!(log.register(schema("other", "x")).is_ok())));
    let related: [fn(&mut Log); 6] = [
        |log| assert!(log.register(schema("s", "x")).is_ok()),
        |log| assert!(log.delete("s", false).is_ok()),
        |log| assert!(log.delete("target", false).is_ok()),
        |log| assert_eq!(log.register(schema("other", "takes the id")), Ok((3, 1))),
        |log| log.store.apply(Entry::Mode { subject: None, value: Some("READONLY".into()) }),
        |log| {
            let value = Some(Settings::from_iter([(Level::FIELD.to_owned(), "FULL".into())]));
            log.store.apply(Entry::Config { subject: None, value });
        },
    ];
    assert_eq!(related.map(is_unaffected), [false; 6]);
}
