//! SCRAM credentials, bootstrap users and delegation tokens.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use security::ScramMechanism::{Sha256, Sha512};
use security::{
    BootstrapUser, DelegationToken, Principal, ScramCredential, SecurityImage, SecurityRecord,
};

fn parse(text: &str) -> Result<Vec<(String, ScramCredential)>, String> {
    let users = BootstrapUser::parse_list(text).map_err(|error| error.to_string())?;
    let users = users.iter().map(|user| match user.to_record(b"salt") {
        SecurityRecord::SetScramCredential { user, credential, .. } => (user, credential.unwrap()),
        other => panic!("{other}"),
    });
    Ok(users.collect())
}

#[test]
fn the_keys_are_those_of_the_example_in_rfc_7677() {
    let users =
        parse("SCRAM-SHA-256=[name=user,password=pencil,salt=\"W22ZaJ0SNY7soEsUEjb6gQ==\"]");
    let credential = users.unwrap().remove(0).1;
    let keys = [&credential.stored_key, &credential.server_key].map(|k| BASE64_STANDARD.encode(k));
    assert_eq!(keys[0], "WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=");
    assert_eq!(keys[1], "wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU=");
    assert_eq!(format!("{credential:?}"), "ScramCredential { .. }");
}

#[test]
fn bootstrap_users_take_quoted_passwords_or_salted_ones() {
    let salted = BASE64_STANDARD.encode(Sha512.salted_password(b"a;b,c]", b"salt", 4097));
    let users = parse(&format!(
        "SCRAM-SHA-512=[name=a, password=\"a;b,c]\", iterations=4097]; \
         SCRAM-SHA-512=[name=b,saltedpassword={salted},salt=c2FsdA==,iterations=4097];"
    ));
    let [a, b] = &users.unwrap()[..] else { panic!("two users") };
    assert_eq!((&*a.0, &*b.0, &a.1), ("a", "b", &b.1));
}

#[test]
fn an_invalid_bootstrap_user_is_named_by_position_without_its_text() {
    for (entry, problem) in [
        ("hunter2", "no mechanism"),
        ("PLAIN=[name=a,password=hunter2]", "unknown mechanism"),
        ("SCRAM-SHA-256=name=a,password=hunter2", "brackets"),
        ("SCRAM-SHA-256=[password=hunter2]", "needs a name"),
        ("SCRAM-SHA-256=[name=a,pasword=hunter2]", "unknown field"),
        ("SCRAM-SHA-256=[name=a,password=hunter2,iterations=1]", "iterations"),
        ("SCRAM-SHA-256=[name=a,saltedpassword=c2FsdA==]", "either a password"),
    ] {
        let error = parse(entry).unwrap_err();
        assert!(error.starts_with("entry 1 ") && error.contains(problem), "{error}");
        assert!(!error.contains("hunter2"), "{error}");
    }
}

#[test]
fn a_token_logs_in_with_its_secret_until_it_expires_or_the_key_changes() {
    let mut token = DelegationToken::new([7; 16], b"key", Principal::user("a"), 0);
    token.expiry_ms = 100;
    let (id, secret) = (token.id.clone(), token.secret(b"key"));
    let mut image = SecurityImage::default();
    image.apply(&SecurityRecord::SetToken(Box::new(token)));
    let login = image.token_login(&id, Sha256, b"key", 100).unwrap();
    let (password, salt) = (BASE64_STANDARD.encode(&secret), login.credential.salt.clone());
    let expected = ScramCredential::from_password(Sha256, password.as_bytes(), salt, 4096);
    assert_eq!((login.credential, login.owner), (expected, Principal::user("a")));
    assert!(image.token_login(&id, Sha256, b"key", 101).is_none());
    assert!(image.token_login(&id, Sha256, b"new key", 0).is_none());
    assert!(image.tokens().by_secret(&secret).is_some());
    image.apply(&SecurityRecord::RemoveToken { id });
    assert_eq!(image, SecurityImage::default());
}
