//! The console's login by OpenID Connect. The tests play the page and the browser.

use serde_json::{Value, json};

use super::console::LISTEN;
use super::issuer::{Behaviour, CLIENT_ID, ClientMethod, Issuer, SECRET, changed, fields};
use super::site::Site;
use crate::node::console::{Console, Reply};
use crate::node::{Node, eventually};

/// The console as the browser sees it, behind a proxy that terminates TLS.
const PAGE: &str = "https://proxy.example/kafka/";
const KAFKA: &str = "sasl.oauthbearer.expected.audience=kafka";

struct Setup {
    _node: Node,
    site: Site,
    issuer: Issuer,
    anonymous: Console,
}

/// A login between the provider's redirect and the page's request.
struct Pending {
    browser: Console,
    callback: Value,
}

impl Pending {
    fn finish(&self) -> Reply {
        self.browser.send("POST /api/session", json!({ "callback": self.callback }))
    }
}

impl Setup {
    /// A node with a confidential client, unless `more` says otherwise.
    fn start(more: &[&str]) -> Setup {
        Setup::start_with(Behaviour::default(), more)
    }

    fn start_with(behaviour: Behaviour, more: &[&str]) -> Setup {
        let site = Site::new();
        let issuer = Issuer::start(&site);
        issuer.behave(behaviour);
        let (url, audit, trusted) = (&issuer.url, site.path("audit.log"), site.path("ca.pem"));
        let jaas = "listener.name.sasl_plaintext";
        let settings = format!(
            "{LISTEN}\nsasl.enabled.mechanisms=PLAIN,OAUTHBEARER\nsuper.users=User:ada\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
             {jaas}.plain.sasl.jaas.config=PlainLoginModule required user_ada=\"secret\";\n\
             {jaas}.oauthbearer.sasl.jaas.config=OAuthBearerLoginModule required \
             ssl.truststore.location=\"{trusted}\";\n\
             sasl.oauthbearer.expected.issuer={url}\n\
             millrace.oauth.groups.claim.name=groups\nmillrace.audit.log.path={audit}\n\
             millrace.console.oidc.client.id={CLIENT_ID}\nmillrace.console.oidc.client.secret={SECRET}"
        );
        let (node, _) = site.start("SASL_PLAINTEXT", &[&[settings.as_str()], more].concat());
        let console = Console::at(&node.http_url("console"));
        let anonymous =
            console.with("Origin", "https://proxy.example").with("Sec-Fetch-Site", "same-origin");
        Setup { _node: node, site, issuer, anonymous }
    }

    fn begin_in(&self, browser: &Console) -> Pending {
        let reply = browser.send("POST /api/login", json!({ "redirectUri": PAGE }));
        let url = reply.json["url"].as_str().unwrap_or_else(|| panic!("{}", reply.json));
        Pending { browser: self.holding(&reply, "login"), callback: self.issuer.authorize(url) }
    }

    fn begin(&self) -> Pending {
        self.begin_in(&self.anonymous)
    }

    fn log_in(&self) -> Console {
        self.holding(&self.begin().finish(), "session")
    }

    /// A browser with the cookie that `reply` sets.
    #[track_caller]
    fn holding(&self, reply: &Reply, purpose: &str) -> Console {
        assert_eq!(reply.status, 200, "{}", reply.json);
        let mut cookies = reply.head.lines().filter_map(|line| line.strip_prefix("set-cookie: "));
        let cookie = cookies.find(|it| it.starts_with(&format!("millrace_{purpose}_"))).unwrap();
        assert!(cookie.ends_with("HttpOnly; SameSite=Strict; Secure"), "{cookie}");
        self.anonymous.with("Cookie", cookie.split(';').next().unwrap())
    }

    fn assert_audited(&self, words: &[&str]) {
        eventually(&words.join(" "), || {
            let log = std::fs::read_to_string(self.site.path("audit.log")).ok()?;
            log.lines().any(|line| words.iter().all(|word| line.contains(word))).then_some(())
        });
    }

