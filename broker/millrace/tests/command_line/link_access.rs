//! `millrace link create --copy`: ACLs, roles, quotas and schemas.

use super::links::{FAST, wait_for};
use super::shell::Shell;

const AUTHORIZER: [&str; 2] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found=true",
];
const LIST: &str = "(millrace acl list; millrace role list; millrace quota list)";

fn create_from(source: &Shell) -> String {
    format!("millrace link create l --source {} {FAST}", source.node.address)
}

fn assert_lists(shell: &Shell, present: &[&str], absent: &[&str]) {
    let listed = shell.output(LIST);
    assert!(present.iter().all(|it| listed.contains(it)), "{listed}");
    assert!(!absent.iter().any(|it| listed.contains(it)), "{listed}");
}

#[test]
fn access_rules_follow_the_source_until_the_promotion_and_local_ones_stay() {
    let source = Shell::start(&AUTHORIZER);
    let shell = Shell::start(&[AUTHORIZER[0], AUTHORIZER[1], "super.users=Role:admins"]);
    source.output(
        "set -e; for t in both copied taken; do \
           millrace acl add --allow User:u --operation read --topic $t; done; \
         millrace acl add --allow 'User:*' --operation all --cluster; \
         millrace role add traders alice bob; millrace role add admins mallory; \
         millrace quota set --user carol producer_byte_rate=111 consumer_byte_rate=222",
    );
    shell.output(
        "set -e; millrace acl add --allow User:u --operation read --topic both; \
         millrace quota set --user carol producer_byte_rate=333",
    );
    shell.transcript(&[
        &format!("{} --copy users !> choose among acls", create_from(&source)),
        &format!("{} --copy roles => created", create_from(&source)),
    ]);
    wait_for(&shell, LIST, "alice");
    assert_lists(&shell, &["bob"], &["copied", "222", "mallory"]);
    shell.transcript(&["millrace link update l --copy acls,roles,quotas => updated"]);
    wait_for(&shell, LIST, "222");
    assert_lists(&shell, &["copied", "taken", "333"], &["111", "mallory", "kafka-cluster"]);

    shell.output(
        "set -e; millrace acl add --allow User:u --operation read --topic taken; \
         millrace role add traders bob",
    );
    source.output(
        "set -e; for t in both copied taken; do \
           millrace acl remove --allow User:u --operation read --topic $t; done; \
         millrace role remove traders alice bob; \
         millrace quota set --user carol consumer_byte_rate=444",
    );
    // The promotion syncs a last time.
    shell.transcript(&["millrace link promote l => promoted"]);
    assert_lists(&shell, &["both", "taken", "bob", "333", "444"], &["copied", "alice", "222"]);
    shell.transcript(&["millrace link delete l => deleted"]);
    assert_lists(&shell, &["444"], &[]);
}

#[test]
fn with_a_prefix_a_copied_role_grants_nothing_on_the_topics_of_this_cluster() {
    let (source, shell) = (Shell::start(&AUTHORIZER), Shell::start(&AUTHORIZER));
    source.output(
        "set -e; millrace role add traders mallory; millrace role add readers alice; \
         millrace acl add --allow Role:readers --operation read --topic orders",
    );
    shell.output("millrace acl add --allow Role:traders --operation write --topic own");
    let create = format!("{} --copy acls,roles --topic-prefix dc1.", create_from(&source));
    shell.transcript(&[&format!("{create} => created")]);
    wait_for(&shell, "millrace role list", "alice");
    assert_lists(&shell, &["dc1.orders"], &["mallory"]);
    wait_for(&shell, "millrace link status l", "the members of Role:traders are not copied");
    shell.transcript(&[
        "millrace acl add --allow Role:readers --operation read --topic own => own",
        "millrace link promote l => promoted",
    ]);
    assert_lists(&shell, &["dc1.orders"], &["alice", "mallory"]);
}

#[test]
fn a_link_cannot_copy_what_its_creator_or_its_source_user_may_not() {
    let (source, shell) = (Shell::start(&AUTHORIZER), Shell::start(&AUTHORIZER));
    let open = Shell::start(&[]);
    open.transcript(&[&format!("{} --copy acls !> has no authorizer", create_from(&source))]);
    source.output("millrace acl add --allow 'User:*' --operation alter --cluster");
    shell.transcript(&[
        &format!("{} --copy acls !> SECURITY_DISABLED to DescribeAcls", create_from(&open)),
        &format!("{} --copy quotas !> CLUSTER_AUTHORIZATION_FAILED", create_from(&source)),
        "millrace acl add --allow 'User:*' --operation alter --cluster => Cluster",
        "millrace acl add --allow 'User:*' --operation describe-configs --cluster => Cluster",
        &format!("{} --copy quotas !> authorization failed", create_from(&open)),
        &format!("{} --copy roles => created", create_from(&open)),
        "millrace link update l --copy quotas !> authorization failed",
    ]);
}

#[test]
fn schemas_keep_their_ids_and_can_be_changed_after_the_promotion() {
    let (source, shell) = (Shell::start(&[]), Shell::start(&[]));
    let register = |subject: &str, kind: &str| {
        format!("echo '\"{kind}\"' | millrace schema register {subject} -")
    };
    // The source has no `_schemas` yet.
    let create = format!("{} --copy schemas --topic-prefix dc1.", create_from(&source));
    shell.transcript(&[&format!("{create} => mirrors 0 topic(s)")]);
    source.transcript(&[
        &format!("{} => id 1", register("a", "int")),
        &format!("{} => id 2", register("b", "long")),
    ]);
    wait_for(&shell, "millrace schema get --id 2", "long");
    shell.transcript(&[
        &format!("{} !> read-only copy", register("c", "string")),
        "millrace link promote l => promoted 1 topic(s)",
        &format!("{} => id 3", register("c", "string")),
    ]);
    let address = &shell.node.address;
    source.transcript(&[&format!(
        "millrace link reverse back --source {address} --copy schemas {FAST} => _schemas continue"
    )]);
    wait_for(&source, "millrace schema get --id 3", "string");
}

