//! `millrace perf` with each kind of login.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use client::Connection;
use protocol::messages::CreateDelegationTokenRequest;
use serde_json::{Value, json};

use super::oauth::{key_set, login_with};
use super::site::{Site, VALID, millrace, stdout};

fn login(mechanism: &str, user: &str, password: &str, is_token: bool) -> String {
    format!(
        "sasl.mechanism={mechanism}\nsasl.jaas.config=Module required username=\"{user}\" \
         password=\"{password}\" tokenauth=\"{is_token}\";"
    )
}

#[test]
fn perf_works_with_a_client_certificate_and_every_login() {
    let site = Site::new();
    let keys = site.write("keys.json", &key_set(1));
    let (node, _log) = site.start(
        "SASL_SSL",
        &[
            "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
            "listener.name.sasl_ssl.plain.sasl.jaas.config=PlainLoginModule required user_ada=\"a\";",
            "listener.name.sasl_ssl.ssl.client.auth=required",
            "millrace.bootstrap.scram.users=SCRAM-SHA-256=[name=ada,password=a];\
             SCRAM-SHA-512=[name=ada,password=a]",
            &format!("sasl.oauthbearer.jwks.endpoint.url=file:{keys}"),
            "delegation.token.secret.key=key",
        ],
    );
    let tls = format!(
        "security.protocol=SASL_SSL\nssl.ca.location={}\nssl.keystore.location={}\n",
        site.path("ca.pem"),
        site.issue("ada.pem", "ada", &[], VALID)
    );
    let scram = login("SCRAM-SHA-256", "ada", "a", false);
    let security = site.security("SASL_SSL", &format!("{tls}{scram}"));
    let mut ada = Connection::open_with(&node.address, &security).unwrap();
    let token = ada.call(&CreateDelegationTokenRequest::default()).unwrap();
    let secret = BASE64_STANDARD.encode(&token.hmac);
    for login in [
        login("PLAIN", "ada", "a", false),
        scram,
        login("SCRAM-SHA-512", "ada", "a", false),
        login("SCRAM-SHA-256", &token.token_id, &secret, true),
        login("SCRAM-SHA-512", &token.token_id, &secret, true),
        login_with(1, "EdDSA", json!({"sub": "ada", "exp": 4_000_000_000_u64})),
    ] {
        let file = site.write("client.properties", &format!("{tls}{login}"));
        let load = ["perf", "e2e", "t", "-n", "10", "--connections", "2", "-o", "json"];
        let output =
            millrace(&[&load[..], &["-b", &node.address, "--command-config", &file]].concat(), "");
        let notes = String::from_utf8_lossy(&output.stderr).into_owned();
        let result: Value = serde_json::from_str(&stdout(output)).unwrap();
        assert_eq!(result["e2e"]["records"], 10, "{login}");
        assert!(!notes.contains("blocking client"), "{login}: {notes}");
    }
}