    #[track_caller]
    fn assert_fails(&self, reply: &Reply, status: u16, words: &str) {
        let message = reply.json["error"].as_str().unwrap_or_default();
        assert!(reply.status == status && message.contains(words), "{words}: {}", reply.json);
        assert!(!reply.head.contains("set-cookie"), "{}", reply.head);
        self.assert_audited(&["authentication_failed", "OIDC", words]);
    }
}

#[test]
fn a_user_gets_the_principal_and_roles_of_the_access_token_until_the_logout() {
    let setup =
        Setup::start(&[KAFKA, "millrace.console.oidc.scopes=api://kafka/use groups,openid"]);
    let methods = json!({ "password": true, "token": true, "singleSignOn": true });
    assert_eq!(setup.anonymous.get("login"), methods);
    let url = setup.anonymous.call("POST /api/login", json!({ "redirectUri": PAGE }))["url"].take();
    let query = fields(url.as_str().unwrap().split_once('?').unwrap().1);
    assert_eq!(query["scope"], "openid api://kafka/use groups");

    let password = json!({ "user": "ada", "password": "secret" });
    let ada = setup.holding(&setup.anonymous.send("POST /api/session", password), "session");
    assert_eq!(ada.get("session")["clusterOperations"], json!(["Describe", "DescribeConfigs"]));
    let acl = json!({
        "resourceType": "Topic", "patternType": "Literal", "resourceName": "orders",
        "principal": "Role:traders", "host": "*", "operation": "Read", "permission": "Allow",
    });
    ada.call("POST /api/acls", json!([acl]));
    for name in ["orders", "payroll"] {
        ada.call("POST /api/topics", json!({ "name": name }));
    }

    let eve = setup.log_in();
    let session = eve.get("session");
    assert_eq!(session["principal"], "User:eve");
    assert_eq!(session["clusterOperations"], json!([]));
    assert_eq!(eve.get("topics/orders")["operations"], json!(["Read"]));
    assert_eq!(eve.send("GET /api/topics/payroll", "").status, 403);
    setup.assert_audited(&["\"authenticated\"", "OIDC", "User:eve"]);
    eve.call("DELETE /api/session", "");
    assert_eq!(eve.send("GET /api/session", "").status, 401);
}

#[test]
fn a_response_counts_once_and_only_in_the_browser_that_asked_for_it() {
    let setup = Setup::start(&[KAFKA]);
    let (own, other) = (setup.begin(), setup.begin());
    let with = |browser: &Console, changes: Value| {
        let callback = changed(own.callback.clone(), &changes);
        Pending { browser: browser.clone(), callback }.finish()
    };
    for (browser, changes) in [
        (&setup.anonymous, json!({})),
        (&other.browser, json!({})),
        (&own.browser, json!({ "state": other.callback["state"] })),
        (&own.browser, json!({ "state": "1.a.b", "error": "text of another site" })),
        (&own.browser, json!({ "redirectUri": "https://other.example/" })),
    ] {
        setup.assert_fails(&with(browser, changes), 401, "began in another browser");
    }
    for (changes, words) in [
        (json!({ "iss": "https://other.example" }), "is not from"),
        (json!({ "iss": null }), "is not from"),
        (json!({ "code": null }), "no valid code"),
        (json!({ "error": "access_denied", "errorDescription": "No." }), "access_denied (No.)"),
    ] {
        setup.assert_fails(&with(&own.browser, changes), 401, words);
    }
    let cross_site = own.browser.with("Sec-Fetch-Site", "cross-site");
    assert_eq!(with(&cross_site, json!({})).status, 403);
    assert_eq!(cross_site.send("POST /api/login", json!({ "redirectUri": PAGE })).status, 403);
    for uri in ["", "javascript:alert(1)", "//other.example", "https://a/#b", "https://a/\r\n"] {
        assert_eq!(own.browser.send("POST /api/login", json!({ "redirectUri": uri })).status, 400);
    }
    assert_eq!(setup.issuer.state().token_requests, 0);

    // The code of another login does not fit this login's PKCE verifier.
    let injected = with(&own.browser, json!({ "code": other.callback["code"] }));
    setup.assert_fails(&injected, 401, "invalid_grant");
    assert_eq!(own.finish().json["principal"], "User:eve");
    setup.assert_fails(&own.finish(), 401, "invalid_grant");
}