#[test]
fn a_link_that_mirrors_the_schemas_under_a_prefix_refuses_to_copy_them() {
    let (source, shell) = (Shell::start(&[]), Shell::start(&[]));
    source.transcript(&["echo '\"int\"' | millrace schema register a - => id 1"]);
    shell.transcript(&[
        &format!("{} --topics _schemas --topic-prefix dc1. => created", create_from(&source)),
        "millrace link update l --copy schemas !> already mirrors _schemas as dc1._schemas",
    ]);
}

#[test]
fn a_failback_takes_the_state_of_the_serving_site_and_lists_each_difference() {
    let settings = [AUTHORIZER[0], "super.users=User:ANONYMOUS;Role:admins"];
    let (old, new) = (Shell::start(&settings), Shell::start(&settings));
    let flags = "--topics '*' --copy acls,roles,quotas";
    let acl =
        |verb, user| format!("millrace acl {verb} --allow User:{user} --operation read --topic t");
    old.output(&format!(
        "set -e; millrace topic create t --partitions 1; seq 9 | millrace produce t; \
         for g in rewound gone; do millrace consume t --group $g; done; {}; {}; \
         millrace role add traders bob; millrace role add admins ada; \
         millrace quota set --user feed producer_byte_rate=111",
        acl("add", "leaver"),
        acl("add", "later"),
    ));
    new.output(&format!(
        "set -e; {} {flags}; millrace link promote l; {}; {}; millrace role remove traders bob; \
         millrace quota set --user feed producer_byte_rate=555; millrace group delete gone; \
         millrace group seek rewound --to 4; millrace topic alter t --config retention.ms=-1",
        create_from(&old),
        acl("remove", "leaver"),
        acl("add", "joiner"),
    ));
    let reverse = |source| format!("{} {flags}", create_from(source).replace("create", "reverse"));
    let plan = "acl Allow User:leaver from * to Read Topic:Literal:t present - remove \
                role User:bob in Role:traders present - remove \
                quota user=feed producer_byte_rate 111 555 change \
                acl Allow User:joiner from * to Read Topic:Literal:t - present add \
                role User:ada in Role:admins present - keep \
                config t retention.ms - -1 add \
                offset gone t-0 9 - remove \
                offset rewound t-0 9 4 change";
    old.transcript(&[&format!("{} --dry-run => action {plan} dry run", reverse(&new))]);
    assert_lists(&old, &["leaver", "bob", "111"], &["joiner"]);
    old.transcript(&["millrace group describe gone => t 0 9 9"]);
    old.transcript(&[&format!("{} => action {plan} reversed", reverse(&new))]);
    assert_lists(&old, &["joiner", "later", "ada", "555"], &["leaver", "bob"]);
    wait_for(&old, "millrace group describe rewound", "t 0 4 9");

    new.output(&format!("set -e; {}; millrace group seek rewound --to 2", acl("remove", "later")));
    old.transcript(&[
        "millrace link update l --groups 'rewound,gone' => updated",
        "millrace link promote l => promoted",
        "millrace consume t --group rewound --format %s 2>/dev/null == 3456789",
    ]);
    new.output(&reverse(&old));
    for site in [&old, &new] {
        assert_lists(site, &["joiner", "555"], &["leaver", "later", "bob"]);
    }
    old.transcript(&["millrace consume t --group gone --format %s 2>/dev/null == 123456789"]);
}

#[test]
fn a_reversal_learns_nothing_about_a_topic_that_its_user_may_not_read() {
    let (old, new) = (Shell::start(&[]), Shell::start(&AUTHORIZER));
    old.output("for t in open secret; do millrace topic create $t --partitions 1; done");
    new.transcript(&[
        &format!("{} --topics '*' => created", create_from(&old)),
        "millrace link promote l => promoted 2 topic(s)",
        "millrace acl add --allow 'User:*' --operation describe --topic secret => secret",
    ]);
    let reverse = format!("millrace link reverse back --source {}", new.node.address);
    old.transcript(&[
        &format!("{reverse} --topics '*' --dry-run => open continue secret keep"),
        &format!("{reverse} --topics secret !> a user that may read the topics"),
    ]);
}

#[test]
fn a_dry_run_fails_like_the_reversal_while_diverged_schemas_are_protected() {
    let (old, new) = (Shell::start(&[]), Shell::start(&[]));
    old.transcript(&["echo '\"int\"' | millrace schema register a - => id 1"]);
    new.transcript(&[
        &format!("{} --copy schemas => created", create_from(&old)),
        "millrace link promote l => promoted 1 topic(s)",
    ]);
    let reverse =
        format!("millrace link reverse back --source {} --copy schemas", new.node.address);
    let protected = "topic _schemas must be deleted and copied again. Topic _schemas holds";
    old.transcript(&[
        "echo '\"long\"' | millrace schema register b - => id 2",
        &format!("{reverse} --dry-run !> {protected}"),
        &format!("{reverse} --dry-run !> _schemas replace never copied to the source"),
        &format!("{reverse} !> {protected}"),
        &format!("{reverse} --allow-data-loss !> {protected}"),
        "millrace link status == no links",
    ]);
    old.output("millrace cluster config set 'millrace.protected.topics=!_schemas'");
    old.transcript(&[
        &format!("{reverse} --dry-run => dry run: nothing was changed"),
        &format!("{reverse} --allow-data-loss => reversed link back"),
    ]);
}
