//! A record names a nested message by its index, which Java and `protoc` count differently.

use schemas::IndexMatch::{Different, Exact, LookupOnly};
use schemas::SchemaType::Protobuf;

use super::protox_files::{blocks, compile, descriptor, paths, served};
use crate::{parse, proto3, quoted};

const MAP: &str = "map<string, string> labels = 1;";
/// The map as Java prints it for a generated class.
const SPELLED: &str = "repeated .Cart.LabelsEntry labels = 1;
    message LabelsEntry { option map_entry = true; string key = 1; string value = 2; }";
const EVENTS: &str = "message Added { string item = 1; } message Removed { int32 count = 2; }";

fn cart(first: &str, second: &str) -> String {
    proto3(&format!("message Cart {{ {first} {second} }}"))
}

#[test]
fn the_stored_text_keeps_the_indexes_of_every_sender() {
    let with_entry = ["Cart", "LabelsEntry", "Added", "Removed"];
    let without = ["Cart", "Added", "Removed"];
    // What is submitted, its source file, and the blocks that Java must find.
    let cases: [(String, String, &[&str]); 6] = [
        (cart(MAP, EVENTS), cart(MAP, EVENTS), &without),
        (cart(EVENTS, MAP), cart(EVENTS, MAP), &without),
        (cart(SPELLED, EVENTS), cart(MAP, EVENTS), &with_entry),
        (cart(EVENTS, SPELLED), cart(EVENTS, MAP), &without),
        (descriptor(&cart(MAP, EVENTS)), cart(MAP, EVENTS), &with_entry),
        (descriptor(&cart(EVENTS, MAP)), cart(EVENTS, MAP), &without),
    ];
    for (submitted, source, expected) in cases {
        for normalize in [false, true] {
            let stored = parse(Protobuf, &submitted).text(normalize);
            assert_eq!(blocks(&stored), expected, "{submitted}");
            assert_eq!(paths(&served(&parse(Protobuf, &stored))), paths(&compile(&source)));
        }
    }
}

#[test]
fn an_id_serves_a_schema_only_if_its_readers_get_the_right_type() {
    let (map_first, map_last) = (cart(MAP, EVENTS), cart(EVENTS, MAP));
    let (java_first, java_last) = (cart(SPELLED, EVENTS), cart(EVENTS, SPELLED));
    // Submitted, stored, and the verdicts if the stored order is original and if it is unknown.
    let cases = [
        (&map_first, &map_first, [Exact, Exact]),
        (&map_first, &java_first, [Exact, Exact]),
        (&map_first, &map_last, [LookupOnly, LookupOnly]),
        (&map_last, &map_first, [LookupOnly, Exact]),
        (&java_first, &map_first, [Different, LookupOnly]),
        (&java_first, &map_last, [Different, Different]),
        (&java_last, &map_last, [Exact, Exact]),
        (&java_last, &java_first, [Different, Different]),
        (&descriptor(&map_first), &java_first, [Exact, Exact]),
        (&descriptor(&map_first), &map_first, [LookupOnly, LookupOnly]),
        (&descriptor(&map_last), &map_first, [Different, LookupOnly]),
    ];
    for (submitted, stored, expected) in cases {
        let (own, other) = (parse(Protobuf, submitted), parse(Protobuf, stored));
        assert_eq!(own.identity(false), other.identity(false));
        let verdicts = [true, false].map(|keeps_order| own.index_match(&other, keeps_order));
        assert_eq!(verdicts, expected, "{submitted} with the id of {stored}");
        assert_eq!(other.has_ambiguous_indexes(), *stored == map_first);
    }
}

#[test]
fn a_java_serializer_that_normalizes_does_not_count_entry_types() {
    let renumbered = |text: &str| parse(Protobuf, text).renumbered(&[]).unwrap();
    let (java, python) = (cart(SPELLED, EVENTS), descriptor(&cart(MAP, EVENTS)));
    assert_eq!(renumbered(&java).text(true), parse(Protobuf, &cart(EVENTS, MAP)).text(true));
    assert_eq!(renumbered(&python).text(true), parse(Protobuf, &python).text(true));
    let earlier = parse(Protobuf, &cart(MAP, EVENTS));
    assert_eq!(renumbered(&java).index_match(&earlier, false), LookupOnly);
}

#[test]
fn a_record_of_an_ambiguous_text_is_decoded_as_the_type_that_fits() {
    let schema = parse(Protobuf, &cart(MAP, EVENTS));
    let cases: [(&[u8], _); 4] = [
        (b"\x04\0\x02\x0a\x01x", "{'item':'x'}"),
        (b"\x04\0\x04\x10\x07", "{'count':7}"),
        // As Java counts.
        (b"\x04\0\0\x0a\x01x", "{'item':'x'}"),
        (b"\x04\0\x02\x10\x07", "{'count':7}"),
    ];
    for (payload, json) in cases {
        assert_eq!(schema.decode(&[&[0; 5], payload].concat()), Ok(quoted(json)));
    }
}
