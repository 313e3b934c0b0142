//! Targets for SASL messages, JAAS texts and key stores.

use std::sync::Arc;

use sasl::gssapi::{self, Acceptor, Keytab};
use sasl::oauth::{self, KeySet, Validator};
use sasl::scram::{self, Account, Credential, Hash};
use sasl::{Exchange, Login, Step, jaas, plain};
use tls::{Certificate, Store};

/// One AES-128 key of `k@R`.
const KEYTAB: &[u8] =
    b"\x05\x02\0\0\0\x25\0\x01\0\x01R\0\x01k\0\0\0\x01\0\0\0\0\x01\0\x11\0\x10sixteen byte key";
/// An AP-REQ for `k@R`, with filler in place of the ticket and the authenticator.
const TICKET: &[u8] = b"\x60\x81\x91\x06\x09\x2a\x86\x48\x86\xf7\x12\x01\x02\x02\x01\0\x6e\x81\x81\x30\x7f\
    \xa0\x03\x02\x01\x05\xa1\x03\x02\x01\x0e\xa2\x07\x03\x05\0\x20\0\0\0\xa3\x5b\x61\x59\x30\x57\
    \xa0\x03\x02\x01\x05\xa1\x03\x1b\x01R\xa2\x0e\x30\x0c\xa0\x03\x02\x01\x01\xa1\x05\x30\x03\x1b\x01k\
    \xa3\x3b\x30\x39\xa0\x03\x02\x01\x11\xa2\x32\x04\x30forty-eight bytes in place of a ticket..........\
    \xa4\x0d\x30\x0b\xa0\x03\x02\x01\x11\xa2\x04\x04\x02..";
const KEY_SET: &[u8] = br#"{"keys":[{"kty":"RSA","kid":"1","n":"AQAB","e":"AQAB"},{"kty":"OKP","crv":"Ed25519","x":"AA"}]}"#;
/// Separates the messages of one exchange.
const SEPARATOR: u8 = 0xfe;

pub fn sasl_messages() -> Vec<Vec<u8>> {
    let messages: [&[u8]; 6] = [
        b"ada\0ada\0secret",
        b"n,a=ada,n=ada,r=1,tokenauth=true\xfec=bixhPWFkYSw=,r=1,p=AAAA",
        b"n,a=ada,\x01auth=Bearer eyJhbGciOiJSUzI1NiIsImtpZCI6IjEifQ.e30.AAAA\x01\x01",
        TICKET,
        KEYTAB,
        KEY_SET,
    ];
    messages.map(<[u8]>::to_vec).into()
}

/// Sends the input to every mechanism. Only PLAIN's password is known, so no other may succeed.
pub fn sasl(input: &[u8]) -> bool {
    let _ = (Keytab::parse(input, "*"), KeySet::parse(input));
    let logs_in = |server: &mut dyn Exchange| {
        let mut steps =
            input.split(|byte| *byte == SEPARATOR).map(|message| server.step(message, 0));
        steps.any(|step| matches!(step, Ok(Step::Done { .. })))
    };
    let credential = Credential {
        salt: vec![1],
        iterations: 1,
        stored_key: vec![2; 32],
        server_key: vec![3; 32],
    };
    let lookup =
        |user: &str, _| (user == "ada").then(|| Account { credential, login: Login::default() });
    assert!(!logs_in(&mut scram::Server::new(Hash::Sha256, Box::new(lookup))));

    let keys = KeySet::parse(KEY_SET).expect("a valid key set");
    let validator = Validator {
        issuer: None,
        audiences: Vec::new(),
        allows_any_audience: true,
        clock_skew_ms: 0,
        subject_claim: "sub".to_owned(),
        groups_claim: None,
    };
    assert!(!logs_in(&mut oauth::Server::new(
        move |token, now| validator.validate(token, &keys, now)
    )));

    let keytab = Keytab::parse(KEYTAB, "k@R").expect("a valid keytab");
    let acceptor = Acceptor { keytab, replays: Arc::default(), local_name: Box::new(|_| None) };
    assert!(!logs_in(&mut gssapi::Server::new(Arc::new(acceptor))));

    logs_in(&mut plain::Server::new(Arc::new(plain::Users::new([("ada", "secret")]))))
}

pub fn jaas_texts() -> Vec<Vec<u8>> {
    let module = "a.B required /* c */ user_a=\"x\\\"\" b='é' c=d; // e\n";
    vec![module.into(), format!("KafkaServer {{ {module} }};").into()]
}

pub fn jaas(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    jaas::parse_modules(&text).is_ok() | jaas::parse_file(&text).is_ok()
}

pub fn key_stores() -> Vec<Vec<u8>> {
    macro_rules! stores {
        ($($name:literal),*) => {
            vec![$(include_bytes!(concat!("../../../net/tls/tests/stores/", $name)).to_vec()),*]
        };
    }
    stores![
        "keys.jks",
        "trust.jks",
        "plain.p12",
        "legacy.p12",
        "certificate.pem",
        "certificate.der",
        "key-3des.pem"
    ]
}

/// Gives no store password, so that mutations are not stopped by the integrity check.
pub fn key_store(input: &[u8]) -> bool {
    let _ = Certificate::parse(input).and_then(|certificate| certificate.subject());
    Store::parse(input, None).and_then(|store| store.keys(Some("key-secret"))).is_ok()
}

#[cfg(test)]
mod tests {
    use sasl::gssapi::KerberosError;

    use super::*;

    #[test]
    fn the_kerberos_seed_gets_as_far_as_the_decryption() {
        let keytab = Keytab::parse(KEYTAB, "k").unwrap();
        let acceptor = Acceptor { keytab, replays: Arc::default(), local_name: Box::new(|_| None) };
        let failure = gssapi::Server::new(Arc::new(acceptor)).step(TICKET, 0).unwrap_err();
        assert_eq!(failure.reason, KerberosError::WrongKey.into());
    }
}
