//! PLAIN and SCRAM, with valid and crafted messages.

use std::sync::{Arc, LazyLock};

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use sasl::client::Credentials;
use sasl::scram::{self, Account, Credential, Hash};
use sasl::{Exchange, Login, Reason, Step, plain};

const USER: &str = "a=b,c";
static CREDENTIAL: LazyLock<Credential> =
    LazyLock::new(|| Credential::from_password(Hash::Sha256, "right"));

fn plain_server() -> plain::Server {
    plain::Server::new(Arc::new(plain::Users::new([("ada", "right")])))
}

/// Knows `USER` both as a user and as the id of a token of `owner`.
fn scram_server() -> scram::Server {
    let lookup = |name: &str, is_token: bool| {
        let login = Login::of_user(if is_token { "owner" } else { name });
        (name == USER).then(|| Account { credential: CREDENTIAL.clone(), login })
    };
    scram::Server::new(Hash::Sha256, Box::new(lookup))
}

fn step(server: &mut dyn Exchange, message: &[u8]) -> Result<Step, Reason> {
    server.step(message, 0).map_err(|failure| failure.reason)
}

/// Logs in with SCRAM. `edit` changes the server's challenge and the client's final message.
fn scram_login(
    user: &str,
    password: &str,
    is_token: bool,
    edit: fn(String) -> String,
) -> Result<String, Reason> {
    let (user, password, mut server) = (user.to_owned(), password.to_owned(), scram_server());
    let (mut client, first) =
        Credentials::Scram { hash: Hash::Sha256, user, password, is_token }.start();
    let Step::Challenge(challenge) = step(&mut server, &first)? else { panic!("no challenge") };
    let last = String::from_utf8(client.respond(&challenge).unwrap().unwrap()).unwrap();
    let last = edit(last);
    let Step::Done { message, login } = step(&mut server, last.as_bytes())? else {
        panic!("not done")
    };
    assert_eq!(client.respond(&message.unwrap()), Ok(None));
    assert_eq!(step(&mut server, last.as_bytes()), Err(Reason::Finished));
    Ok(login.name)
}

#[test]
fn plain_accepts_only_the_exact_password_and_its_own_authorization_id() {
    for (message, expected) in [
        ("\0ada\0right", None),
        ("ada\0ada\0right", None),
        ("root\0ada\0right", Some(Reason::AuthorizationId)),
        ("\0ada\0righ", Some(Reason::WrongPassword)),
        ("\0ada\0right ", Some(Reason::WrongPassword)),
        ("\0bob\0right", Some(Reason::UnknownUser)),
        ("\0ada\0right\0", Some(Reason::Malformed)),
        ("\0ada\0", Some(Reason::Malformed)),
    ] {
        assert_eq!(step(&mut plain_server(), message.as_bytes()).err(), expected, "{message:?}");
    }
}

#[test]
fn scram_logs_in_a_user_and_the_owner_of_a_token() {
    assert_eq!(scram_login(USER, "right", false, |last| last).as_deref(), Ok(USER));
    assert_eq!(scram_login(USER, "right", true, |last| last).as_deref(), Ok("owner"));
    assert_eq!(scram_login(USER, "wrong", false, |last| last), Err(Reason::WrongPassword));
}

#[test]
fn scram_rejects_a_wrong_nonce_a_changed_binding_and_a_padded_proof() {
    let edited = |edit| scram_login(USER, "right", false, edit).unwrap_err();
    assert_eq!(edited(|last| last.replace(",r=", ",r=x")), Reason::Nonce);
    assert_eq!(edited(|last| last.replace(",p=", "x,p=")), Reason::Nonce);
    assert_eq!(edited(|last| last.replace("c=biws", "c=eSws")), Reason::ChannelBinding);
    assert_eq!(edited(|last| format!("{}AAAAA", &last[..last.len() - 1])), Reason::WrongPassword);
}

#[test]
fn scram_rejects_a_crafted_authorization_id_and_an_early_final_message() {
    for (first, expected) in [
        ("n,a=root,n=ada,r=1", Reason::AuthorizationId),
        ("p=tls-unique,,n=ada,r=1", Reason::ChannelBinding),
        ("n,,m=required,n=ada,r=1", Reason::Malformed),
        ("n,,n=a=b,r=1", Reason::Malformed),
        ("c=biws,r=1,p=AAAA", Reason::Malformed),
    ] {
        assert_eq!(step(&mut scram_server(), first.as_bytes()), Err(expected), "{first}");
    }
}

#[test]
fn an_unknown_scram_user_gets_a_stable_salt_and_fails_only_at_the_proof() {
    let salt = |user: &str| match step(&mut scram_server(), format!("n,,n={user},r=1").as_bytes()) {
        Ok(Step::Challenge(text)) => {
            String::from_utf8(text).unwrap().split_once(",s=").unwrap().1.to_owned()
        }
        other => panic!("{other:?}"),
    };
    assert_eq!(salt("nobody"), salt("nobody"));
    assert_ne!(salt("nobody"), salt("somebody"));
    assert_eq!(scram_login("nobody", "right", false, |last| last), Err(Reason::UnknownUser));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

    #[test]
    fn no_message_without_the_password_logs_in(text in "([ncrpa]=|,|=2C|biws|AAAA|ada|é|\0|1){0,12}") {
        prop_assert!(step(&mut plain_server(), text.as_bytes()).is_err());
        let is_done = |step| matches!(step, Ok(Step::Done { .. }));
        prop_assert!(!is_done(step(&mut scram_server(), &[b"n,,", text.as_bytes()].concat())));
        let mut server = scram_server();
        step(&mut server, b"n,,n=a=3Db=2Cc,r=1").unwrap();
        prop_assert!(step(&mut server, text.as_bytes()).is_err());
    }
}

/// `Users::verify` compares every PLAIN and HTTP password, as fixed-size digests with `subtle`.
#[test]
fn the_constant_time_comparison_rejects_a_difference_at_any_position_or_in_length() {
    let users = sasl::plain::Users::new([("ada", "secret")]);
    assert!(users.verify("ada", "secret").is_ok());
    let failure = |password| format!("{:?}", users.verify("ada", password).unwrap_err());
    for password in ["Xecret", "secXet", "secreX", "secre", "secretX", "secret\0", ""] {
        assert_eq!(failure(password), failure("unrelated"), "{password:?}");
    }
}

#[test]
fn scram_keeps_only_a_short_first_message() {
    let first = |user: &str, nonce_bytes: usize, extension_bytes: usize| {
        let (nonce, extension) = ("r".repeat(nonce_bytes), "x".repeat(extension_bytes));
        let (mut server, message) =
            (scram_server(), format!("n,,n={user},r={nonce},x={extension}"));
        step(&mut server, message.as_bytes()).map(|_| server.held_bytes())
    };
    let held = first(&"=2C".repeat(1024), 512, 1).unwrap();
    assert!((4096..16 << 10).contains(&held), "{held}");
    assert_eq!(first("ada", 513, 1), Err(Reason::TooLong));
    assert_eq!(first("ada", 20, 4096), Err(Reason::TooLong));
    assert_eq!(first(&"a".repeat(4096), 20, 1), Err(Reason::TooLong));
}
