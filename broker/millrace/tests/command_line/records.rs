//! `millrace consume` and `millrace produce`.

use testkit::Signal;

use super::shell::Shell;
use crate::node::eventually;

/// Records `a` to `f` at seconds 1 to 6, alternating between the two partitions of `t`.
fn fill(shell: &Shell) {
    shell.output("millrace topic create t -p 2");
    let lines = (0..).zip('a'..='f').map(|(at, value)| {
        format!(r#"{{"partition":{},"timestamp":{},"value":"{value}"}}"#, at % 2, (at + 1) * 1000)
    });
    let lines = lines.collect::<Vec<_>>().join("\n");
    shell.output(&format!("echo '{lines}' | millrace produce t --input json"));
}

#[test]
fn consume_reads_the_range_that_its_options_select() {
    let shell = Shell::start(&[]);
    fill(&shell);
    shell.transcript(&[
        "millrace consume t --format %s == abcdef",
        "millrace consume t --format %s --last 3 == def",
        "millrace consume t --format %s --last 2 --until @5000 == cd",
        "millrace consume t --format %s --from -1 == ef",
        "millrace consume t --format %s --from 1970-01-01T01:00:02+01:00 --until 2 == bcd",
        "millrace consume t --format %s --until @3000 --follow == ab",
        "millrace consume t --from 9 => offset 9 is past the end of t-0 (end offset 3)",
        "millrace consume t --from -1h => no record is that recent",
        "echo z | millrace produce u => 1 records written",
        "millrace consume t u --from -1h --format '%t %s' == u z",
        "millrace consume u t -n 1 == t 0 0 1970-01-01T00:00:01.000Z - a",
        "millrace consume t missing !> topic missing does not exist",
    ]);
}

#[test]
fn produce_stores_exactly_the_json_that_consume_prints() {
    let shell = Shell::start(&["num.partitions=2"]);
    let record =
        r#"{"partition":1,"key":[255,0,10],"value":null,"headers":[["h",null],["h","é"]]}"#;
    shell.output(&format!("echo '{record}' | millrace produce t -i json"));
    shell.output("millrace consume t -o json | millrace produce copy -i json");
    let (original, mut copy) =
        (shell.json("millrace consume t"), shell.json("millrace consume copy"));
    copy["topic"] = "t".into();
    assert_eq!(original, copy);
    shell.transcript(&[
        "millrace consume copy --key-encoding hex --format '%p %k %S %h' == 1 ff000a -1 h=NULL,h=é",
        r#"printf '{"value":"a"}\n{}\n' | millrace produce t -i json !> line 2 has no field `value`"#,
    ]);
}

#[test]
fn produce_stores_the_indented_records_of_rpk_and_the_lines_of_kcat() {
    let shell = Shell::start(&["log.retention.ms=-1"]);
    let rpk = serde_json::json!({
        "topic": "t", "key": "a", "value": "1", "headers": [{"key": "h", "value": "x"}],
        "timestamp": 5, "partition": 0, "offset": 0,
    });
    let kcat =
        r#"{"offset":1,"tstype":"create","ts":6,"headers":["h","y"],"key":"b","payload":"2"}"#;
    shell.write("dump", format!("{rpk:#}\n{kcat}\n").as_bytes());
    shell.write("cut", format!("{rpk:#}\n{{\n  \"value\": \"3\"\n").as_bytes());
    shell.transcript(&[
        "millrace produce t -i json < dump => 2 records written",
        "millrace consume t --format '%k %s %h;' == a 1 h=x;b 2 h=y;",
        "millrace produce t -i json < cut !> line 15 begins an object",
    ]);
}

#[test]
fn a_timestamp_in_seconds_is_rejected_unless_the_record_is_a_copy() {
    let shell = Shell::start(&["log.retention.ms=-1"]);
    shell.write("new", br#"{"value":"a","timestamp":1767225600}"#);
    shell.write("copy", br#"{"value":"a","timestamp":1767225600,"offset":7}"#);
    shell.transcript(&[
        "millrace produce t -i json < new !> so write 1767225600000 for 2026-01-01",
        "millrace produce t -i json < copy => seems to be in seconds",
        "millrace consume t -o json | millrace produce u -i json => 1 records written",
    ]);
    assert_eq!(shell.json("millrace consume u")["timestamp"], 1_767_225_600);
}

#[test]
fn produce_sets_a_key_and_headers_and_warns_about_a_separator_that_looks_like_a_key() {
    Shell::start(&[]).transcript(&[
        "echo '55=AAPL|38=1' | millrace produce t --key AAPL -H a=1 --header b=2 == 1 records written to t",
        "millrace consume t --format '%k %s %h' == AAPL 55=AAPL|38=1 a=1,b=2",
        "echo '55=AAPL|38=1' | millrace produce cut -k AAPL => use --key",
        "millrace consume cut --format '%k %s' == 55= |38=1",
        "echo a:b | millrace produce cut -k : == 1 records written to cut",
        "echo a:b | millrace produce t --key a -k : !> cannot be used with",
        "echo '{}' | millrace produce t --key a -i json !> has its own key",
    ]);
}

#[test]
fn json_names_its_encodings_so_that_a_copy_is_exact() {
    let encoded = "millrace consume t -o json --key-encoding hex --value-encoding base64";
    Shell::start(&[]).transcript(&[
        "echo k:v | millrace produce t -k : => 1 records",
        &format!("{encoded} | millrace produce copy -i json => 1 records"),
        &format!("{encoded} | millrace produce copy -i json --value-encoding base64 => 1 records"),
        "millrace consume copy --format '%k:%s ' == k:v k:v",
        r#"echo '{"value":"a","value_encoding":"b"}' | millrace produce t -i json !> not raw, hex or base64"#,
    ]);
}

#[test]
fn follow_sees_added_partitions_and_survives_a_restart() {
    let (shell, restart) = Shell::start_restartable();
    shell.output("echo a | millrace produce t");
    let follower = shell.spawn("out", "millrace consume t --follow --format '%s '");
    follower.wait_for(&["a"]);
    shell.output("millrace topic alter t --partitions 2 && echo b | millrace produce t -p 1");
    follower.wait_for(&["a", "b"]);
    let shell = restart(shell);
    shell.output("echo c | millrace produce t -p 0");
    follower.wait_for(&["a", "b", "c"]);
}

#[test]
fn a_group_member_commits_only_what_it_printed() {
    let shell = Shell::start(&[]);
    fill(&shell);
    shell.transcript(&[
        "millrace consume t -g g --format %s -n 3 == abc",
        "millrace consume t -g g > /dev/full !> No space left",
        "millrace consume t -g g --format %s == def",
        "millrace group describe g => state Empty",
        "millrace consume t -g g | wc -c == 0",
    ]);
}

#[test]
fn group_members_share_partitions_and_take_over_from_one_that_leaves() {
    let shell = Shell::start(&[]);
    shell.output("millrace topic create t -p 2");
    let line = "millrace consume t -g g --follow --format '%s '";
    let [mut first, second] = ["first", "second"].map(|name| shell.spawn(name, line));
    eventually("two members with one partition each", || {
        let members = shell.node.client().describe_group("g").ok()?.members;
        members.iter().map(|member| member.assigned.len()).eq([1, 1]).then_some(())
    });
    let write = |value| {
        shell.output(&format!("for p in 0 1; do echo {value} | millrace produce t -p $p; done"))
    };
    write("a");
    first.wait_for(&["a"]);
    second.wait_for(&["a"]);
    first.process.signal(Signal::INT).unwrap();
    assert!(first.process.wait().unwrap().success());
    write("b");
    second.wait_for(&["a", "b", "b"]);
    shell.transcript(&[
        "millrace group seek g --to start !> stop its consumers first",
        "millrace group delete g !> stop its consumers first",
    ]);
}

#[test]
fn a_position_with_two_meanings_changes_nothing_and_a_time_is_shown_as_resolved() {
    let shell = Shell::start(&[]);
    fill(&shell);
    shell.transcript(&[
        "millrace topic trim t --before 00:00:00 !> -0h0m0s",
        "millrace group seek g -t t --to 1769857200 !> 2026-01-31T11:00:00.000Z",
        "millrace group seek g -t t --to 1769857200000 !> 2026-01-31T11:00:00.000Z",
        "millrace group seek g -t t --to 20260131 !> 2026-01-31T00:00:00.000Z",
        "millrace group seek g -t t --to @1769857200 !> @1769857200s",
        "millrace consume t --until 1769857200 !> 2026-01-31T11:00:00.000Z",
        "millrace consume t --format %s == abcdef",
        "millrace group seek g -t t --to @3s => 1970-01-01T00:00:03.000Z",
        "millrace topic trim t --before '1970-01-01 05:30:03.000 UTC+05:30' => T00:00:03.000Z",
        "millrace consume t --format %s == cdef",
    ]);
}
