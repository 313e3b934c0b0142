//! Kafka clients on the peer port (KIP-919).

use std::io::Read;
use std::net::TcpStream;

use client::{ClientError, Connection, ErrorCode};
use protocol::ApiKey;
use protocol::messages::{DescribeClusterRequest, MetadataRequest};
use tempfile::TempDir;

use super::operator::{succeeds, wait_formed};
use crate::node::place::{Place, places, quorum_of, start_all, voters};
use crate::node::{Node, eventually};
use crate::security::site::{Site, VALID};

const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

fn peer_address(place: &Place) -> String {
    voters(std::slice::from_ref(place)).rsplit('@').next().expect("an address").to_owned()
}

fn describe(endpoint_type: i8) -> DescribeClusterRequest {
    DescribeClusterRequest::default().with_endpoint_type(endpoint_type)
}

#[test]
fn the_peer_port_describes_the_voters_and_serves_only_administration() {
    let dir = TempDir::new().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3]);
    let _nodes = start_all(&all, &voters(&all));
    wait_formed(&all);
    let mut connection =
        eventually("a connection", || Connection::open(&peer_address(&all[0])).ok());
    let response = connection.call(&describe(CONTROLLERS)).expect("a response");
    assert_eq!(response.endpoint_type, CONTROLLERS);
    assert_eq!(response.controller_id, quorum_of(&all[0]).topics[0].partitions[0].leader_id);
    let addresses = response.brokers.iter().map(|it| format!("{}:{}", it.host, it.port));
    assert_eq!(Vec::from_iter(addresses), Vec::from_iter(all.iter().map(peer_address)));
    let mismatched = connection.call(&describe(BROKERS)).expect("a response");
    assert_eq!(mismatched.error_code, ErrorCode::MismatchedEndpointType.code());
    assert!(connection.version_up_to(ApiKey::IncrementalAlterConfigs, i16::MAX).is_ok());
    assert!(connection.version_up_to(ApiKey::Produce, i16::MAX).is_err());
    let unserved = connection.call(&MetadataRequest::default());
    assert!(matches!(unserved, Err(ClientError::NotServed { .. })), "{unserved:?}");
}

#[test]
fn a_node_of_an_earlier_release_that_sends_nothing_is_still_greeted() {
    let dir = TempDir::new().expect("a directory");
    let all = places(dir.path(), &[1]);
    let _node = all[0].start(&voters(&all));
    wait_formed(&all);
    let mut stream = TcpStream::connect(peer_address(&all[0])).expect("the node accepts");
    let mut greeting = [0; 16];
    stream.read_exact(&mut greeting).expect("the node sends its greeting");
    assert_eq!(greeting[..4], *b"\xcdRPC");
}

#[test]
fn clients_of_a_secured_peer_port_log_in_and_are_authorized() {
    let site = Site::new();
    let all = places(site.path("").as_ref(), &[1]);
    let settings = format!(
        "{}\nlistener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL\n\
         ssl.keystore.location={}\nssl.truststore.location={}\n\
         millrace.peer.security.optional=true\nconnection.failed.authentication.delay.ms=0\n\
         sasl.mechanism.controller.protocol=PLAIN\n\
         listener.name.controller.plain.sasl.jaas.config=PlainLoginModule required \
         username=\"node\" password=\"secret\" user_ada=\"right\";\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:ANONYMOUS",
        voters(&all),
        site.issue("peer.pem", "node", &[&all[0].host.to_string()], VALID),
        site.path("ca.pem")
    );
    let _node: Node = all[0].start(&settings);
    wait_formed(&all);
    let address = peer_address(&all[0]);
    let error_code = |protocol: &str, password: &str| {
        let login = format!("sasl.mechanism=PLAIN\nsasl.username=ada\nsasl.password={password}");
        let security = site.security(protocol, if password.is_empty() { "" } else { &login });
        let mut connection = Connection::open_with(&address, &security).ok()?;
        Some(connection.call(&describe(CONTROLLERS)).ok()?.error_code)
    };
    let denied = eventually("a login", || error_code("SASL_SSL", "right"));
    assert_eq!(denied, ErrorCode::ClusterAuthorizationFailed.code());
    succeeds(&all[0], "acl add --allow User:ada --operation alter --cluster");
    assert_eq!(eventually("a login", || error_code("SASL_SSL", "right")), 0);
    for (protocol, password) in
        [("SASL_SSL", "wrong"), ("SSL", ""), ("SASL_PLAINTEXT", "right"), ("PLAINTEXT", "")]
    {
        assert_eq!(error_code(protocol, password), None, "{protocol} {password}");
    }
}

#[test]
fn a_secured_peer_port_serves_no_client_whose_login_was_not_enabled() {
    let scram = "sasl.mechanism.controller.protocol=SCRAM-SHA-512\n\
        listener.name.controller.scram-sha-512.sasl.jaas.config=ScramLoginModule required \
        username=\"node\" password=\"secret\";";
    let enabled =
        format!("{scram}\nlistener.name.controller.sasl.enabled.mechanisms=SCRAM-SHA-512");
    let login = "sasl.mechanism=SCRAM-SHA-512\nsasl.username=ada\nsasl.password=right";
    for (protocol, more, login, is_served) in [
        ("SASL_SSL", enabled.as_str(), login, true),
        ("SASL_SSL", scram, login, false),
        ("SSL", "ssl.client.auth=requested", "", false),
    ] {
        let site = Site::new();
        let all = places(site.path("").as_ref(), &[1]);
        let settings = format!(
            "{}\nlistener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:{protocol}\n\
             ssl.keystore.location={}\nssl.truststore.location={}\n{more}\n\
             millrace.bootstrap.scram.users=SCRAM-SHA-512=[name=ada,password=right]",
            voters(&all),
            site.issue("peer.pem", "node", &[&all[0].host.to_string()], VALID),
            site.path("ca.pem")
        );
        let _node: Node = all[0].start(&settings);
        wait_formed(&all);
        let connection =
            Connection::open_with(&peer_address(&all[0]), &site.security(protocol, login));
        let response = connection.and_then(|mut it| it.call(&describe(CONTROLLERS)));
        assert_eq!(response.is_ok(), is_served, "{protocol} {more}: {response:?}");
    }
}
