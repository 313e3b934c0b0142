//! TLS and SCRAM between nodes, and the mixed states of a rolling change.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;

use bytes::Bytes;
use rpc::*;
use runtime::block_on;
use sasl::client::Credentials;
use sasl::scram::{self, Account, Credential, Hash};
use sasl::{Exchange, Login};
use tls::{Authority, Context, Setting, Settings};

use crate::support::*;

#[derive(Default)]
struct Secured {
    tls: Option<Context>,
    password: Option<&'static str>,
    is_optional: bool,
    denies: bool,
    failures: RefCell<Vec<String>>,
}

impl Security for Secured {
    fn policy(&self) -> Policy {
        let credentials = self.password.map(|password| Credentials::Scram {
            hash: Hash::Sha512,
            user: "node".to_owned(),
            password: password.to_owned(),
            is_token: false,
        });
        let tls = self.tls.as_ref().map(|tls| (tls.server().unwrap(), tls.client().unwrap()));
        Policy { tls, credentials, is_optional: self.is_optional, ..Policy::default() }
    }

    fn start_login(&self) -> Box<dyn Exchange> {
        let credential = Credential::from_password(Hash::Sha512, self.password.unwrap());
        let lookup = |user: &str, _| Some(Account { credential, login: Login::of_user(user) });
        Box::new(scram::Server::new(Hash::Sha512, Box::new(lookup)))
    }

    fn authorize(
        &self,
        _: SocketAddr,
        certificate: Option<&[u8]>,
        user: Option<&str>,
    ) -> Result<(), String> {
        assert_eq!(
            (certificate.is_some(), user.is_some()),
            (self.tls.is_some(), self.password.is_some())
        );
        if self.denies { Err("denied".to_owned()) } else { Ok(()) }
    }

    fn record_failure(&self, _: SocketAddr, reason: &str) {
        self.failures.borrow_mut().push(reason.to_owned());
    }
}

fn authority() -> Authority {
    Authority::new("ca", 0..4_000_000_000)
}

fn with_tls(issuer: &Authority, trusted: &Authority) -> Secured {
    let node = issuer.issue("node", &["127.0.0.1"], 0..4_000_000_000);
    let lookup = |key: &str| {
        let value = match key {
            "ssl.keystore.key" => &node.key,
            "ssl.keystore.certificate.chain" => &node.certificate,
            "ssl.truststore.certificates" => trusted.certificate(),
            "ssl.client.auth" => "required",
            _ => return None,
        };
        Some(Setting { key: key.to_owned(), value: value.to_owned() })
    };
    Secured { tls: Some(Settings::collect(lookup).load().unwrap()), ..Secured::default() }
}

fn with_password(password: &'static str) -> Secured {
    Secured { password: Some(password), ..Secured::default() }
}

/// Echoes a megabyte. An error comes with the failures that the acceptor has recorded by then.
async fn call(from: Option<Secured>, to: Option<Secured>) -> Result<(), (CallError, Vec<String>)> {
    let (a, b, to) = (Node::new(1), Node::new(2), to.map(Rc::new));
    from.into_iter().for_each(|security| a.peers.set_security(Rc::new(security)));
    to.iter().for_each(|security| b.peers.set_security(security.clone()));
    a.knows(&b);
    let body: Bytes = (0..1 << 20).map(|at: u32| (at % 251) as u8).collect();
    let response = a.peers.call(b.id, ECHO, vec![body.clone()], LIMIT).await;
    assert_eq!(b.recorder.calls.get(), usize::from(response.is_ok()));
    let failures = to.map(|to| to.failures.take()).unwrap_or_default();
    assert_eq!(response.map_err(|error| (error, failures))?, body);
    Ok(())
}

#[test]
fn nodes_talk_over_tls_scram_and_both() {
    block_on(async {
        let ca = authority();
        let both = || Some(Secured { password: Some("right"), ..with_tls(&ca, &ca) });
        call(Some(with_tls(&ca, &ca)), Some(with_tls(&ca, &ca))).await.unwrap();
        call(Some(with_password("right")), Some(with_password("right"))).await.unwrap();
        call(both(), both()).await.unwrap();
    });
}

#[test]
fn a_wrong_password_a_foreign_certificate_and_an_unauthorized_principal_are_rejected() {
    block_on(async {
        let (ca, other) = (authority(), authority());
        let (error, _) =
            call(Some(with_password("wrong")), Some(with_password("right"))).await.unwrap_err();
        assert!(error.to_string().contains("rejected this node's password"), "{error}");
        assert!(call(Some(with_tls(&other, &ca)), Some(with_tls(&ca, &ca))).await.is_err());
        assert!(call(Some(with_tls(&ca, &ca)), Some(with_tls(&other, &ca))).await.is_err());
        let denying = Secured { denies: true, ..with_tls(&ca, &ca) };
        let denied = call(Some(with_tls(&ca, &ca)), Some(denying)).await.unwrap_err();
        assert_eq!(
            denied,
            (CallError::Rejected(Rejection::NotAuthorized), vec!["denied".to_owned()])
        );
    });
}

#[test]
fn only_optional_security_talks_to_a_node_that_lacks_a_layer() {
    block_on(async {
        let ca = authority();
        let both = |is_optional| {
            Some(Secured { password: Some("right"), is_optional, ..with_tls(&ca, &ca) })
        };
        let weaker: [&dyn Fn() -> Option<Secured>; 3] =
            [&|| None, &|| Some(with_tls(&ca, &ca)), &|| Some(with_password("right"))];
        for weaker in weaker {
            call(both(true), weaker()).await.unwrap();
            call(weaker(), both(true)).await.unwrap();
            for rejected in [call(both(false), weaker()).await, call(weaker(), both(false)).await] {
                assert_eq!(rejected.unwrap_err().0, CallError::Rejected(Rejection::Unsecured));
            }
        }
        call(both(true), both(false)).await.unwrap();
    });
}
