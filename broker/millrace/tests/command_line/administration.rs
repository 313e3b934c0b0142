//! The commands that change topics, groups, configuration and profiles.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use protocol::messages::ShareGroupHeartbeatRequest;

use super::shell::Shell;
use crate::node::address::own_host;
use crate::node::eventually;
use crate::node::requests::{name, text};
use crate::security::site::Site;

#[test]
fn a_topic_is_altered_trimmed_and_described() {
    let shell = Shell::start(&[]);
    shell.transcript(&[
        "seq 10 | millrace produce t => 10 records",
        "millrace topic alter t -c retention.ms=9000000 -p 2 => t has 2 partitions",
        "millrace topic alter t -c retention.ms=5 -p 1 !> INVALID_PARTITIONS",
        "millrace topic alter t -c retention.ms=5 --dry-run => without --dry-run",
        "millrace topic describe t => retention.ms = 9000000",
        "millrace topic alter t --delete-config retention.ms => the default retention.ms",
        r#"millrace topic describe t -o json => "configs": {}"#,
        "millrace topic alter t --delete-config nope !> nope is not a topic config",
        "millrace topic create c -c cleanup.policy=compact => created",
        "millrace topic trim c --before end --dry-run !> POLICY_VIOLATION",
        "millrace topic trim c --before end !> POLICY_VIOLATION",
        "millrace topic alter c -c cleanup.policy=compact,delete => c has",
        "millrace topic trim c --before now => 0 0 0",
        "millrace topic trim t --before 2962-12-01 !> in the future; to delete all records, use --before end",
        "millrace topic trim t --before 4 !> past the end of t-1",
        "millrace topic trim t --before end --dry-run => 0 0 10 1 0 0",
        "millrace topic trim t --before 4 -p 0 2>/dev/null == partition old start new start 0 0 4",
        "millrace consume t --format %s == 5678910",
    ]);
    let described = shell.json("millrace topic describe t");
    let id = shell.node.client().describe_topic("t").unwrap().topic.id;
    assert_eq!(described["id"], id.to_string());
    assert_eq!(described["topic_id"], BASE64_URL_SAFE_NO_PAD.encode(id.as_bytes()));
    assert!(described["partitions"][0]["size_bytes"].as_u64().unwrap() > 60, "{described}");
    assert_eq!(described["size_bytes"], described["partitions"][0]["size_bytes"]);
}

#[test]
fn the_offsets_of_consumer_and_share_groups_are_moved_and_deleted() {
    let shell = Shell::start(&[]);
    shell.transcript(&[
        "seq 5 | millrace produce t => 5 records",
        "millrace group seek g --to start !> group g does not exist",
        "millrace group seek g --to 3 --topic t => t 0 - 3",
        "millrace group seek g --to start --dry-run => t 0 3 0",
        "millrace consume t -g g --format %s == 45",
        "millrace group seek g --to -1h => t 0 5 0",
        "millrace group seek g --to 99 => nearest",
        "millrace group delete g --topic t => deleted the offsets",
        r"millrace group seek $(printf 'a\033c') --to end -t t => t 0 - 5",
        r"millrace group list => a\u{1b}c",
    ]);
    let heartbeat = |epoch| {
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(text("s").into())
            .with_member_id(text("m"))
            .with_member_epoch(epoch)
            .with_subscribed_topic_names(Some(vec![name("t")]));
        (shell.node.connect().call(&request).unwrap().error_code == 0).then_some(())
    };
    eventually("the member joins", || heartbeat(0));
    eventually("the member leaves", || heartbeat(-1));
    shell.transcript(&[
        "millrace group seek s --to 2 --topic t => 2",
        "millrace group list => group state type group-type",
        "millrace group describe s => group type share topic partition committed end lag member t 0 2 5 3",
        "millrace group seek copy --to-group s => t 0 - 2",
        "millrace group describe copy => group type share topic partition committed end lag member t 0 2",
        "millrace group delete s --topic t => deleted the offsets",
        "millrace group delete s => deleted group s",
        "millrace group delete s !> group s does not exist",
    ]);
}

