//! Which certificates each side accepts, in handshakes without sockets.

use std::ops::Range;

use tls::rustls::{ClientConnection, Connection, ServerConnection};
use tls::{Authority, Certificate, Context, Issued};

use crate::{load, text};

const VALID: Range<i64> = 0..4_000_000_000;
const REQUIRED: (&str, &str) = ("client.auth", "required");

/// Returns the subject of the client's certificate, or the first error of either side.
pub fn handshake(server: &Context, client: &Context, host: &str) -> Result<Option<String>, String> {
    let client =
        ClientConnection::new(client.client().unwrap(), host.to_owned().try_into().unwrap());
    let server = ServerConnection::new(server.server().unwrap());
    let (mut client, mut server) = (client.unwrap().into(), server.unwrap().into());
    for _ in 0..3 {
        transfer(&mut client, &mut server)?;
        transfer(&mut server, &mut client)?;
    }
    assert!(!client.is_handshaking() && !server.is_handshaking());
    Ok(server
        .peer_certificates()
        .map(|chain| Certificate::parse(&chain[0]).unwrap().subject().unwrap()))
}

fn transfer(from: &mut Connection, to: &mut Connection) -> Result<(), String> {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).unwrap();
    }
    let mut rest = &bytes[..];
    while !rest.is_empty() {
        to.read_tls(&mut rest).unwrap();
        to.process_new_packets().map_err(|error| format!("{error:?}"))?;
    }
    Ok(())
}

fn context(trusted: &str, own: &Issued, more: &[(&str, &str)]) -> Context {
    let stores = [
        ("truststore.certificates", trusted),
        ("keystore.key", &own.key),
        ("keystore.certificate.chain", &own.certificate),
    ];
    load(&[&stores, more].concat()).unwrap()
}

#[test]
fn expired_foreign_and_missing_client_certificates_are_rejected() {
    let (ours, theirs) = (Authority::new("ca", VALID), Authority::new("ca", VALID));
    let (trusted, node) = (ours.certificate(), ours.issue("node", &["node"], VALID));
    for version in ["TLSv1.2", "TLSv1.3"] {
        let server = context(trusted, &node, &[REQUIRED, ("enabled.protocols", version)]);
        let with = |own: &Issued| handshake(&server, &context(trusted, own, &[]), "node");
        assert_eq!(with(&ours.issue("ada", &[], VALID)), Ok(Some("CN=ada".to_owned())));
        assert!(with(&ours.issue("ada", &[], 0..1)).unwrap_err().contains("Expired"));
        assert!(
            with(&ours.issue("ada", &[], VALID.end..VALID.end + 1))
                .unwrap_err()
                .contains("NotValidYet")
        );
        assert!(with(&theirs.issue("ada", &[], VALID)).unwrap_err().contains("BadSignature"));
        let anonymous = load(&[("truststore.certificates", trusted)]).unwrap();
        assert!(handshake(&server, &anonymous, "node").unwrap_err().contains("NoCertificates"));
        let lenient = context(trusted, &node, &[("client.auth", "requested")]);
        assert_eq!(handshake(&lenient, &anonymous, "node"), Ok(None));
    }
}

#[test]
fn a_server_certificate_must_name_the_host_unless_the_check_is_off() {
    let authority = Authority::new("ca", VALID);
    let node = authority.issue("common", &["node", "127.0.0.1"], VALID);
    let both = context(authority.certificate(), &node, &[]);
    for (host, is_accepted) in
        [("node", true), ("127.0.0.1", true), ("common", false), ("::1", false)]
    {
        assert_eq!(handshake(&both, &both, host).is_ok(), is_accepted, "{host}");
    }
    let unchecked =
        context(authority.certificate(), &node, &[("endpoint.identification.algorithm", "")]);
    assert!(handshake(&both, &unchecked, "other").is_ok());
}

#[test]
fn a_version_1_certificate_is_accepted_only_from_a_trusted_issuer() {
    let old = Issued { certificate: text("version-1.pem"), key: text("key.pem") };
    let impostor = Authority::new("test-ca", VALID);
    for version in ["TLSv1.2", "TLSv1.3"] {
        let both = context(&text("ca.pem"), &old, &[REQUIRED, ("enabled.protocols", version)]);
        assert!(handshake(&both, &both, "localhost").unwrap().unwrap().contains("CN=localhost"));
        assert!(handshake(&both, &both, "other").unwrap_err().contains("NotValidForName"));
        let doubting = context(impostor.certificate(), &old, &[REQUIRED]);
        assert!(handshake(&doubting, &both, "localhost").unwrap_err().contains("BadSignature"));
    }
}

#[test]
fn a_trusted_certificate_that_is_no_authority_cannot_vouch_for_another() {
    let with = |trusted: &str, name: &str| {
        let own = Issued { certificate: text(name), key: text("key.pem") };
        context(&text(trusted), &own, &[REQUIRED])
    };
    for trusted in ["certificate.pem", "version-1.pem"] {
        let honest = with(trusted, trusted);
        assert!(handshake(&honest, &honest, "localhost").is_ok());
        for name in ["by-leaf.pem", "by-leaf-version-1.pem"] {
            let impostor = with(trusted, name);
            for (server, client) in [(&honest, &impostor), (&impostor, &honest)] {
                let outcome = handshake(server, client, "localhost");
                assert!(outcome.unwrap_err().contains("UnknownIssuer"), "{trusted} {name}");
            }
        }
    }
}

#[test]
fn sides_without_a_common_version_or_suite_fail() {
    let authority = Authority::new("ca", VALID);
    let node = authority.issue("node", &["node"], VALID);
    let with = |setting| context(authority.certificate(), &node, &[setting]);
    let modern = with(("cipher.suites", "TLS_AES_128_GCM_SHA256, UNKNOWN"));
    assert!(handshake(&modern, &with(("enabled.protocols", "TLSv1.3")), "node").is_ok());
    assert!(handshake(&modern, &with(("enabled.protocols", "TLSv1.2")), "node").is_err());
    assert!(
        handshake(&modern, &with(("cipher.suites", "TLS_AES_256_GCM_SHA384")), "node").is_err()
    );
}