#[test]
fn a_login_in_progress_outlasts_other_tabs_and_other_clients() {
    let setup = Setup::start(&[KAFKA]);
    let first = setup.begin();
    let second_tab = setup.begin_in(&first.browser);
    for _ in 0..500 {
        setup.anonymous.call("POST /api/login", json!({ "redirectUri": PAGE }));
    }
    let first = Pending { browser: second_tab.browser, ..first };
    assert_eq!(first.finish().json["principal"], "User:eve");
}

#[test]
fn invalid_tokens_open_no_session() {
    let setup = Setup::start(&[KAFKA]);
    let id = |id_claims: Value| Behaviour { id_claims, ..Behaviour::default() };
    let access = |access_claims: Value| Behaviour { access_claims, ..Behaviour::default() };
    let response = |response: Value| Behaviour { response, ..Behaviour::default() };
    for (behaviour, words) in [
        (id(json!({ "nonce": "other" })), "nonce belongs to another login"),
        (id(json!({ "nonce": null })), "nonce belongs to another login"),
        (id(json!({ "aud": "kafka" })), "is another client"),
        (id(json!({ "aud": [CLIENT_ID, "other"], "azp": "other" })), "is another client"),
        (id(json!({ "iss": "https://other.example" })), "ID token is invalid: the token's issuer"),
        (id(json!({ "exp": 1 })), "ID token is invalid: the token has expired"),
        (Behaviour { forges_id_token: true, ..Behaviour::default() }, "not in the key set"),
        (access(json!({ "aud": "account" })), "access token (the token's audience is not in"),
        (access(json!({ "exp": 1 })), "access token (the token has expired"),
        (response(json!({ "access_token": "opaque" })), "nor the ID token (the token's audience"),
        (response(json!({ "id_token": null })), "it has no ID token"),
        (response(json!({ "id_token": 7 })), "has the wrong type"),
    ] {
        setup.issuer.behave(behaviour);
        setup.assert_fails(&setup.begin().finish(), 401, words);
    }
    setup.issuer.behave(response(json!({ "padding": "x".repeat(1 << 20) })));
    setup.assert_fails(&setup.begin().finish(), 503, "the response is over");
}

#[test]
fn the_id_token_names_the_user_where_the_listener_accepts_it_but_not_the_access_token() {
    let setup = Setup::start(&["sasl.oauthbearer.expected.audience=kafka,console"]);
    assert_eq!(setup.log_in().get("session")["principal"], "User:eve");
    let response = json!({ "access_token": "ya29.opaque" });
    setup.issuer.behave(Behaviour { response, ..Behaviour::default() });
    assert_eq!(setup.log_in().get("session")["principal"], "User:pairwise");
}

#[test]
fn user_info_completes_only_a_valid_token_of_the_same_subject() {
    let audience = "sasl.oauthbearer.expected.audience=kafka,console";
    let setup = Setup::start(&[audience, "sasl.oauthbearer.sub.claim.name=email"]);
    let log_in = |changes: Value, response: Value, access_claims: Value| {
        let user_info = changed(json!({ "sub": "pairwise", "email": "a@example.com" }), &changes);
        setup.issuer.behave(Behaviour {
            user_info,
            response,
            access_claims,
            ..Behaviour::default()
        });
        setup.begin().finish()
    };
    let opaque = |changes| log_in(changes, json!({ "access_token": "opaque" }), Value::Null);
    assert_eq!(opaque(json!({ "aud": "other", "exp": 1 })).json["principal"], "User:a@example.com");
    setup.assert_fails(&opaque(json!({ "sub": "other" })), 401, "about another user");
    setup.assert_fails(&opaque(json!({ "email_verified": false })), 401, "lacks the claim");
    let elsewhere = json!({ "_claim_names": { "groups": "source" } });
    setup.assert_fails(&opaque(elsewhere), 401, "leaves out the groups");

    // UserInfo rejects these access tokens. Only one that the listener accepts can do without it.
    setup.assert_fails(&log_in(json!({}), Value::Null, Value::Null), 503, "UserInfo response");
    let complete = json!({ "email": "b@example.com", "groups": null });
    assert_eq!(log_in(json!({}), Value::Null, complete).json["principal"], "User:b@example.com");
}

