//! The rights of OAuth logins and of their delegation tokens, and when they end.

use std::time::SystemTime;

use client::Connection;
use protocol::ErrorCode::{self, TopicAuthorizationFailed};
use protocol::messages::*;
use security::{Acl, Operation, Permission, Principal, Resource, ScramMechanism};
use serde_json::json;

use super::oauth::{key_set, login_with};
use super::site::Site;
use crate::access::guarded::{AUTHORIZER, allow};
use crate::node::requests::{BY_NAME_MAX, batch, fetch, known, produce, text};
use crate::node::{Node, eventually};

const PROTOCOL: &str = "SASL_PLAINTEXT";

/// A node on which the role `admins` may do everything, and other users whatever has no ACL.
fn start(site: &Site) -> Node {
    let keys = site.write("keys.json", &key_set(1));
    let settings = [
        "sasl.enabled.mechanisms=OAUTHBEARER,SCRAM-SHA-256",
        &format!("sasl.oauthbearer.jwks.endpoint.url=file:{keys}"),
        "millrace.oauth.groups.claim.name=groups",
        "sasl.oauthbearer.clock.skew.seconds=0",
        AUTHORIZER,
        "super.users=Role:admins",
        "allow.everyone.if.no.acl.found=true",
        "delegation.token.secret.key=key",
    ];
    site.start(PROTOCOL, &settings).0
}

fn oauth(user: &str, group: &str) -> String {
    login_with(1, "EdDSA", json!({"sub": user, "groups": [group], "exp": 4_000_000_000_u64}))
}

fn scram(token: &CreateDelegationTokenResponse) -> String {
    let secret = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, &token.hmac);
    format!(
        "sasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config=ScramLoginModule required \
         username=\"{}\" password=\"{secret}\" tokenauth=\"true\";",
        token.token_id.as_str()
    )
}

fn connect(site: &Site, node: &Node, login: &str) -> Connection {
    Connection::open_with(&node.address, &site.security(PROTOCOL, login)).unwrap()
}

fn create_token(connection: &mut Connection, owner: &str) -> CreateDelegationTokenResponse {
    let request = CreateDelegationTokenRequest::default()
        .with_owner_principal_type(Some(text("User")))
        .with_owner_principal_name(Some(text(owner)));
    let token = connection.call(&request).unwrap();
    assert_eq!(known(token.error_code), ErrorCode::None);
    token
}

fn create_topic(connection: &mut Connection) {
    let created = connection.call(&crate::access::rules::create_topic("t", 1)).unwrap();
    assert_eq!(known(created.topics[0].error_code), ErrorCode::None);
}

#[test]
fn a_token_is_denied_what_its_owners_claimed_roles_are_denied_also_after_a_restart() {
    let site = Site::new();
    let node = start(&site);
    let admin = oauth("admin", "admins");
    create_topic(&mut connect(&site, &node, &admin));
    let token = |login: &str, owner| scram(&create_token(&mut connect(&site, &node, login), owner));
    let tokens = [
        (token(&oauth("carol", "contractors"), "carol"), TopicAuthorizationFailed),
        (token(&admin, "carol"), TopicAuthorizationFailed),
        (token(&oauth("dave", "staff"), "dave"), ErrorCode::None),
        (token(&admin, "erin"), ErrorCode::None),
    ];
    let mut client = site.connect(&node, PROTOCOL, &admin).unwrap();
    client.access().set_password("erin", ScramMechanism::Sha256, "secret", 4096).unwrap();
    let read = Acl { host: "*".into(), ..allow(Operation::Read, Resource::topic("t")) };
    let contractors = Principal::role("contractors");
    let acls = [
        Acl { principal: Principal::user("*"), ..read.clone() },
        Acl { principal: contractors, permission: Permission::Deny, ..read },
    ];
    client.access().create_acls(&acls).unwrap();
    let check = |node: &Node| {
        for (login, expected) in &tokens {
            let mut connection = connect(&site, node, login);
            let error = eventually("a leader", || {
                let response = connection.call_up_to(&fetch("t", 0..1), BY_NAME_MAX).unwrap();
                let error = known(response.responses[0].partitions[0].error_code);
                (error != ErrorCode::NotLeaderOrFollower).then_some(error)
            });
            assert_eq!(error, *expected);
        }
    };
    check(&node);
    assert!(node.stop().success());
    check(&start(&site));
}

/// Checks that a fetch which waits while `end_login` runs gets no record that is written later.
fn assert_waiting_fetch_gets_nothing(
    mut reader: Connection,
    writer: &mut Connection,
    end_login: impl FnOnce(&mut Connection),
) {
    let request = fetch("t", 0..1).with_min_bytes(1).with_max_wait_ms(20_000);
    let waiting = std::thread::spawn(move || {
        let response = reader.call_up_to(&request, BY_NAME_MAX);
        (response.ok(), reader.call(&MetadataRequest::default()).is_ok())
    });
    end_login(writer);
    eventually("a write", || (produce(writer, "t", 0..1, &batch(9, None)) == [0]).then_some(()));
    let (response, is_open) = waiting.join().unwrap();
    // The connection is closed instead if the login ends before the fetch arrives.
    let topics = response.into_iter().flat_map(|response| response.responses);
    let mut partitions = topics.flat_map(|topic| topic.partitions);
    assert!(partitions.all(|it| it.records.is_none_or(|records| records.is_empty())));
    assert!(!is_open);
}

#[test]
fn a_waiting_fetch_gets_no_records_after_its_delegation_token_is_expired() {
    let site = Site::new();
    let node = start(&site);
    let mut owner = connect(&site, &node, &oauth("dave", "staff"));
    create_topic(&mut owner);
    let token = create_token(&mut owner, "dave");
    let reader = connect(&site, &node, &scram(&token));
    assert_waiting_fetch_gets_nothing(reader, &mut owner, |owner| {
        let expire = ExpireDelegationTokenRequest::default().with_hmac(token.hmac);
        assert_eq!(owner.call(&expire.with_expiry_time_period_ms(-1)).unwrap().error_code, 0);
    });
}

#[test]
fn a_waiting_fetch_gets_no_records_after_its_oauth_token_has_expired() {
    let site = Site::new();
    let node = start(&site);
    let mut writer = connect(&site, &node, &oauth("admin", "admins"));
    create_topic(&mut writer);
    let (reader, mut probe) = eventually("two logins with a short-lived token", || {
        let expiry = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs() + 3;
        let open = |expiry: u64| {
            let login = login_with(1, "EdDSA", json!({"sub": "dave", "exp": expiry}));
            Connection::open_with(&node.address, &site.security(PROTOCOL, &login)).ok()
        };
        open(expiry).zip(open(expiry + 1))
    });
    assert_waiting_fetch_gets_nothing(reader, &mut writer, |_| {
        eventually("the later session ends", || probe.call(&MetadataRequest::default()).err());
    });
}
