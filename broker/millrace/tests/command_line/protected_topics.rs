//! Deleting the topics that hold the broker's state.

use super::shell::Shell;

#[test]
fn the_registry_keeps_its_topic_and_starts_empty_if_it_is_deleted_on_purpose() {
    let shell = Shell::start(&[]);
    let register = |subject: &str, schema: &str| {
        shell.json(&format!("echo '\"{schema}\"' | millrace schema register {subject} -"))["id"]
            .clone()
    };
    assert_eq!(register("a", "int"), 1);
    shell.transcript(&["millrace topic delete _schemas !> add !_schemas to millrace.protected"]);
    assert_eq!(register("b", "long"), 2);
    shell.output("millrace cluster config set 'millrace.protected.topics=!_schemas'");
    shell.transcript(&["millrace topic delete _schemas 2>/dev/null == deleted topic _schemas"]);
    assert_eq!(register("b", "long"), 1);
}

#[test]
fn groups_start_again_after_their_topic_is_deleted_on_purpose() {
    let shell = Shell::start(&["millrace.protected.topics=!__consumer_offsets"]);
    let consume = "millrace consume t --group g --count 1 --format %s 2>/dev/null";
    shell.output("millrace topic create t --partitions 1; seq 3 | millrace produce t");
    shell.transcript(&[&format!("{consume} == 1"), &format!("{consume} == 2")]);
    shell.node.client().delete_topic("__consumer_offsets").unwrap();
    shell.transcript(&[&format!("{consume} == 1"), &format!("{consume} == 2")]);
}

#[test]
fn a_rejected_trim_names_the_key_that_protects_the_topic() {
    let shell = Shell::start(&["millrace.protected.topics=t"]);
    shell.output("millrace topic create t --partitions 1; seq 3 | millrace produce t");
    shell.transcript(&["millrace topic trim t --before end !> millrace.protected.topics"]);
}

#[test]
fn a_dry_run_of_a_trim_fails_exactly_while_the_topic_is_protected() {
    let shell = Shell::start(&["millrace.protected.topics=t*"]);
    shell.output("millrace topic create t --partitions 1; seq 3 | millrace produce t");
    let dry_run = "millrace topic trim t --before end --dry-run";
    shell.transcript(&[&format!("{dry_run} !> millrace.protected.topics")]);
    shell.output("millrace cluster config set 'millrace.protected.topics=t*,!t'");
    shell.transcript(&[&format!("{dry_run} => 0 0 3"), "millrace consume t --format %s == 123"]);
}