#[test]
fn the_cluster_config_is_changed_for_all_nodes_or_one() {
    Shell::start(&["message.max.bytes=5000"]).transcript(&[
        "millrace cluster config list => message.max.bytes file 5000",
        "millrace cluster config set message.max.bytes=6000 => for the cluster",
        "millrace cluster config set message.max.bytes=7000 --node 1 => for node 1",
        "millrace cluster config get message.max.bytes == 7000",
        "millrace cluster config delete message.max.bytes --node 1 => deleted",
        "millrace cluster config list => message.max.bytes cluster 6000",
        "millrace cluster config set message.max.bytes=many !> message.max.bytes",
        "millrace cluster config set retention.ms=1 !> is a topic key",
        "millrace cluster config list --all => advanced key source value",
        "millrace cluster config list --node 9 !> no live node has that id",
        "millrace cluster config set --node 1 --loggers root=ERROR => the loggers of node 1",
        "millrace cluster config get root --node 1 --loggers == ERROR",
    ]);
}

#[test]
fn the_current_profile_applies_only_without_an_address() {
    Shell::start(&[]).transcript(&[
        "millrace profile set open -b $MILLRACE_BOOTSTRAP => saved profile open",
        "millrace profile set login -b $MILLRACE_BOOTSTRAP --sasl-user a --sasl-password hush => saved",
        "millrace profile show login => sasl.password=[redacted]",
        "millrace profile use login => is current",
        "millrace topic create t => created",
        "env -u MILLRACE_BOOTSTRAP millrace topic list !> SASL",
        "env -u MILLRACE_BOOTSTRAP millrace topic list --profile open => t 1 1",
        "millrace profile delete login && millrace profile list -o json => \"current\": false",
        "millrace topic list --profile login !> profile login does not exist",
    ]);
}

#[test]
fn a_failure_to_connect_names_every_address_and_the_profile_to_add() {
    let site = Site::new();
    let (secured, _log) = site.start("SSL", &[]);
    let (tls, authority) = (&secured.address, site.path("ca.pem"));
    let [first, second] = [(); 2].map(|()| format!("{}:9092", own_host()));
    let health = "env -u MILLRACE_BOOTSTRAP millrace cluster health";
    Shell::start(&[]).transcript(&[
        &format!("millrace topic list -b {tls} !> uses TLS; add --profile NAME"),
        &format!("millrace profile set prod -b {first},{second} --tls-ca {authority} => saved"),
        "millrace profile use prod => is current",
        &format!("{health} !> cannot connect to {first},{second} ({first}: "),
        &format!("{health} !> also add --profile prod"),
        &format!("{health} -b {tls} !> uses TLS; add --profile prod"),
        &format!("{health} -b {tls} --profile prod => clients are served"),
    ]);
}

#[test]
fn an_acl_for_a_role_without_members_gets_a_warning() {
    let shell = Shell::start(&[crate::access::guarded::AUTHORIZER, "super.users=User:ANONYMOUS"]);
    shell.output("millrace role add traders alice");
    let add = |role| shell.output(&format!("millrace acl add --allow {role} --producer --topic t"));
    assert!(add("Role:tradres").contains("warning: Role:tradres has no members"));
    assert!(!add("Role:traders").contains("warning"));
}

#[test]
fn health_fails_if_an_advertised_address_leads_to_another_cluster() {
    let other = Shell::start(&[]);
    let listeners = format!("listeners=PLAINTEXT://{}:9092", own_host());
    let advertised = format!("advertised.listeners=PLAINTEXT://{}", other.node.address);
    Shell::start(&[&listeners, &advertised])
        .transcript(&["millrace cluster health !> it belongs to another cluster"]);
}

#[test]
fn a_wrong_advertised_listener_is_named() {
    let (host, unused) = (own_host(), format!("{}:9092", own_host()));
    let listeners = format!("listeners=PLAINTEXT://{host}:9092");
    let shell = Shell::start(&[&listeners, &format!("advertised.listeners=PLAINTEXT://{unused}")]);
    shell.transcript(&[
        "millrace topic create t => created",
        "millrace topic describe t => set its advertised.listeners",
        &format!("millrace cluster health !> cannot connect to {unused}"),
    ]);
}
