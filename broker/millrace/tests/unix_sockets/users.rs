//! The principals of local users, in ACLs, quotas, mapping rules and the audit log.

use std::collections::BTreeMap;

use client::{Client, Connection, Security};
use protocol::ErrorCode;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::{CreateDelegationTokenRequest, ProduceRequest};
use security::{Acl, Operation, PatternType, Permission, Principal, QuotaEntity, ResourceType};

use super::site::Site;
use crate::node::requests::{BY_NAME_MAX, batch, known, name};
use crate::node::{Node, eventually};

pub const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const RULES: &str = "listener.name.local.ssl.principal.mapping.rules";
const DENIED: ErrorCode = ErrorCode::TopicAuthorizationFailed;

/// A node whose port has the PLAIN users `admin`, the test's uid, and `Local:` with that uid, and
/// a topic `t`. Also returns a client of `admin`, the super user.
fn start(site: &Site, lines: &str) -> (Node, Client) {
    let (uid, socket) = (site.uid, site.socket.display());
    let node = site.start(&format!(
        "{AUTHORIZER}\nsuper.users=User:admin\nsasl.enabled.mechanisms=PLAIN\n\
         listeners=SASL_PLAINTEXT://127.0.0.1:0,LOCAL://{socket}\n\
         sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
         user_admin=\"pw\" \"user_{uid}\"=\"pw\" \"user_Local:{uid}\"=\"pw\";\n{lines}"
    ));
    let mut admin = Client::connect_with(&node.address, &login("admin")).unwrap();
    let topic =
        client::NewTopic { name: "t".into(), partitions: None, replication: None, configs: vec![] };
    admin.create_topic(&topic).unwrap();
    (node, admin)
}

fn login(user: &str) -> Security {
    let properties = [
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism", "PLAIN"),
        ("sasl.username", user),
        ("sasl.password", "pw"),
    ];
    let properties = properties.map(|(key, value)| (key.to_owned(), value.to_owned()));
    Security::from_properties(&BTreeMap::from(properties)).unwrap()
}

fn may_write(principal: &str, permission: Permission) -> [Acl; 1] {
    [Acl {
        resource_type: ResourceType::Topic,
        pattern_type: PatternType::Literal,
        resource_name: "t".to_owned(),
        principal: Principal::parse(principal).unwrap(),
        host: "*".to_owned(),
        operation: Operation::Write,
        permission,
    }]
}

/// The error and the throttle time of one write.
fn write(address: &str, security: &Security) -> (ErrorCode, i32) {
    let data = PartitionProduceData::default().with_records(Some(batch(3600, None).into()));
    let topic = TopicProduceData::default().with_name(name("t")).with_partition_data(vec![data]);
    let request = ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(30_000)
        .with_topic_data(vec![topic]);
    let mut connection = Connection::open_with(address, security).unwrap();
    let response = connection.call_up_to(&request, BY_NAME_MAX).unwrap();
    (known(response.responses[0].partition_responses[0].error_code), response.throttle_time_ms)
}

/// Writes as the local user, and as the two network users whose names resemble its principal.
fn write_as_all(site: &Site, node: &Node) -> [(ErrorCode, i32); 3] {
    let names = [site.uid.to_string(), format!("Local:{}", site.uid)];
    let [one, other] = names.map(|name| write(&node.address, &login(&name)));
    [write(&site.address, &Security::default()), one, other]
}

