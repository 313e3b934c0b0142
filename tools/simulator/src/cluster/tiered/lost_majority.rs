//! Continues a site of three nodes from its first node, after the others are lost.

use std::time::Duration;

use runtime::sim::World;
use runtime::time::{sleep, timeout};
use serde_json::{Value, json};

use super::site::Site;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(8);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
const PRIVATE_DIR: &str = "/data/.millrace";

/// Repeats `millrace cluster recover --data-dir` on the first node until it succeeds.
pub async fn recover(world: &World, site: &Site) -> Result<(), String> {
    let attempts = async {
        loop {
            if let token @ Value::Number(_) =
                request(world, site, Value::Null).await["token"].take()
                && let Value::Object(report) = request(world, site, token).await
                && !report.contains_key("error")
            {
                return;
            }
        }
    };
    timeout(RECOVERY_TIMEOUT, attempts).await.or(Err("no recovery".to_owned()))
}

/// Writes a request file, and returns the response or null.
async fn request(world: &World, site: &Site, token: Value) -> Value {
    let node = &site.nodes[0];
    let id = world.random_below(u32::MAX.into());
    let body = json!({ "id": id, "lost_nodes": [2, 3], "token": token }).to_string();
    let path = format!("{PRIVATE_DIR}/recovery-request");
    node.with_disk(|disk| disk.put(path, body.as_bytes())).expect("it has room");

    let response = timeout(RESPONSE_TIMEOUT, async {
        loop {
            sleep(POLL_INTERVAL).await;
            let bytes = node.with_disk(|it| it.read(format!("{PRIVATE_DIR}/recovery-response")));
            let response: Value =
                serde_json::from_slice(&bytes.unwrap_or_default()).unwrap_or_default();
            if response["id"] == id {
                return response;
            }
        }
    });
    response.await.unwrap_or_default()
}
