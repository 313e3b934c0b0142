//! Which certificate chains are accepted, and which chain a key store sends, with the certificates
//! that `stores/chains/make.sh` generates.

use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use tls::rustls::pki_types::{CertificateDer, UnixTime};
use tls::{Context, Setting, Settings};

use crate::handshakes::handshake;
use crate::{load, text};

const ROOTS: (&str, &str) = ("truststore.location", "chains/roots.pem");
const KEY: (&str, &str) = ("key.location", "key.pem");
const REQUIRED: (&str, &str) = ("client.auth", "required");

/// Chains that are valid for a client and for a server.
const ACCEPTED: [&str; 11] = [
    "plain",
    "ca-true",
    "any-usage",
    "policies",
    "uuid-extension",
    "p256-sha512",
    "p384-sha512",
    "p521-sha256",
    "pss-long-salt",
    "by-issuing",
    "version-1-by-issuing",
];

fn pem(name: &str) -> String {
    text(&format!("chains/{name}.pem"))
}

fn blocks(pem: &str) -> Vec<Vec<u8>> {
    let bodies = pem.split("-----").skip(2).step_by(4);
    bodies.map(|body| STANDARD.decode(body.replace('\n', "")).unwrap()).collect()
}

fn presenting(name: &str) -> Context {
    load(&[ROOTS, KEY, REQUIRED, ("keystore.certificate.chain", &pem(name))]).unwrap()
}

fn log_in(name: &str) -> Result<Option<String>, String> {
    handshake(&presenting("plain"), &presenting(name), "localhost")
}

#[test]
fn certificates_that_java_accepts_name_clients_and_servers() {
    for name in ACCEPTED {
        let both = presenting(name);
        assert_eq!(handshake(&both, &both, "localhost"), Ok(Some("CN=localhost".into())), "{name}");
        assert!(
            handshake(&both, &both, "other").unwrap_err().contains("NotValidForName"),
            "{name}"
        );
    }
    assert_eq!(log_in("by-server-ca"), Ok(Some("CN=localhost".into())));
}

#[test]
fn a_changed_subject_or_signature_fails_with_every_algorithm() {
    let verifier = presenting("plain").client_verifier().unwrap().unwrap();
    for name in ACCEPTED {
        let chain = blocks(&pem(name));
        let subject = chain[0].windows(9).position(|bytes| bytes == b"localhost").unwrap();
        for at in [subject, chain[0].len() - 1] {
            let mut changed = chain.clone();
            changed[0][at] ^= 1;
            let changed: Vec<CertificateDer<'_>> = changed.into_iter().map(Into::into).collect();
            let verdict = verifier.verify_client_cert(&changed[0], &changed[1..], UnixTime::now());
            assert!(verdict.unwrap_err().to_string().contains("BadSignature"), "{name} {at}");
        }
    }
}

#[test]
fn a_rejected_certificate_has_a_reason_and_a_remedy() {
    for (name, words) in [
        ("sha1", "issue it again with SHA-256"),
        ("by-ed448", "use a CA with an RSA"),
        ("pss-weak-key", "BadSignature"),
        ("server-only", "issue it again with clientAuth"),
        ("unknown-critical", "without `critical`"),
        ("by-explicit-policy", "without `critical`"),
        ("by-constrained", "nameConstraints"),
        ("by-too-deep", "pathlen"),
    ] {
        let error = log_in(name).unwrap_err();
        assert!(error.contains(words), "{name}: {error}");
    }
}

#[test]
fn a_leaf_never_acts_as_an_issuer() {
    for name in ["by-ca-false", "by-no-cert-sign", "by-version-1"] {
        let (honest, impostor) = (presenting("plain"), presenting(name));
        for (server, client) in [(&honest, &impostor), (&impostor, &honest)] {
            let error = handshake(server, client, "localhost").unwrap_err();
            assert!(error.contains("is not a CA"), "{name}: {error}");
        }
    }
    for issuer in ["ca-true-only", "web-server"] {
        let error = log_in(&format!("by-{issuer}")).unwrap_err();
        assert!(error.contains(&format!("CN={issuer}")), "{error}");
        assert!(error.contains("add it to the trust"), "{error}");
    }
}

#[test]
fn a_ca_without_key_usage_issues_clients_once_a_store_of_the_node_has_it() {
    let client = presenting("by-ca-true-only");
    assert!(handshake(&client, &client, "localhost").is_ok());
    let trusting = load(&[
        KEY,
        REQUIRED,
        ("certificate.location", "chains/plain.pem"),
        ("truststore.location", "chains/ca-true-only.pem"),
    ]);
    assert!(handshake(&trusting.unwrap(), &client, "localhost").is_ok());
}

