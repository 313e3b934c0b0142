//! Checks the certificates that an endpoint presents, before it uses them.

use tls::rustls::pki_types::UnixTime;
use tls::rustls::{CertificateError, Error};
use tls::{Certificate, Context};

/// A certificate that clients and peers reject at present.
#[derive(Debug)]
pub(crate) struct InvalidCertificate {
    pub problem: String,
    /// When the certificate becomes valid, in Unix seconds, if it ever does.
    pub valid_from: Option<i64>,
}

/// Unix seconds by the clock that handshakes use.
pub(crate) fn now() -> i64 {
    i64::try_from(UnixTime::now().as_secs()).unwrap_or(i64::MAX)
}

/// Checks the key store of `new`. Certificates that `current` already presents pass, so that an
/// expired one does not block the reload of a trust store or a password.
pub(crate) fn check(
    new: &Context,
    current: Option<&Context>,
    now: i64,
) -> Result<(), InvalidCertificate> {
    let identity = |it: &Certificate<'_>| (it.not_before, it.not_after, it.subject().ok());
    let in_use = current.into_iter().flat_map(Context::own_certificates);
    let in_use: Vec<_> = in_use.map(|it| identity(&it)).collect();
    let is_invalid = |it: &Certificate<'_>| !(it.not_before..=it.not_after).contains(&now);
    let mut added = new.own_certificates().filter(|it| !in_use.contains(&identity(it)));
    let Some(certificate) = added.find(is_invalid) else { return Ok(()) };
    let valid_from = (now < certificate.not_before).then_some(certificate.not_before);
    let state = match valid_from {
        Some(start) => format!("is not valid for another {}", period(start - now)),
        None => format!("expired {} ago", period(now - certificate.not_after)),
    };
    let subject = certificate.subject().unwrap_or_default();
    let problem = format!("the key store's certificate {subject:?} {state}");
    Err(InvalidCertificate { problem, valid_from })
}

/// Checks that other nodes would accept the key store of `new`, assuming that they have its trust
/// store. If `current` fails the same check, that assumption is wrong or there is nothing to lose.
///
/// Kafka also checks the new stores against the old ones. That would reject a CA that is replaced on
/// all nodes at once; `broker/cluster/src/health/restart.rs` asks the real peers instead.
pub(crate) fn check_as_peer(
    new: &Context,
    current: &Context,
    host: Option<&str>,
    now: i64,
) -> Result<(), InvalidCertificate> {
    let mut checks = [host, None].into_iter().filter(|it| current.verify_as_peer(*it, now).is_ok());
    let Some(Err(error)) = checks.next().map(|it| new.verify_as_peer(it, now)) else {
        return Ok(());
    };
    let reason = match error {
        Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => "its CA is not in the trust store".to_owned(),
        Error::InvalidCertificate(CertificateError::Other(reason)) => reason.to_string(),
        error => error.to_string(),
    };
    let problem = format!("other nodes would reject the key store's certificate: {reason}");
    Err(InvalidCertificate { problem, valid_from: None })
}

/// A number of seconds in the largest unit of which it has at least two.
pub fn period(seconds: i64) -> String {
    match seconds {
        ..120 => format!("{seconds} s"),
        120..7200 => format!("{} minutes", seconds / 60),
        7200..172_800 => format!("{} hours", seconds / 3600),
        _ => format!("{} days", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use config::NodeConfig;

    use super::*;
    use crate::{Authority, NodeAuthentication};

    const END: i64 = 4_000_000_000;

    fn config(validity: Range<i64>) -> NodeConfig {
        let issued = Authority::new("ca", 0..END).issue("node", &["node"], validity);
        let [key, chain] = [issued.key, issued.certificate].map(|pem| pem.replace('\n', "\\n"));
        let text = format!(
            "node.id=1\nlog.dirs=/data\nlisteners=SSL://127.0.0.1:0\n\
             inter.broker.listener.name=SSL\n\
             ssl.keystore.key={key}\nssl.keystore.certificate.chain={chain}\n"
        );
        NodeConfig::from_properties(&text).unwrap().0
    }

    fn expiry(node: &NodeAuthentication) -> i64 {
        node.expiries()[0].unix_seconds
    }

    #[test]
    fn a_reload_keeps_the_old_certificate_while_the_new_one_is_not_valid() {
        let node = NodeAuthentication::load(&config(0..END)).unwrap();
        node.refresh(&config(0..10).values, 50_000);
        assert_eq!(expiry(&node), END);
        let future = config(100..200).values;
        node.refresh(&future, 99_000);
        assert_eq!(expiry(&node), END);
        node.refresh(&future, 100_000);
        assert_eq!(expiry(&node), 200);
    }

    #[test]
    fn a_dynamic_change_to_a_certificate_that_is_not_valid_is_rejected() {
        let before = config(0..END);
        let node = NodeAuthentication::load(&before).unwrap();
        let change = |validity| node.validate(&before.values, &config(validity).values);
        assert!(change(0..10).unwrap_err().problem.contains("expired"));
        assert!(change(END..END + 1).unwrap_err().problem.contains("not valid for another"));
        assert_eq!(change(0..END - 1), Ok(()));
    }

    #[test]
    fn a_node_starts_with_an_expired_certificate_and_accepts_other_changes_and_a_renewal() {
        let expired = config(0..10);
        let node = NodeAuthentication::load(&expired).unwrap();
        assert_eq!(node.validate(&expired.values, &config(0..10).values), Ok(()));
        node.refresh(&config(0..END).values, now() * 1000);
        assert_eq!(expiry(&node), END);
    }

    #[test]
    fn a_store_is_reported_from_two_weeks_before_it_expires() {
        let node = NodeAuthentication::load(&config(0..END)).unwrap();
        let warning = |days: i64| node.expiries()[0].warning(END - days * 86_400);
        assert_eq!(warning(15), None);
        assert!(warning(13).unwrap().contains("key store of listener SSL expires in 13 days"));
        assert!(warning(-2).unwrap().contains("expired 2 days ago"));
    }
}