#[test]
fn a_local_user_shares_no_acl_with_a_network_user_but_that_for_everyone() {
    let site = Site::new();
    let audit = site.dir.path().join("audit.log");
    let lines = format!(
        "ssl.principal.mapping.rules=RULE:^.*$/admin/\nmillrace.audit.log.path={}",
        audit.display()
    );
    let ((node, mut admin), uid) = (start(&site, &lines), site.uid);
    for (principal, expected) in [
        ("User:ANONYMOUS".to_owned(), [false; 3]),
        (format!("Local:{uid}"), [true, false, false]),
        (format!("User:{uid}"), [false, true, false]),
        (format!("User:Local:{uid}"), [false, false, true]),
        ("User:*".to_owned(), [true; 3]),
    ] {
        let acl = may_write(&principal, Permission::Allow);
        admin.access().create_acls(&acl).unwrap();
        let expected = expected.map(|allowed| if allowed { ErrorCode::None } else { DENIED });
        assert_eq!(write_as_all(&site, &node).map(|it| it.0), expected, "{principal}");
        admin.access().delete_acls(&acl).unwrap();
    }
    admin.access().create_acls(&may_write(&format!("Local:{uid}"), Permission::Allow)).unwrap();
    admin.access().create_acls(&may_write("User:*", Permission::Deny)).unwrap();
    assert_eq!(write(&site.address, &Security::default()).0, DENIED);
    let event = format!(
        r#""listener":"LOCAL","peer":"127.0.0.1:0","mechanism":"UNIX","principal":"Local:{uid}""#
    );
    eventually("the login is audited", || {
        std::fs::read_to_string(&audit).unwrap().contains(&event).then_some(())
    });
}

#[test]
fn a_local_user_shares_no_quota_with_a_network_user() {
    let site = Site::new();
    let ((node, mut admin), uid) = (start(&site, "allow.everyone.if.no.acl.found=true"), site.uid);
    for (user, expected) in [
        (format!("Local:{uid}"), [true, false, false]),
        (uid.to_string(), [false, true, false]),
        (format!("User:Local:{uid}"), [false, false, true]),
    ] {
        let entity = QuotaEntity::from_components([("user", Some(user.as_str()))]).unwrap();
        admin.access().alter_quotas(&entity, &[("producer_byte_rate", Some(1.0))]).unwrap();
        assert_eq!(write_as_all(&site, &node).map(|it| it.1 > 0), expected, "{user}");
        admin.access().alter_quotas(&entity, &[("producer_byte_rate", None)]).unwrap();
    }
}

#[test]
fn a_rule_maps_a_local_user_or_keeps_it_out() {
    let uid = Site::new().uid;
    let other = uid + 1;
    for (rules, expected) in [
        (format!("RULE:^uid={uid},gid=.*$/admin/,DEFAULT"), Some(ErrorCode::None)),
        (format!("RULE:^uid={other},gid=.*$/admin/,DEFAULT"), Some(DENIED)),
        (format!("RULE:^uid={other},gid=.*$/admin/"), None),
    ] {
        let site = Site::new();
        let _node = start(&site, &format!("{RULES}={rules}"));
        let is_admitted = Connection::open(&site.address).is_ok();
        // The client's login is for other nodes, and is not used on this listener.
        let written = is_admitted.then(|| write(&site.address, &login("admin")).0);
        assert_eq!(written, expected, "{rules}");
    }
}

#[test]
fn on_a_socket_with_sasl_only_the_login_counts() {
    let site = Site::new();
    let lines = format!(
        "listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,LOCAL:SASL_PLAINTEXT\n\
         super.users=User:admin;Local:{}",
        site.uid
    );
    let _node = start(&site, &lines);
    assert_eq!(write(&site.address, &login("admin")).0, ErrorCode::None);
    assert_eq!(write(&site.address, &login(&site.uid.to_string())).0, DENIED);
    let error = site.client().live_nodes().unwrap_err().to_string();
    assert!(error.contains("requires a SASL login"), "{error}");
}

#[test]
fn a_local_user_gets_no_token_with_which_to_log_in_over_the_network() {
    let site = Site::new();
    let _node = site.start("delegation.token.secret.key=secret");
    let response = site.connect().call(&CreateDelegationTokenRequest::default()).unwrap();
    assert_eq!(known(response.error_code), ErrorCode::InvalidPrincipalType);
}
