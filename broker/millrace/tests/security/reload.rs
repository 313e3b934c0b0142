//! Certificates that change while a node runs, their expiry metric, and the secured HTTP port.

use std::io::{Read, Write};
use std::net::TcpStream;

use protocol::messages::IncrementalAlterConfigsRequest;
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use tls::rustls::{ClientConnection, StreamOwned};
use tls::{Setting, Settings};

use super::site::{Site, VALID};
use crate::node::address::own_host;
use crate::node::eventually;
use crate::node::requests::text;

const HOSTS: [&str; 2] = ["127.0.0.1", "localhost"];
const KEY_STORE: &str = "listener.name.ssl.ssl.keystore.location";
/// `ops:right`.
const AUTHORIZED: &str = "Authorization: Basic b3BzOnJpZ2h0\r\n";

fn tls_stream(site: &Site, address: &str) -> StreamOwned<ClientConnection, TcpStream> {
    let trust = |key: &str| {
        (key == "ssl.ca.location")
            .then(|| Setting { key: key.to_owned(), value: site.path("ca.pem") })
    };
    let config = Settings::collect(trust).load().unwrap().client().unwrap();
    let mut connection = ClientConnection::new(config, "localhost".try_into().unwrap()).unwrap();
    let mut socket = TcpStream::connect(address).unwrap();
    connection.complete_io(&mut socket).unwrap();
    StreamOwned::new(connection, socket)
}

/// The expiry of the certificate that a new connection gets.
fn served_expiry(site: &Site, address: &str) -> i64 {
    let stream = tls_stream(site, address);
    tls::Certificate::parse(&stream.conn.peer_certificates().unwrap()[0]).unwrap().not_after
}

fn https(site: &Site, address: &str, path: &str, headers: &str) -> String {
    let (mut stream, mut response) = (tls_stream(site, address), String::new());
    write!(stream, "GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{headers}\r\n").unwrap();
    stream.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn a_changed_key_store_is_reloaded_a_broken_one_is_not_and_https_metrics_show_the_expiry() {
    let (site, http) = (Site::new(), format!("{}:9644", own_host()));
    let listen = format!("millrace.metrics.listen={http}");
    let (node, log) =
        site.start("SSL", &[&listen, "millrace.http.tls=true", "millrace.http.users=ops:right"]);
    let mut earlier = site.connect(&node, "SSL", "").unwrap();
    site.write("node.pem", "broken");
    log.wait_for("failed to reload");
    assert_eq!(served_expiry(&site, &node.address), VALID.end);
    site.issue("node.pem", "node", &HOSTS, 0..VALID.end - 1);
    for address in [&node.address, &http] {
        eventually("the new certificate", || {
            (served_expiry(&site, address) == VALID.end - 1).then_some(())
        });
    }
    earlier.topics().unwrap();

    let metric = "millrace_tls_certificate_expiry_timestamp_seconds{listener=\"SSL\",store=\"key\"} 3999999999";
    assert!(https(&site, &http, "/metrics", AUTHORIZED).contains(metric));
    for headers in ["", "Authorization: Basic b3BzOndyb25n\r\n"] {
        assert!(https(&site, &http, "/metrics", headers).starts_with("HTTP/1.1 401"));
    }
    assert!(https(&site, &http, "/health", "").starts_with("HTTP/1.1 200"));
}

#[test]
fn a_dynamic_key_store_is_validated_applied_and_kept_across_a_restart() {
    let site = Site::new();
    let (node, _log) = site.start("SSL", &[]);
    let mut connection =
        client::Connection::open_with(&node.address, &site.security("SSL", "")).unwrap();
    let mut alter = |file: String| {
        let config =
            AlterableConfig::default().with_name(text(KEY_STORE)).with_value(Some(text(&file)));
        let broker =
            AlterConfigsResource::default().with_resource_type(4).with_resource_name(text("1"));
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(vec![broker.with_configs(vec![config])]);
        let response = connection.call(&request).unwrap().responses.remove(0);
        response.error_message.filter(|_| response.error_code != 0).unwrap_or_default().to_string()
    };
    assert!(alter(site.path("missing")).contains("cannot read the file"));
    assert!(alter(site.issue("a.pem", "other", &HOSTS, VALID)).contains("ssl.allow.dn.changes"));
    assert!(
        alter(site.issue("b.pem", "node", &HOSTS[1..], VALID)).contains("ssl.allow.san.changes")
    );
    assert_eq!(alter(site.issue("c.pem", "node", &HOSTS, 0..VALID.end - 1)), "");
    eventually("the new certificate", || {
        (served_expiry(&site, &node.address) == VALID.end - 1).then_some(())
    });
    node.kill();
    let (node, _log) = site.start("SSL", &[]);
    assert_eq!(served_expiry(&site, &node.address), VALID.end - 1);
}
