//! Logins to the console, and the ACLs of its users.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tls::{Setting, Settings};

use super::site::{Site, USERS, VALID};
use crate::node::console::Console;
use crate::node::{Node, eventually};

pub const LISTEN: &str = "millrace.console.listen=127.0.0.1:0";
const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// A client that trusts the site, and presents the certificate in `key_store` if there is one.
pub fn over_tls(site: &Site, node: &Node, key_store: Option<String>) -> Console {
    let url = node.http_url("console");
    assert!(url.starts_with("https://"), "{url}");
    let setting = |key: &str| {
        let value = match key {
            "ssl.truststore.location" => site.path("ca.pem"),
            "ssl.keystore.location" => key_store.clone()?,
            _ => return None,
        };
        Some(Setting { key: key.to_owned(), value })
    };
    let mut console = Console::at(&url);
    console.tls = Some(Settings::collect(setting).load().unwrap().client().unwrap());
    console
}

fn basic(console: &Console, pair: &str) -> Console {
    console.with("Authorization", &format!("Basic {}", STANDARD.encode(pair)))
}

fn names(topics: Value) -> Vec<Value> {
    topics.as_array().unwrap().iter().map(|topic| topic["name"].clone()).collect()
}

#[test]
fn users_log_in_act_with_their_own_acls_and_are_audited() {
    let site = Site::new();
    let audit = format!("millrace.audit.log.path={}", site.path("audit.log"));
    let mechanisms = "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512";
    let (node, _) = site.start(
        "SASL_SSL",
        &[LISTEN, mechanisms, USERS, AUTHORIZER, "super.users=User:ada", &audit],
    );
    let nobody = over_tls(&site, &node, None);
    assert_eq!(nobody.send("GET /", "").status, 200);
    for stranger in
        [nobody.clone(), basic(&nobody, "ada:wrong"), nobody.with("Authorization", "Bearer x")]
    {
        assert_eq!(stranger.send("GET /api/topics", "").status, 401);
    }
    let ada = basic(&nobody, "ada:right-secret");
    ada.call("PUT /api/users/bob", json!({ "password": "first" }));
    ada.call("PUT /api/roles/readers/members/User%3Abob", "");
    let acl = json!({
        "resourceType": "Topic", "patternType": "Literal", "resourceName": "open",
        "principal": "Role:readers", "host": "127.0.0.1", "operation": "Read", "permission": "Allow",
    });
    ada.call("POST /api/acls", json!([acl]));
    assert_eq!(ada.get("acls"), json!([acl]));
    for name in ["open", "secret"] {
        ada.call("POST /api/topics", json!({ "name": name }));
        ada.call(&format!("POST /api/topics/{name}/records"), json!({ "value": { "text": name } }));
    }

    let log_in = |password: &str| {
        let reply =
            nobody.send("POST /api/session", json!({ "user": "bob", "password": password }));
        let cookie = reply.head.lines().find_map(|line| line.strip_prefix("set-cookie: ")).unwrap();
        assert!(cookie.ends_with("HttpOnly; SameSite=Strict; Secure"), "{cookie}");
        nobody.with("Cookie", cookie.split(';').next().unwrap())
    };
    let bob = log_in("first");
    assert_eq!(names(bob.get("topics")), ["open"]);
    assert_eq!(bob.search_all("open", json!({}))[0]["value"]["text"], "open");
    for request in [
        "POST /api/topics/secret/search",
        "GET /api/topics/secret",
        "POST /api/topics/open/records",
        "DELETE /api/topics/open",
        "GET /api/overview",
        "GET /api/reassignments",
        "GET /api/users",
    ] {
        assert_eq!(bob.send(request, "{}").status, 403, "{request}");
    }

    let cached = basic(&nobody, "bob:first");
    assert_eq!(cached.get("session")["principal"], "User:bob");
    ada.call("PUT /api/users/bob", json!({ "password": "second" }));
    let again = log_in("second");
    again.call("DELETE /api/session", "");
    for ended in [bob, cached, again] {
        assert_eq!(ended.send("GET /api/topics", "").status, 401);
    }
    for words in [
        ["authentication_failed", "wrong password"],
        ["User:ada", "created topic secret"],
        ["User:ada", "produced a record to topic open"],
        ["User:bob", "DeleteTopics"],
    ] {
        eventually(words[1], || {
            let log = std::fs::read_to_string(site.path("audit.log")).ok()?;
            log.lines().any(|line| words.iter().all(|word| line.contains(word))).then_some(())
        });
    }
}

#[test]
fn a_listener_that_requires_certificates_requires_them_for_the_console_too() {
    let site = Site::new();
    let (node, _) = site.start("SSL", &[LISTEN, "ssl.client.auth=required"]);
    let carol = over_tls(&site, &node, Some(site.issue("carol.pem", "carol", &[], VALID)));
    assert_eq!(carol.get("session")["principal"], "User:CN=carol");
    assert_eq!(over_tls(&site, &node, None).send("GET /api/topics", "").status, 0);
    node.kill();
    let (node, _) =
        site.start("SSL", &[LISTEN, "ssl.client.auth=required", "millrace.http.tls=false"]);
    assert_eq!(Console::at(&node.http_url("console")).send("GET /api/topics", "").status, 401);
}
