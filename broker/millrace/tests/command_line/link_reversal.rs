//! `millrace link reverse` between two nodes that stand for two sites.

use std::collections::BTreeMap;

use client::{Client, Links, ReversalOptions, ReversalState};
use serde_json::{Value, json};

use super::links::{FAST, wait_for};
use super::shell::Shell;

const ORDERS: &str = "millrace consume orders --format '%o=%s ' 2>/dev/null";

fn produce(topic: &str, values: &str) -> String {
    format!("printf '%s\\n' {values} | millrace produce {topic} --partition 0 2>/dev/null == ")
}

fn range(topic: &str, partition: i32, first: i64, last: i64) -> Value {
    json!({"topic": topic, "partition": partition, "first_offset": first, "last_offset": last})
}

fn reverse_from(source: &Shell) -> String {
    format!("millrace link reverse back --source {} --topics '*' {FAST}", source.node.address)
}

/// Mirrors `old`, whose topic `orders` gets the records `a` and `b`, and promotes the mirror.
fn promoted_copy_of(old: &Shell) -> Shell {
    let new = Shell::start(&["log.cleaner.backoff.ms=100"]);
    old.transcript(&[
        "millrace topic create orders --partitions 1 --config min.insync.replicas=1 => created",
        &produce("orders", "a b"),
    ]);
    new.transcript(&[
        &format!("millrace link create back --source {} --topics '*' => created", old.node.address),
        "millrace link promote back => promoted",
    ]);
    new
}

#[test]
fn the_old_site_catches_up_takes_over_and_is_followed_again() {
    let old = Shell::start(&[]);
    let new = promoted_copy_of(&old);
    let id = |shell: &Shell| shell.json("millrace topic describe orders")["id"].clone();
    let ids = [id(&old), id(&new)];
    assert!(ids[0].is_string());
    new.transcript(&[
        &produce("orders", "c d"),
        "millrace consume orders --group g --count 3 --format %s 2>/dev/null == abc",
        "millrace topic create later --partitions 1 => created",
        &format!("{} !> no selected topic that it promoted", reverse_from(&old)),
    ]);
    let plan = "orders continue unshared keep other differences, and what happens to them here: \
                kind name here source action offset g orders-0 - 3 add";
    old.transcript(&[
        "millrace topic create unshared --partitions 1 => created",
        &format!("{} --dry-run => {plan} dry run", reverse_from(&new)),
        "millrace link status == no links",
        &format!("{} => {plan} reversed link back", reverse_from(&new)),
        &format!("{} 2>/dev/null == link back is reversed already", reverse_from(&new)),
        "echo x | millrace produce orders !> read-only",
        &produce("unshared", "x"),
    ]);
    wait_for(&old, "millrace link status back", "later mirroring 1 0 orders mirroring 1 0");
    old.transcript(&[
        "millrace link promote back => promoted 2 topic(s)",
        &produce("orders", "e"),
        "millrace consume orders --group g --format %s 2>/dev/null == de",
        // The offsets of the promotion outlive the link.
        "millrace link delete back => deleted",
    ]);
    new.transcript(&[&format!("{} => later continue orders continue", reverse_from(&old))]);
    wait_for(&new, ORDERS, "0=a 1=b 2=c 3=d 4=e");
    assert_eq!([id(&old), id(&new)], ids);
}

#[test]
fn records_that_were_never_copied_are_reported_and_discarded_only_by_request() {
    let old = Shell::start(&["millrace.protected.topics=kept"]);
    old.output("for t in kept same; do millrace topic create $t --partitions 1; done");
    let new = promoted_copy_of(&old);
    new.transcript(&[&produce("orders", "c"), "millrace topic trim orders --before 1 => 0 0 1"]);
    let reverse = reverse_from(&new);
    old.transcript(&[
        "millrace topic alter orders --partitions 2 => orders",
        &produce("orders", "x y z"),
        &produce("kept", "x"),
        "echo w | millrace produce orders --partition 1 2>/dev/null == ",
        "millrace consume orders --group stale --format '' 2>/dev/null == ",
        &format!("{reverse} --allow-data-loss !> topic kept must be deleted and copied again"),
    ]);
    let reverse = reverse.replace("'*'", "'*,!kept'");
    let plan = old.json(&format!("{reverse} --dry-run"));
    assert_eq!(plan["lost"], json!([range("orders", 0, 2, 4), range("orders", 1, 0, 0)]));
    assert_eq!(plan["expired"], json!([range("orders", 0, 0, 0)]));
    old.transcript(&[
        &format!("{reverse} !> orders replace same continue"),
        &format!("{reverse} !> last orders 0 2 4 orders 1 0 0"),
        &format!("{reverse} !> partitions orders 2 1 change offset stale orders-0 5 - remove"),
        &format!("{reverse} !> --allow-data-loss. Nothing was changed"),
        "millrace link status == no links",
        &produce("orders", "late"),
        &format!("{reverse} --allow-data-loss => discarding offsets 2 to 5 of orders-0"),
        "millrace topic describe orders => min.insync.replicas",
        "millrace consume kept --format %s 2>/dev/null == x",
    ]);
    wait_for(&old, ORDERS, "1=b 2=c");
    old.transcript(&[
        "millrace link promote back => promoted 2 topic(s)",
        &format!("{ORDERS} == 1=b 2=c"),
        // Its offset was beyond the new end, so it would have skipped records.
        "millrace consume orders --group stale --format %s 2>/dev/null == bc",
    ]);
}

