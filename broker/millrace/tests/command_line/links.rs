//! `millrace link` between two nodes.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use super::shell::Shell;
use crate::node::address::own_host;
use crate::node::{Node, eventually};
use crate::security::site::{ADA, PLAIN, Site, USERS};

const HTTP_TIMEOUT: Duration = Duration::from_secs(30);
pub(super) const FAST: &str = "--sync-interval 100ms";

/// Waits until the output of a line has `expected`, with runs of white space as one space.
pub(super) fn wait_for(shell: &Shell, line: &str, expected: &str) {
    eventually(&format!("`{line}` prints {expected}"), || {
        let printed = shell.output(&format!("{line} || true"));
        printed.split_whitespace().collect::<Vec<_>>().join(" ").contains(expected).then_some(())
    });
}

#[test]
fn a_link_mirrors_a_secured_source_until_it_is_promoted() {
    let site = Site::new();
    let (source, _log) = site.start("SASL_SSL", &[PLAIN, USERS, "offsets.topic.num.partitions=1"]);
    let login =
        format!("security.protocol=SASL_SSL\nssl.ca.location={}\n{ADA}", site.path("ca.pem"));
    let (right, wrong) = (site.write("right", &login), site.write("wrong", &format!("{login}x")));
    let there = format!("-b {} --command-config {right}", source.address);
    let create =
        format!("millrace link create dc1 --source {} {FAST} --source-config", source.address);
    let (shell, restart) = Shell::start_restartable();
    shell.transcript(&[
        &format!(
            "millrace topic create orders --partitions 1 --config retention.ms=-1 {there} => orders"
        ),
        &format!("seq 0 4 | millrace produce orders {there} 2>/dev/null == "),
        &format!("millrace topic trim orders --before 2 {there} => 0 0 2"),
        &format!(
            "millrace consume orders --group g --count 1 --format %s {there} 2>/dev/null == 2"
        ),
        &format!("{create} {wrong} --topics orders !> cannot log in"),
        &format!("{create} {right} --topics typo !> topic typo does not exist in the source"),
        "millrace link status == no links",
        &format!(
            "{create} {right} --topics 'orders,new*' == created link dc1; it mirrors 1 topic(s)"
        ),
        "echo x | millrace produce orders !> read-only",
        "millrace link delete dc1 !> not promoted",
    ]);
    wait_for(&shell, "millrace consume orders --format '%o=%s '", "2=2 3=3 4=4");
    assert!(!shell.output("millrace link status -o json").contains("right-secret"));

    let shell = restart(shell);
    shell.transcript(&[
        &format!("seq 5 6 | millrace produce orders {there} 2>/dev/null == "),
        &format!("millrace topic alter orders --partitions 2 --config retention.ms=86400000 {there} => orders"),
        &format!("millrace topic trim orders --partition 0 --before 3 {there} => 0 2 3"),
        &format!("millrace topic create news --partitions 1 {there} => news"),
    ]);
    wait_for(&shell, "millrace link status dc1", "news mirroring 1 0 orders mirroring 2 0");
    wait_for(&shell, "millrace topic describe orders", "86400000");
    wait_for(&shell, "millrace consume orders --count 1 --format 'first=%o'", "first=3");
    shell.transcript(&[
        &format!(
            "millrace consume orders --group g --count 2 --format '%s ' {there} 2>/dev/null == 3 4"
        ),
        "millrace link promote dc1 => promoted 2 topic(s)",
        "echo 7 | millrace produce orders --partition 0 2>/dev/null == ",
        "millrace consume orders --group g --format '%o=%s ' 2>/dev/null == 5=5 6=6 7=7",
        "millrace link delete dc1 2>/dev/null == deleted link dc1",
        "millrace link status dc1 !> does not exist",
    ]);
}

