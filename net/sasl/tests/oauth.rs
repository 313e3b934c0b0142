//! OAUTHBEARER with valid and invalid tokens.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::signature::{Ed25519KeyPair, KeyPair};
use sasl::oauth::{KeySet, Server, TokenError, Validator};
use sasl::{Exchange, Login, Reason, Step};
use serde_json::{Value, json};

const NOW_MS: i64 = 1_000_000;

fn key(seed: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
}

/// A valid token, except for `changes` to its header and its claims.
fn token(seed: u8, changes: &Value) -> String {
    let mut header = json!({"alg": "EdDSA", "kid": "one"});
    let mut claims = json!({"sub": "ada", "iss": "idp", "aud": ["web", "kafka"], "exp": 2000, "realm": {"roles": ["ops"]}});
    for (name, value) in changes.as_object().unwrap() {
        let is_header = ["alg", "kid", "crit"].contains(&name.as_str());
        (if is_header { &mut header } else { &mut claims })[name] = value.clone();
    }
    let signed = [header, claims].map(|part| BASE64.encode(part.to_string())).join(".");
    format!("{signed}.{}", BASE64.encode(key(seed).sign(signed.as_bytes())))
}

fn log_in(authorization: &str, token: &str, audiences: &[&str]) -> Result<Login, Reason> {
    let x = BASE64.encode(key(1).public_key());
    let keys = json!({"keys": [{"kty": "oct", "k": "AA"}, {"kty": "OKP", "crv": "Ed25519", "kid": "one", "x": x}]});
    let keys = KeySet::parse(keys.to_string().as_bytes()).unwrap();
    let validator = Validator {
        issuer: Some("idp".to_owned()),
        audiences: audiences.iter().map(|name| (*name).to_owned()).collect(),
        allows_any_audience: false,
        clock_skew_ms: 30_000,
        subject_claim: "sub".to_owned(),
        groups_claim: Some("realm.roles".to_owned()),
    };
    let mut server = Server::new(move |token, now_ms| validator.validate(token, &keys, now_ms));
    let message = format!("n,{authorization},\x01trace=1\x01auth=Bearer {token}\x01\x01");
    match server.step(message.as_bytes(), NOW_MS).map_err(|failure| failure.reason)? {
        Step::Done { login, .. } => Ok(login),
        Step::Challenge(_) => panic!("a challenge"),
    }
}

#[test]
fn a_valid_token_gives_the_subject_its_groups_and_an_expiry() {
    let login = log_in("a=ada", &token(1, &json!({})), &["kafka"]).unwrap();
    let (groups, expiry_ms) = (vec!["ops".to_owned()], Some(2_030_000));
    assert_eq!(login, Login { groups, expiry_ms, ..Login::of_user("ada") });
    assert!(log_in("", &token(1, &json!({"exp": 971, "aud": "kafka"})), &["kafka"]).is_ok());
}

#[test]
fn alg_none_a_wrong_issuer_audience_or_key_id_and_an_expired_token_are_rejected() {
    for (changes, expected) in [
        (json!({"alg": "none"}), TokenError::Algorithm),
        (json!({"alg": "HS256"}), TokenError::Algorithm),
        (json!({"alg": "ES256"}), TokenError::Signature),
        (json!({"kid": "two"}), TokenError::UnknownKey),
        (json!({"crit": ["b64"]}), TokenError::Malformed),
        (json!({"iss": "other"}), TokenError::Issuer),
        (json!({"iss": null}), TokenError::Issuer),
        (json!({"aud": "web"}), TokenError::Audience),
        (json!({"aud": null}), TokenError::Audience),
        (json!({"exp": 970}), TokenError::Expired),
        (json!({"exp": null}), TokenError::Expired),
        (json!({"nbf": 1031}), TokenError::NotYetValid),
        (json!({"sub": " "}), TokenError::Subject),
    ] {
        assert_eq!(log_in("", &token(1, &changes), &["kafka"]), Err(expected.into()), "{changes}");
    }
}

#[test]
fn a_foreign_signature_another_identity_and_an_unexpected_audience_are_rejected() {
    let valid = token(1, &json!({}));
    assert_eq!(log_in("", &token(2, &json!({})), &["kafka"]), Err(TokenError::Signature.into()));
    assert_eq!(log_in("a=root", &valid, &["kafka"]), Err(Reason::AuthorizationId));
    assert_eq!(log_in("", &valid, &[]), Err(TokenError::Audience.into()));
}

#[test]
fn a_claim_of_the_wrong_type_is_rejected() {
    for (name, value) in [
        ("nbf", json!("9999")),
        ("nbf", json!([9999])),
        ("exp", json!("9999")),
        ("iat", json!(true)),
        ("iss", json!(1)),
        ("aud", json!(["kafka", 1])),
    ] {
        let result = log_in("", &token(1, &json!({name: value})), &["kafka"]);
        assert_eq!(result, Err(TokenError::ClaimType(name).into()));
    }
}

#[test]
fn a_token_that_leaves_out_its_groups_is_rejected() {
    for changes in [
        json!({"realm": null, "_claim_names": {"realm": "source"}}),
        json!({"_claim_names": {"realm.roles": "source"}}),
        json!({"realm": {"roles": [{"name": "ops"}]}}),
        json!({"realm": {"roles": {"ops": true}}}),
    ] {
        let reason = log_in("", &token(1, &changes), &["kafka"]).unwrap_err().to_string();
        assert!(reason.contains("millrace.oauth.groups.claim.name"), "{changes}: {reason}");
    }
    let unrelated = json!({"realm": null, "hasgroups": true, "_claim_names": {"groups": "source"}});
    assert_eq!(log_in("", &token(1, &unrelated), &["kafka"]).unwrap().groups, [""; 0]);
}
