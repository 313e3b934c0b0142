//! Delegation tokens, from their creation to a login and their expiry.

use client::Connection;
use protocol::ErrorCode;
use protocol::messages::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
};

use super::site::Site;
use crate::node::requests::{known, text};

#[test]
fn a_token_has_its_owners_identity_until_it_is_expired_and_cannot_create_another() {
    let (site, protocol) = (Site::new(), "SASL_PLAINTEXT");
    let (node, _log) = site.start(
        protocol,
        &[
            "sasl.enabled.mechanisms=SCRAM-SHA-256",
            "millrace.bootstrap.scram.users=SCRAM-SHA-256=[name=ada,password=a];\
             SCRAM-SHA-256=[name=bob,password=b]",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:ada",
            "delegation.token.secret.key=key",
        ],
    );
    let login = |user: &str, password: &str, is_token: bool| {
        let settings = format!(
            "sasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config=ScramLoginModule required \
             username=\"{user}\" password=\"{password}\" tokenauth=\"{is_token}\";"
        );
        Connection::open_with(&node.address, &site.security(protocol, &settings))
    };
    let (mut ada, mut bob) = (login("ada", "a", false).unwrap(), login("bob", "b", false).unwrap());
    let for_ada = CreateDelegationTokenRequest::default()
        .with_owner_principal_type(Some(text("User")))
        .with_owner_principal_name(Some(text("ada")));
    let denied = known(bob.call(&for_ada).unwrap().error_code);
    assert_eq!(denied, ErrorCode::DelegationTokenAuthorizationFailed);
    let token = ada.call(&for_ada).unwrap();
    let all = DescribeDelegationTokenRequest::default().with_owners(None);
    assert_eq!(ada.call(&all).unwrap().tokens[0].hmac, token.hmac);
    assert!(bob.call(&all).unwrap().tokens.is_empty());

    let secret = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, &token.hmac);
    let mut worker = login(&token.token_id, &secret, true).unwrap();
    let users = protocol::messages::DescribeUserScramCredentialsRequest::default();
    assert_eq!(worker.call(&users).unwrap().results.len(), 2);
    let chained = known(worker.call(&for_ada).unwrap().error_code);
    assert_eq!(chained, ErrorCode::DelegationTokenRequestNotAllowed);

    let expire = ExpireDelegationTokenRequest::default().with_hmac(token.hmac.clone());
    let expire = expire.with_expiry_time_period_ms(-1);
    let foreign = known(bob.call(&expire).unwrap().error_code);
    assert_eq!(foreign, ErrorCode::DelegationTokenOwnerMismatch);
    assert_eq!(ada.call(&expire).unwrap().error_code, 0);
    assert!(login(&token.token_id, &secret, true).is_err());
}
