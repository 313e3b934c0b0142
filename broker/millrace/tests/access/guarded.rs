//! A node with an authorizer, an administrator, and a guest without any rights.
//!
//! Both are `User:ANONYMOUS` and differ by address, so that these tests need no login.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use client::Client;
use protocol::{ApiRequest, RequestHeader};
use rustix::net::{AddressFamily, SocketType};
use security::{Acl, Operation, PatternType, Permission, Principal, Resource, ResourceType};
use tempfile::TempDir;

use crate::node::Node;
use crate::node::requests::text;

pub const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
pub const GUEST: &str = "127.0.0.2";

pub struct Guarded {
    pub node: Node,
    pub admin: Client,
    pub data: TempDir,
}

impl Guarded {
    pub fn start(settings: &[&str]) -> Guarded {
        let data = tempfile::tempdir().expect("a directory");
        let open =
            [AUTHORIZER, "allow.everyone.if.no.acl.found=true", "offsets.topic.num.partitions=1"];
        let node = Node::start(data.path(), 2, &[&open, settings].concat());
        let mut admin = node.client();
        // Once an ACL applies to a resource, it is closed to everyone else.
        let own = everything().map(|all| Acl { host: "127.0.0.1".into(), ..all });
        admin.access().create_acls(&own).expect("the cluster is still open");
        Guarded { node, admin, data }
    }

    pub fn guest(&self) -> Wire {
        Wire::open(GUEST, &self.node.address)
    }

    /// Runs `body` while these ACLs exist.
    pub fn with<T>(&mut self, acls: &[Acl], body: impl FnOnce() -> T) -> T {
        self.admin.access().create_acls(acls).expect("the ACLs are created");
        let result = body();
        self.admin.access().delete_acls(acls).expect("the ACLs are deleted");
        result
    }
}

/// Allows the guest one operation.
pub fn allow(operation: Operation, resource: Resource<'_>) -> Acl {
    Acl {
        resource_type: resource.kind,
        pattern_type: PatternType::Literal,
        resource_name: resource.name.to_owned(),
        principal: Principal::anonymous(),
        host: GUEST.to_owned(),
        operation,
        permission: Permission::Allow,
    }
}

/// Allows the guest everything.
pub fn everything() -> [Acl; 4] {
    let all = |kind| Resource { kind, name: "*" };
    let types = [ResourceType::Topic, ResourceType::Group, ResourceType::TransactionalId].map(all);
    [types[0], types[1], types[2], Resource::CLUSTER].map(|it| allow(Operation::All, it))
}

/// A connection from a chosen address, on which requests are sent in a chosen version.
pub struct Wire {
    stream: TcpStream,
    pub client_id: &'static str,
}

impl Wire {
    pub fn open(from: &str, to: &str) -> Wire {
        let socket = rustix::net::socket(AddressFamily::INET, SocketType::STREAM, None).unwrap();
        rustix::net::bind(&socket, &SocketAddr::new(from.parse().unwrap(), 0)).unwrap();
        rustix::net::connect(&socket, &to.parse::<SocketAddr>().unwrap()).unwrap();
        let stream = TcpStream::from(socket);
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        Wire { stream, client_id: "guest" }
    }

    pub fn send<R: ApiRequest>(&mut self, version: i16, request: &R) {
        let client_id = Some(text(self.client_id));
        let header = RequestHeader {
            api_key: R::API as i16,
            api_version: version,
            correlation_id: 1,
            client_id,
        };
        self.stream.write_all(&protocol::encode_request(&header, request).unwrap()).unwrap();
    }

    /// `None` if the node has closed the connection.
    pub fn receive<R: ApiRequest>(&mut self, version: i16) -> Option<R::Response> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length).ok()?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.stream.read_exact(&mut frame).unwrap();
        Some(protocol::decode_response(frame.into(), version).unwrap().1)
    }

    pub fn call<R: ApiRequest>(&mut self, version: i16, request: &R) -> R::Response {
        self.send(version, request);
        self.receive::<R>(version).unwrap_or_else(|| panic!("no response to {:?}", R::API))
    }
}