#[test]
fn unusable_user_info_does_not_log_a_user_in_without_roles() {
    let setup = Setup::start(&[KAFKA]);
    let log_in = |user_info: Value| {
        setup.issuer.behave(Behaviour {
            discovery: json!({ "userinfo_endpoint": format!("{}/lenient", setup.issuer.url) }),
            access_claims: json!({ "sub": "u", "groups": null }),
            user_info,
            ..Behaviour::default()
        });
        setup.begin().finish()
    };
    for (user_info, reason) in [
        (json!("e30.e30.c2ln"), "turn off its signing"),
        (json!({ "groups": ["g"] }), "not JSON with a subject"),
        (json!({ "sub": "u", "groups": [7] }), "millrace.oauth.groups.claim.name"),
        (json!({ "sub": "u", "_claim_names": { "groups": "source" } }), "leaves out the groups"),
    ] {
        setup.assert_fails(&log_in(user_info), 401, reason);
    }
    assert_eq!(log_in(json!({ "sub": "alias" })).json["principal"], "User:u");
}

#[test]
fn an_outage_of_user_info_does_not_log_a_user_in_without_roles() {
    let setup = Setup::start(&[KAFKA]);
    setup.issuer.behave(Behaviour {
        discovery: json!({ "userinfo_endpoint": format!("{}/overloaded", setup.issuer.url) }),
        access_claims: json!({ "groups": null }),
        ..Behaviour::default()
    });
    setup.assert_fails(&setup.begin().finish(), 503, "UserInfo response");
}

#[test]
fn health_warns_while_a_node_has_no_signing_keys() {
    let setup = Setup::start_with(Behaviour { is_down: true, ..Behaviour::default() }, &[KAFKA]);
    let password = json!({ "user": "ada", "password": "secret" });
    let ada = setup.holding(&setup.anonymous.send("POST /api/session", password), "session");
    let warns = || ada.get("overview")["warnings"].to_string().contains("oauth-keys-missing");
    eventually("the warning", || warns().then_some(()));
    setup.issuer.behave(Behaviour::default());
    eventually("the end of the warning", || (!warns()).then_some(()));
}

#[test]
fn the_first_login_after_the_provider_has_rotated_its_key_succeeds() {
    let setup = Setup::start(&[KAFKA, "sasl.oauthbearer.jwks.endpoint.refresh.ms=1"]);
    setup.issuer.behave(Behaviour { forges_id_token: true, ..Behaviour::default() });
    setup.assert_fails(&setup.begin().finish(), 401, "not in the key set");
    for key in 1..4 {
        setup.issuer.behave(Behaviour { key, ..Behaviour::default() });
        assert_eq!(setup.log_in().get("session")["principal"], "User:eve");
    }
}