#[test]
fn a_chain_is_built_from_the_ca_that_signed_and_not_from_its_previous_key() {
    let bundle = pem("issuing-previous-key") + &pem("by-issuing");
    let server = load(&[KEY, ("keystore.certificate.chain", &bundle)]).unwrap();
    assert_eq!(handshake(&server, &load(&[ROOTS]).unwrap(), "localhost"), Ok(None));
}

/// A JKS file with a trusted entry before a key entry. Only a password would check its digest.
fn jks(trusted: &[u8], chain: &[Vec<u8>]) -> Vec<u8> {
    let number = |number: usize| u32::try_from(number).unwrap().to_be_bytes().to_vec();
    let sized = |bytes: &[u8]| [number(bytes.len()), bytes.to_vec()].concat();
    let certificate = |der: &[u8]| [b"\0\x05X.509".to_vec(), sized(der)].concat();
    let entry = |kind: usize, alias: u8| [number(kind), vec![0, 1, alias], vec![0; 8]].concat();
    let mut parts = vec![vec![0xfe, 0xed, 0xfe, 0xed], number(2), number(2)];
    parts.extend([entry(2, b'a'), certificate(trusted)]);
    parts.extend([entry(1, b'b'), sized(&blocks(&text("key-aes.pem"))[0]), number(chain.len())]);
    parts.extend(chain.iter().map(|der| certificate(der)));
    parts.push(vec![0; 20]);
    parts.concat()
}

fn key_store(file: &Path) -> Settings {
    Settings::collect(|key| {
        let value = match key {
            "ssl.keystore.location" => file.display().to_string(),
            "ssl.key.password" => "key-secret".to_owned(),
            _ => return None,
        };
        Some(Setting { key: key.to_owned(), value })
    })
}

#[test]
fn a_jks_key_entry_sends_its_own_chain_also_when_it_is_inlined() {
    let (file, client) = (tempfile::NamedTempFile::new().unwrap(), load(&[ROOTS]).unwrap());
    let settings = key_store(file.path());
    let chain = blocks(&pem("by-issuing"));
    for other in ["issuing-previous-key", "issuing-cross-signed", "plain"] {
        std::fs::write(file.path(), jks(&blocks(&pem(other))[0], &chain)).unwrap();
        assert_eq!(handshake(&settings.load().unwrap(), &client, "localhost"), Ok(None), "{other}");
        let inlined = settings.inlined().unwrap();
        assert_eq!(blocks(&inlined["ssl.keystore.certificate.chain"]), chain, "{other}");
    }
}

#[test]
fn a_jks_key_entry_without_issuers_is_completed_from_the_other_entries() {
    let (file, chain) = (tempfile::NamedTempFile::new().unwrap(), blocks(&pem("by-issuing")));
    std::fs::write(file.path(), jks(&chain[1], &chain[..1])).unwrap();
    let server = key_store(file.path()).load().unwrap();
    assert_eq!(handshake(&server, &load(&[ROOTS]).unwrap(), "localhost"), Ok(None));
}

fn block(label: &str, bytes: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", STANDARD.encode(bytes))
}

#[test]
fn a_certificate_that_is_not_strict_der_does_not_fail_its_store() {
    let other = blocks(&pem("ca-true-only")).remove(0);
    let long_length = [&b"\x30\x83\0"[..], &other[2..]].concat();
    let mut small_true = other.clone();
    let at = other.windows(6).position(|bytes| bytes == b"\x55\x1d\x13\x01\x01\xff").unwrap();
    small_true[at + 5] = 1;
    let with = |extra: &[u8]| {
        let extra = block("CERTIFICATE", extra);
        let (chain, roots) = (extra.clone() + &pem("plain"), extra + &pem("roots"));
        load(&[
            KEY,
            REQUIRED,
            ("keystore.certificate.chain", &chain),
            ("truststore.certificates", &roots),
        ])
    };
    for extra in [long_length, small_true] {
        let both = with(&extra).unwrap();
        assert_eq!(both.unusable_trusted_count(), 1);
        assert_eq!(handshake(&both, &both, "localhost"), Ok(Some("CN=localhost".into())));
    }
    assert!(with(&other[..100]).is_err());
}

#[test]
fn the_trust_settings_of_openssl_are_not_part_of_a_certificate() {
    let marked = |name: &str| {
        block("TRUSTED CERTIFICATE", &[blocks(&pem(name)).remove(0), vec![0x30, 0]].concat())
    };
    let (chain, root) = (marked("plain"), marked("roots"));
    let both =
        load(&[KEY, ("keystore.certificate.chain", &chain), ("truststore.certificates", &root)])
            .unwrap();
    assert_eq!(handshake(&both, &both, "localhost"), Ok(None));
}
