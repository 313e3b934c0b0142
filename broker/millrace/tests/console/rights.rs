//! A node whose console has an administrator, and a user who has only the rights that a test grants.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;

use crate::node::console::Console;
use crate::node::process::CapturedLog;
use crate::node::{Node, eventually};

const SETTINGS: [&str; 3] = [
    "millrace.http.users=ada:first,bob:second",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ada;User:ANONYMOUS",
];

pub struct Operators {
    pub node: Node,
    pub log: CapturedLog,
    pub ada: Console,
    pub bob: Console,
    dir: tempfile::TempDir,
}

impl Operators {
    pub fn start(settings: &[&str]) -> Operators {
        let dir = tempfile::tempdir().unwrap();
        let audit = format!("millrace.audit.log.path={}/audit.log", dir.path().display());
        let settings = [&SETTINGS[..], &[audit.as_str()], settings].concat();
        let (node, log) = Node::start_listening(&dir.path().join("data"), 1, &settings);
        let [ada, bob] = ["ada:first", "bob:second"].map(|login| {
            let header = format!("Basic {}", STANDARD.encode(login));
            Console::at(&node.http_url("console")).with("Authorization", &header)
        });
        Operators { node, log, ada, bob, dir }
    }

    /// Allows bob an operation.
    pub fn grant(&self, operation: &str, resource_type: &str, name: &str) {
        let acl = json!({
            "resourceType": resource_type, "patternType": "Literal", "resourceName": name,
            "principal": "User:bob", "host": "*", "operation": operation, "permission": "Allow",
        });
        self.ada.call("POST /api/acls", json!([acl]));
    }

    /// Waits until a line of the audit log names the user and the event, and returns the log.
    pub fn audited(&self, user: &str, event: &str) -> String {
        eventually(event, || {
            let log = std::fs::read_to_string(self.dir.path().join("audit.log")).ok()?;
            log.lines().any(|line| line.contains(user) && line.contains(event)).then(|| log.clone())
        })
    }
}

const CHANGES: [&str; 7] = [
    "PATCH /api/configs",
    "PATCH /api/configs/1",
    "POST /api/links/l/retry",
    "POST /api/connectors/c/pause",
    "POST /api/connectors/c/resume",
    "POST /api/connectors/c/restart",
    "POST /api/connectors/c/tasks/0/restart",
];

#[test]
fn a_user_without_rights_can_neither_read_nor_change_the_cluster() {
    let site = Operators::start(&[]);
    let reads = "configs configs/1 links links/l drives drives/1 backups connectors connectors/c \
                 transactions/t clients clients/1:0 latency latency/0";
    let reads = reads.split(' ').map(|route| format!("GET /api/{route}"));
    for request in reads.chain(CHANGES.map(str::to_owned)) {
        assert_eq!(site.bob.send(&request, "{}").status, 403, "{request}");
    }
}

#[test]
fn a_read_only_console_shows_the_empty_pages_and_rejects_their_changes() {
    let site = Operators::start(&["millrace.console.read.only=true"]);
    for request in CHANGES {
        let reply = site.ada.send(request, "{}");
        assert!(reply.json["error"].as_str().unwrap().contains("read-only"), "{request}");
    }
    assert_eq!(site.ada.get("links"), json!([]));
    assert_eq!(site.ada.get("connectors"), json!({ "url": null, "connectors": [] }));
    let transactions = json!({ "transactions": [], "hanging": [], "failures": [] });
    assert_eq!(site.ada.get("transactions"), transactions);
    assert_eq!(site.ada.get("backups")["topics"], json!([]));
    for route in ["links/l", "connectors/c", "transactions/t", "drives/2", "configs/x"] {
        assert_eq!(site.ada.send(&format!("GET /api/{route}"), "").status, 404, "{route}");
    }
    assert_eq!(site.ada.get("topics"), json!([]));
}
