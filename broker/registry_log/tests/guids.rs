//! GUIDs, and the places where a record names its schema.

use registry_log::*;

use crate::{Log, referring, schema};

fn guid_of(log: &mut Log, request: &Registration) -> Guid {
    log.commit(|store| register(store, request)).unwrap().guid()
}

/// Confluent Schema Registry 8.1.5 computed the expected values.
#[test]
fn a_guid_is_the_one_that_confluents_registry_computes() {
    let cases = [
        (r"'schema':'\'int\''", "ef524ea1-b91e-7317-3d93-8ade36c1db32"),
        // Release 0.2 stored any `guid` that a request had.
        (
            r"'schema':'\'int\'','guid':'11111111-1111-1111-1111-111111111111'",
            "ef524ea1-b91e-7317-3d93-8ade36c1db32",
        ),
        (r"'schema':'\'int\'','metadata':{}", "1d1d1f70-2ee5-5e03-8ce5-4f3b6703c50f"),
        (
            r"'schema':'[\'null\',\'I\']','references':[{'name':'I','subject':'i','version':1}]",
            "3070a409-bad3-07c2-ddd5-4f0f85935185",
        ),
        (
            r"'schema':'\'int\'','metadata':{'tags':{'f':['b','a']},'sensitive':['v'],
              'properties':{'v':'1','a':'é'}}",
            "22f96548-3461-8d3d-4bd4-d571098837f8",
        ),
        (
            r"'schema':'x','metadata':{'properties':{'\uff5e':1,'\ud83d\ude00':2}},'ruleSet':{
              'domainRules':[{'name':'r','type':'CEL','expr':'e','tags':['z','y'],
                'params':{'k':'v'},'disabled':true}],
              'migrationRules':[{'name':'m','doc':'d','mode':'UPGRADE','onFailure':'DLQ'}]}",
            "8d8df537-a855-5e8d-7b97-bcfe38b2a984",
        ),
    ];
    for (fields, expected) in cases {
        let text = format!("{{'subject':'s','version':1,'id':1,{fields}}}").replace('\'', "\"");
        assert_eq!(Version::from_json(text.as_bytes()).unwrap().guid().to_string(), expected);
    }
}

#[test]
fn different_schemas_with_one_digest_get_different_guids_that_last() {
    let mut log = Log::default();
    let mut as_json = schema("json", "x");
    as_json.definition.schema_type = Some("JSON".into());
    let again = Registration { subject: "again".into(), ..as_json.clone() };
    let requests = [schema("s", "x"), as_json, referring("t", "s"), referring(":.a:t", "s")];
    let guids = requests.each_ref().map(|it| guid_of(&mut log, it));
    assert!(guids[0] != guids[1] && guids[2] != guids[3]);
    assert_eq!(guid_of(&mut log, &schema(":.a:s", "x")), guids[0]);
    assert_eq!(guid_of(&mut log, &again), guids[1]);
    log.commit(|store| delete_version(store, "json", 1, false)).unwrap();
    log.store = Store::default();
    log.read_compacted();
    let subjects = |guid| log.store.named(SchemaId::Guid(guid)).map(|it| &*it.subject).collect();
    let found: [Vec<&str>; 4] = guids.map(subjects);
    assert_eq!(found, [&[":.a:s", "s"][..], &["again", "json"], &["t"], &[":.a:t"]]);
}

#[test]
fn only_an_import_chooses_its_guid_and_only_a_free_one() {
    let (mut log, wanted) = (Log::default(), Guid([7; 16]));
    let request = |text, id| {
        let other = [("guid".to_owned(), wanted.to_string().into())].into_iter().collect();
        Registration { id, other, ..schema("s", text) }
    };
    assert_ne!(guid_of(&mut log, &request("x", None)), wanted);
    log.commit(|store| set_mode(store, None, Some(Mode::Import), true)).unwrap();
    assert_eq!(guid_of(&mut log, &request("y", Some(8))), wanted);
    let stored = log.texts().pop().unwrap();
    assert!(stored.ends_with("'deleted':false,'md5':'BwcHBwcHBwcHBwcHBwcHBw=='}"), "{stored}");
    assert_ne!(guid_of(&mut log, &request("z", Some(9))), wanted);
}

#[test]
fn the_last_header_names_the_schema_and_otherwise_the_first_bytes() {
    let (number, guid) = (&b"\0\0\0\x01\x02rest"[..], &[1; 18][..]);
    let (key, value) = (&b"__key_schema_id"[..], &b"__value_schema_id"[..]);
    let prefixed = Framed { id: SchemaId::Number(258), header_rest: None, payload: b"rest" };
    let id = SchemaId::Guid(Guid([1; 16]));
    let in_header = Framed { id, header_rest: Some(&[1]), payload: number };
    let cases = [
        (vec![], number, Some(prefixed)),
        (vec![], guid, Some(Framed { id, header_rest: None, payload: &[1] })),
        (vec![], &guid[..16], None),
        (vec![], &number[..4], None),
        (vec![(key, Some(guid))], number, Some(prefixed)),
        (vec![(value, Some(number)), (value, Some(guid))], number, Some(in_header)),
        (vec![(value, Some(guid)), (value, None)], number, Some(prefixed)),
        (vec![(value, Some(&[][..]))], number, None),
    ];
    for (headers, bytes, expected) in cases {
        let header = Framed::header(false, headers.iter().copied());
        assert_eq!(Framed::parse(header, bytes), expected, "{headers:?} {bytes:?}");
    }
}