#[test]
fn an_interrupted_reversal_survives_a_restart_and_can_be_cancelled_or_continued() {
    let (old, restart) = Shell::start_restartable();
    let new = promoted_copy_of(&old);
    let settings = [
        ("bootstrap.servers", new.node.address.as_str()),
        ("topics", "*"),
        ("security.protocol", "PLAINTEXT"),
        ("sync.interval.ms", "100"),
    ];
    let settings: BTreeMap<_, _> = settings.map(|(k, v)| (k.to_owned(), v.to_owned())).into();
    let address = old.node.address.clone();
    let step = |digest: Option<&str>| {
        let mut options = ReversalOptions::default();
        (options.allows_data_loss, options.digest) = (true, digest.map(str::to_owned));
        let mut client = Client::connect(&address).unwrap();
        Links::of(&mut client).reverse("back", &settings, &options).unwrap()
    };
    old.transcript(&[&produce("orders", "x")]);
    let first = step(None);
    assert_eq!((first.state, first.is_stopped), (ReversalState::Stopped, true));

    let old = restart(old);
    let reverse = reverse_from(&new);
    old.transcript(&[
        "echo y | millrace produce orders !> read-only",
        "millrace link status => link back: reversing",
        "millrace link status => the reversal is not finished",
        "millrace link promote back --allow-data-loss !> the reversal is not finished",
        "millrace link update back !> the reversal is not finished",
        &format!("{reverse} !> The topics stay read-only"),
        &format!("{reverse} --groups g !> link back is being reversed with other settings"),
        &format!("{} !> topic orders is read-only already", reverse.replace("back", "other")),
        "millrace link delete back --allow-data-loss => deleted",
        &produce("orders", "y"),
        &format!("{ORDERS} == 0=a 1=b 2=x 3=y"),
    ]);

    // The digest of the earlier report does not confirm the larger loss.
    assert_eq!(step(Some(&first.digest)).state, ReversalState::Stopped);
    let second = step(Some(&first.digest));
    assert_eq!(second.state, ReversalState::Unconfirmed);
    assert_eq!(second.lost.iter().map(|it| (it.first, it.last)).collect::<Vec<_>>(), [(2, 3)]);
    old.transcript(&[
        &format!("{ORDERS} == 0=a 1=b 2=x 3=y"),
        &format!("{reverse} --allow-data-loss => reversed link back"),
        "millrace link promote back => promoted 1 topic(s)",
        &format!("{ORDERS} == 0=a 1=b"),
    ]);
}

#[test]
fn two_sites_cannot_both_give_way_to_each_other() {
    let old = Shell::start(&[]);
    let new = promoted_copy_of(&old);
    old.transcript(&[
        &format!("{} => reversed", reverse_from(&new)),
        "millrace link promote back => promoted",
    ]);
    // Both are writable, and each remembers a promotion from the other.
    let settings = [("bootstrap.servers", old.node.address.as_str()), ("topics", "*")];
    let settings: BTreeMap<_, _> = settings.map(|(k, v)| (k.to_owned(), v.to_owned())).into();
    let mut client = Client::connect(&new.node.address).unwrap();
    let step = Links::of(&mut client).reverse("back", &settings, &ReversalOptions::default());
    assert_eq!(step.unwrap().state, ReversalState::Stopped);
    old.transcript(&[
        &format!("{} --allow-data-loss !> is being reversed itself", reverse_from(&new)),
        &produce("orders", "c"),
    ]);
}

#[test]
fn a_compacted_topic_whose_tombstones_may_have_expired_is_copied_again() {
    let old = Shell::start(&[]);
    let create = "millrace topic create --partitions 1 --config cleanup.policy=compact";
    old.output(&format!("{create} aged --config delete.retention.ms=0; {create} recent"));
    let new = promoted_copy_of(&old);
    new.output("for t in aged recent; do echo k=v | millrace produce $t -k =; done");
    old.transcript(&[&format!(
        "{} => aged replace orders continue recent continue",
        reverse_from(&new)
    )]);
    wait_for(&old, "millrace consume aged recent --format '%k=%s '", "k=v k=v");
}

#[test]
fn records_that_the_new_site_has_copied_and_removed_since_are_not_reported_as_lost() {
    let old = Shell::start(&[]);
    old.output(
        "set -e; millrace topic create keyed --partitions 1 --config cleanup.policy=compact; \
         for k in a b; do echo $k=1 | millrace produce keyed -k =; done",
    );
    let new = promoted_copy_of(&old);
    new.output(
        "set -e; for k in a b; do echo $k=2 | millrace produce keyed -k =; done; \
         millrace topic alter keyed --config max.compaction.lag.ms=1; \
         seq 3 | millrace produce orders; millrace topic trim orders --before 4",
    );
    wait_for(&new, "millrace consume keyed --count 1 --format 'first=%o'", "first=2");
    let reverse = reverse_from(&new);
    let plan = old.json(&format!("{reverse} --dry-run"));
    assert_eq!(plan["lost"], json!([]));
    assert_eq!(plan["expired"], json!([range("orders", 0, 0, 1)]));

    old.output("set -e; echo c=1 | millrace produce keyed -k =; echo x | millrace produce orders");
    let plan = old.json(&format!("{reverse} --dry-run"));
    assert_eq!(plan["lost"], json!([range("keyed", 0, 2, 2), range("orders", 0, 2, 2)]));
    old.transcript(&[&format!("{reverse} !> 2 partition(s) hold records")]);
}