#[test]
fn the_client_authenticates_in_the_way_that_it_is_registered_for() {
    let only = |methods: Value| json!({ "token_endpoint_auth_methods_supported": methods });
    let public = [KAFKA, "millrace.console.oidc.client.secret="];
    for (settings, client_method, discovery, requests) in [
        (&public[..1], ClientMethod::Basic, only(Value::Null), 1),
        (&public[..1], ClientMethod::Post, only(json!(["client_secret_post"])), 1),
        (&public[..1], ClientMethod::Post, json!({}), 2),
        (&public[..], ClientMethod::Public, json!({}), 1),
    ] {
        let setup = Setup::start(settings);
        setup.issuer.behave(Behaviour { client_method, discovery, ..Behaviour::default() });
        assert_eq!(setup.log_in().get("session")["principal"], "User:eve", "{client_method:?}");
        assert_eq!(setup.issuer.state().token_requests, requests, "{client_method:?}");
    }
    let setup = Setup::start(&[KAFKA, "millrace.console.oidc.client.secret=wrong"]);
    setup.assert_fails(&setup.begin().finish(), 401, "invalid_client");
}

#[test]
fn an_outage_of_the_provider_is_reported_and_leaves_passwords_and_sessions_working() {
    let setup = Setup::start(&[KAFKA]);
    let (eve, pending) = (setup.log_in(), setup.begin());
    setup.issuer.behave(Behaviour { is_down: true, ..Behaviour::default() });
    setup.assert_fails(&pending.finish(), 503, "the identity provider is unavailable");
    let begin = || setup.anonymous.send("POST /api/login", json!({ "redirectUri": PAGE }));
    let failed = eventually("discovery fails", || Some(begin()).filter(|it| it.status != 200));
    setup.assert_fails(&failed, 503, "unavailable (discovery document");
    setup.anonymous.call("POST /api/session", json!({ "user": "ada", "password": "secret" }));
    assert_eq!(eve.get("session")["principal"], "User:eve");
    setup.issuer.behave(Behaviour::default());
    eventually("discovery succeeds", || (begin().status == 200).then_some(()));
    assert_eq!(pending.finish().json["principal"], "User:eve");
}

#[test]
fn a_running_node_does_not_change_to_a_key_set_that_it_cannot_fetch() {
    let setup = Setup::start(&[KAFKA]);
    let password = json!({ "user": "ada", "password": "secret" });
    let ada = setup.holding(&setup.anonymous.send("POST /api/session", password), "session");
    let key = "listener.name.sasl_plaintext.sasl.oauthbearer.jwks.endpoint.url";
    let change = |path: &str| {
        ada.send("PATCH /api/configs/1", json!({ key: format!("{}/{path}", setup.issuer.url) }))
    };
    let rejected = change("typo").json.to_string();
    assert!(rejected.contains("cannot fetch the key set"), "{rejected}");
    assert_eq!(change("keys").status, 200);
}

#[test]
fn an_expired_session_is_renewed_while_the_provider_agrees_and_ends_otherwise() {
    // Every token counts as expired a millisecond after its check.
    let setup = Setup::start(&[KAFKA, "connections.max.reauth.ms=1"]);
    let assert_ends = |browser: &Console| {
        let has_ended = || (browser.send("GET /api/session", "").status == 401).then_some(());
        eventually("the session ends", has_ended);
    };
    let (eve, issuer) = (setup.log_in(), &setup.issuer);
    // Concurrent requests must not present one refresh token twice.
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                eventually("ten renewals", || {
                    assert_eq!(eve.get("session")["principal"], "User:eve");
                    (issuer.state().token_requests > 10).then_some(())
                });
            });
        }
    });
    setup.assert_audited(&["\"authenticated\"", "OIDC-REFRESH", "User:eve"]);
    setup.issuer.state().grants.clear();
    assert_ends(&eve);
    setup.assert_audited(&["authentication_failed", "OIDC-REFRESH", "invalid_grant"]);

    let eve = setup.log_in();
    setup
        .issuer
        .behave(Behaviour { access_claims: json!({ "sub": "ada" }), ..Behaviour::default() });
    assert_ends(&eve);
    setup.assert_audited(&["authentication_failed", "names another user"]);

    let response = json!({ "refresh_token": null });
    setup.issuer.behave(Behaviour { response, ..Behaviour::default() });
    assert_ends(&setup.log_in());
}