#[test]
fn a_diverged_source_stops_its_mirrors_and_only_force_promotes_them() {
    let dir = tempfile::tempdir().expect("a directory");
    let (data, backup) = (dir.path().join("data"), dir.path().join("backup"));
    let host = own_host();
    let start = |data: &Path, port: u16| {
        let address = format!("PLAINTEXT://{host}:{port}");
        let listeners = [format!("listeners={address}"), format!("advertised.listeners={address}")];
        Node::start(data, 1, &[&listeners[0], &listeners[1], "millrace.wal.file.bytes=4194304"])
    };
    let shell = Shell::start(&[]);
    let on = |node: &Node, lines: &str| {
        shell.output(&format!("set -e; export MILLRACE_BOOTSTRAP={}; {lines}", node.address))
    };
    let source = start(&data, 9092);
    on(
        &source,
        "for t in deleted intact recreated rewritten; do millrace topic create $t --partitions 1; done",
    );
    assert!(source.stop().success());
    assert!(Command::new("cp").arg("-r").args([&data, &backup]).status().unwrap().success());
    let source = start(&data, 9092);
    on(&source, "echo a | millrace produce rewritten; echo a | millrace produce deleted");
    shell
        .output(&format!("millrace link create l --source {} --topics '*' {FAST}", source.address));
    wait_for(&shell, "millrace consume deleted rewritten --format '%s '", "a a");
    source.kill();

    // The source comes back from its backup, and changes where the link cannot see it.
    let hidden = start(&backup, 9093);
    on(
        &hidden,
        "echo b | millrace produce rewritten; seq 3 | millrace produce deleted; \
         millrace topic trim deleted --before 2; \
         millrace topic delete recreated; millrace topic create recreated",
    );
    assert!(hidden.stop().success());
    let source = start(&backup, 9092);
    for expected in ["deleted offsets 1 to 1", "recreated failed", "other records at offset 0"] {
        wait_for(&shell, "millrace link status", expected);
    }
    shell.transcript(&[
        "millrace link status => intact mirroring",
        "millrace link promote l !> only a forced promotion",
        "millrace topic delete deleted => deleted",
    ]);
    wait_for(&shell, "millrace consume deleted --format '%o=%s '", "2=3");

    source.kill();
    let _other = start(&dir.path().join("other"), 9092);
    wait_for(&shell, "millrace link status | grep intact | grep failed", "belongs to cluster");
    shell.transcript(&[
        "millrace link promote l --force => promoted 4 topic(s)",
        "echo c | millrace produce rewritten 2>/dev/null == ",
        "millrace consume rewritten --format '%o=%s ' 2>/dev/null == 0=a 1=c",
    ]);
}

#[test]
fn an_unreachable_source_is_one_problem() {
    let (dir, shell) = (tempfile::tempdir().expect("a directory"), Shell::start(&[]));
    let source = Node::start(dir.path(), 1, &[]);
    let options = format!("--source {} --topics '*' --copy quotas {FAST}", source.address);
    shell.output(&format!("millrace link create l {options}"));
    source.kill();
    // The round that the kill interrupts can fail in two ways.
    wait_for(&shell, "millrace link status | grep -m1 problem:", "Connection refused");
    shell.transcript(&["millrace link status | grep -c problem: == 1"]);
}

#[test]
fn links_need_rights_on_the_cluster_and_are_audited_without_secrets() {
    let site = Site::new();
    let (source, _log) = site.start("SASL_PLAINTEXT", &[PLAIN, USERS]);
    let login = site.write("login", &format!("security.protocol=SASL_PLAINTEXT\n{ADA}"));
    let audit = site.path("audit.log");
    let shell = Shell::start(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
        &format!("millrace.audit.log.path={audit}"),
    ]);
    let create = format!("--source {} --source-config {login} --topics '*'", source.address);
    shell.transcript(&[
        &format!("millrace link create a {create} => created link a"),
        "millrace acl add --allow User:other --operation all --cluster => Cluster",
        &format!("millrace link create b {create} !> authorization failed"),
        "millrace link promote a --force !> authorization failed",
        "millrace link delete a !> authorization failed",
        "millrace link status !> authorization failed",
    ]);
    wait_for(&shell, &format!("cat {audit}"), "set link a to cluster");
    assert!(!shell.output(&format!("cat {audit}")).contains("right-secret"));
}

#[test]
fn a_selected_topic_without_a_mirror_is_reported_and_blocks_the_promotion() {
    let http = format!("{}:9644", own_host());
    let shell = Shell::start(&[
        "millrace.protected.topics=kept",
        &format!("millrace.metrics.listen={http}"),
    ]);
    let source = Shell::start(&[]);
    source.output("for t in kept orders; do millrace topic create $t --partitions 1; done");
    source.output("seq 3 | millrace produce orders");
    shell.transcript(&[
        "millrace topic create orders => created",
        &format!(
            "millrace link create l --source {} --topics '*' {FAST} => mirrors 1 topic(s)",
            source.node.address
        ),
        "millrace link promote l !> orders is not mirrored, because topic orders already exists",
        "millrace link delete l --delete-topics !> kept is protected",
    ]);
    let wait_for_failed = |count: u32| {
        let sample = format!("millrace_link_topics_failed{{link=\"l\"}} {count}\n");
        eventually(&sample, || {
            let page = testkit::http::get(http.parse().unwrap(), "/metrics", HTTP_TIMEOUT).ok()?.1;
            page.contains(&sample).then_some(())
        });
    };
    wait_for_failed(1);
    shell.output("millrace topic delete orders");
    wait_for_failed(0);
    shell.transcript(&[
        "millrace link promote l => promoted 2 topic(s)",
        "millrace consume orders --format '%s ' 2>/dev/null == 1 2 3",
    ]);
}
