//! The right to change the broker configs that decide who logs in.

use protocol::ErrorCode::{self, ClusterAuthorizationFailed};
use protocol::messages::*;
use security::Operation::{Alter, AlterConfigs};
use security::Resource;

use super::guarded::{Guarded, Wire, allow};
use super::rules::message;
use crate::node::requests::{BROKER, known, text};

const SET: i8 = 0;
const DELETE: i8 = 1;
const KEYS: [(&str, &str); 5] = [
    ("listener.name.a.plain.sasl.jaas.config", "PlainLoginModule required user_admin=\"a\";"),
    ("listener.name.a.b.plain.sasl.jaas.config", "PlainLoginModule required user_admin=\"a\";"),
    ("listener.name.a.ssl.truststore.location", "/ca.pem"),
    ("listener.name.a.oauthbearer.sasl.oauthbearer.sub.claim.name", "nickname"),
    ("sasl.kerberos.principal.to.local.rules", "RULE:[1:admin]"),
];

fn change(guest: &mut Wire, node: &str, operation: i8, (key, value): (&str, &str)) -> ErrorCode {
    let config = message!(incremental_alter_configs_request::AlterableConfig,
        name: text(key), config_operation: operation, value: Some(text(value)));
    let resource = message!(incremental_alter_configs_request::AlterConfigsResource,
        resource_type: BROKER, resource_name: text(node), configs: vec![config]);
    let request = message!(IncrementalAlterConfigsRequest, resources: vec![resource]);
    known(guest.call(1, &request).responses[0].error_code)
}

fn discard_all(guest: &mut Wire, node: &str) -> ErrorCode {
    let resource = message!(alter_configs_request::AlterConfigsResource,
        resource_type: BROKER, resource_name: text(node));
    let request = message!(AlterConfigsRequest, resources: vec![resource]);
    known(guest.call(2, &request).responses[0].error_code)
}

#[test]
fn setting_deleting_or_discarding_a_login_key_needs_alter_on_the_cluster() {
    let mut node = Guarded::start(&[]);
    let mut guest = node.guest();
    let id = guest.call(12, &MetadataRequest::default()).brokers[0].node_id.0.to_string();
    node.admin.access().create_acls(&[allow(AlterConfigs, Resource::CLUSTER)]).unwrap();
    let alter = [allow(Alter, Resource::CLUSTER)];
    assert_eq!(discard_all(&mut guest, &id), ErrorCode::None);
    for key in KEYS {
        assert_eq!(change(&mut guest, &id, SET, key), ClusterAuthorizationFailed, "{key:?}");
        assert_eq!(node.with(&alter, || change(&mut guest, &id, SET, key)), ErrorCode::None);
        assert_eq!(change(&mut guest, &id, DELETE, key), ClusterAuthorizationFailed, "{key:?}");
    }
    assert_eq!(change(&mut guest, "", SET, KEYS[1]), ClusterAuthorizationFailed);
    assert_eq!(change(&mut guest, &id, SET, ("max.connections", "900")), ErrorCode::None);
    assert_eq!(discard_all(&mut guest, &id), ClusterAuthorizationFailed);
    assert_eq!(node.with(&alter, || discard_all(&mut guest, &id)), ErrorCode::None);
}
