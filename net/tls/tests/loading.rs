//! Stores in every format, and the errors for unusable ones.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use tls::{Certificate, Setting, Settings, Store};

use crate::handshakes::handshake;
use crate::{load, path, text};

const STORE_PASSWORD: (&str, &str) = ("keystore.password", "store-secret");
const KEY_PASSWORD: (&str, &str) = ("key.password", "key-secret");
const CERTIFICATE: (&str, &str) = ("certificate.location", "certificate.pem");

#[test]
fn every_key_store_format_serves_a_handshake() {
    let client = load(&[("truststore.location", "ca.pem")]).unwrap();
    let (key, chain) =
        (text("key-aes.pem").replace('\n', " "), text("certificate.pem").replace('\n', ""));
    for settings in [
        &[("key.location", "key.pem"), CERTIFICATE][..],
        &[("key.location", "key-3des.pem"), CERTIFICATE, KEY_PASSWORD],
        &[("keystore.key", &key), ("keystore.certificate.chain", &chain), KEY_PASSWORD],
        &[("keystore.location", "openssl.p12"), STORE_PASSWORD],
        &[("keystore.location", "plain.p12")],
        &[("keystore.location", "legacy.p12"), STORE_PASSWORD],
        &[("keystore.location", "keys.jks"), STORE_PASSWORD, KEY_PASSWORD],
    ] {
        let server = load(settings).unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(handshake(&server, &client, "localhost"), Ok(None), "{}", settings[0].0);
    }
}

#[test]
fn every_trust_store_format_verifies_a_server() {
    let server = load(&[("key.location", "key.pem"), CERTIFICATE]).unwrap();
    let authority = text("ca.pem");
    for settings in [
        &[("truststore.location", "trust.jks")][..],
        &[("truststore.location", "trust.jks"), ("truststore.password", "store-secret")],
        &[("truststore.location", "trust.p12"), ("truststore.password", "store-secret")],
        &[("truststore.certificates", &authority)],
    ] {
        assert_eq!(handshake(&server, &load(settings).unwrap(), "localhost"), Ok(None));
    }
}

#[test]
fn a_self_signed_ec_key_from_keytool_is_its_own_trust_store() {
    let store = "keytool-ec.p12";
    let trust = [("truststore.location", store), ("truststore.password", "store-secret")];
    let both = load(&[("keystore.location", store), STORE_PASSWORD, trust[0], trust[1]]).unwrap();
    assert_eq!(handshake(&both, &both, "localhost"), Ok(None));
}

#[test]
fn a_store_of_a_listener_replaces_the_inherited_one_in_either_form() {
    let authority = tls::Authority::new("other", 0..4_000_000_000);
    let issued = authority.issue("other", &["localhost"], 0..4_000_000_000);
    let files =
        [("ssl.keystore.location", path("plain.p12")), ("ssl.truststore.location", path("ca.pem"))];
    let texts = [
        ("ssl.keystore.key", issued.key),
        ("ssl.keystore.certificate.chain", issued.certificate),
        ("ssl.truststore.certificates", authority.certificate().to_owned()),
    ];
    let find = |all: &[(&str, String)], key: &str| {
        let (_, value) = all.iter().find(|(name, _)| *name == key)?;
        Some(Setting { key: key.to_owned(), value: value.clone() })
    };
    for (own, inherited) in [(&files[..], &texts[..]), (&texts[..], &files[..])] {
        let settings = Settings::inheriting(|key| find(own, key), |key| find(inherited, key));
        assert!(settings == Settings::collect(|key| find(own, key)), "{}", own[0].0);
        let settings = Settings::inheriting(|_| None, |key| find(inherited, key));
        assert!(settings == Settings::collect(|key| find(inherited, key)), "{}", own[0].0);
    }
}

#[test]
fn an_unusable_store_names_its_key_and_no_password() {
    let wrong = ("keystore.password", "wrong-secret");
    let other = tls::Authority::new("other", 0..1);
    for (settings, words) in [
        (&[("keystore.location", "missing.jks")][..], "cannot read the file"),
        (&[("keystore.location", "make.sh")], "not a valid PEM, PKCS12 or JKS store"),
        (&[("keystore.location", "keys.jks"), wrong], "check ssl.keystore.password"),
        (&[("keystore.location", "openssl.p12"), wrong], "check ssl.keystore.password"),
        (&[("keystore.location", "openssl.p12")], "check ssl.keystore.password"),
        (&[("keystore.location", "keys.jks"), STORE_PASSWORD], "check ssl.key.password"),
        (&[("keystore.location", "trust.jks")], "no private key"),
        (&[("keystore.location", "key.pem")], "no certificate"),
        (&[("key.location", "key-aes.pem"), CERTIFICATE], "check ssl.key.password"),
        (
            &[("key.location", "key.pem"), ("keystore.certificate.chain", other.certificate())],
            "matches",
        ),
        (&[("truststore.location", "key.pem")], "no certificate"),
        (&[("enabled.protocols", "TLSv1.1")], "use TLSv1.3, TLSv1.2"),
        (&[("cipher.suites", "TLS_RSA_WITH_RC4_128_MD5")], "TLS_AES_256_GCM_SHA384"),
    ] {
        let message = load(settings).err().expect(words).to_string();
        assert!(message.starts_with(&format!("ssl.{}", settings[0].0)), "{message}");
        assert!(message.contains(words) && !message.contains("-secret"), "{message}");
    }
}

#[test]
fn a_subject_is_printed_as_java_prints_it() {
    let context = load(&[("key.location", "key.pem"), CERTIFICATE]).unwrap();
    let subject = context.own_certificates().next().unwrap().subject().unwrap();
    assert_eq!(
        subject,
        r"1.2.840.113549.1.9.1=#1603784079,CN=localhost,OU=a+UID=b,O=Acme\, Inc.,C=CH"
    );
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, rng_seed: RngSeed::Fixed(1), ..Default::default() })]

    /// Each store ends with bytes that a digest or a MAC covers, or that hold its parameters.
    #[test]
    fn a_changed_byte_is_an_error_and_never_a_panic(
        name in prop::sample::select(&["keys.jks", "trust.jks", "legacy.p12"][..]),
        at in any::<prop::sample::Index>(),
        flip in 1..=u8::MAX,
    ) {
        let mut bytes = std::fs::read(path(name)).unwrap();
        let at = 32 + at.index(bytes.len() - 96);
        bytes[at] ^= flip;
        prop_assert!(Store::parse(&bytes, Some("store-secret")).is_err());
        let _ = Store::parse(&bytes, None);
        let _ = Certificate::parse(&bytes[at..]).and_then(|certificate| certificate.subject());
    }
}
