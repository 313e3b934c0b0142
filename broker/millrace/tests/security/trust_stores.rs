//! A certificate names a principal only through the trust store of its listener.

use tls::Authority;

use super::console::{LISTEN, over_tls};
use super::site::{Site, VALID};
use crate::node::Node;
use crate::node::place::{places, servers};

const REQUIRED: &str = "ssl.client.auth=required";

/// The listener's own trust store as text, and the key stores of a client of that store's CA and of
/// a client of the node-wide one.
fn partner(site: &Site) -> (String, String, String) {
    let authority = Authority::new("partner", VALID);
    let trusted = authority.certificate().replace('\n', " ");
    let guest = authority.issue("guest", &[], VALID);
    (
        format!("listener.name.ssl.ssl.truststore.certificates={trusted}"),
        site.write("guest.pem", &(guest.key + &guest.certificate)),
        site.issue("staff.pem", "staff", &[], VALID),
    )
}

#[test]
fn the_trust_store_of_a_listener_replaces_the_node_wide_one() {
    let site = Site::new();
    let (own, guest, staff) = partner(&site);
    let (node, log) = site.start("SSL", &[LISTEN, REQUIRED, &own]);
    let connect = |store: &str| {
        let client = site.connect(&node, "SSL", &format!("ssl.keystore.location={store}"));
        client.is_ok_and(|mut client| client.topics().is_ok())
    };
    assert!(connect(&guest));
    assert!(!connect(&staff));
    log.wait_for("add its CA to the trust store");
    assert_eq!(over_tls(&site, &node, Some(guest)).get("session")["principal"], "User:CN=guest");
    assert_eq!(over_tls(&site, &node, Some(staff)).send("GET /api/topics", "").status, 0);
    log.wait_for("HTTP client: TLS handshake failed: invalid peer certificate: UnknownIssuer; add");
}

#[test]
fn a_certificate_that_only_the_http_port_trusts_names_no_principal() {
    let site = Site::new();
    let (own, guest, staff) = partner(&site);
    let trusted = own.split_once('=').unwrap().1.to_owned() + site.authority.certificate();
    let both =
        format!("listener.name.http.ssl.truststore.location={}", site.write("both", &trusted));
    let http = [LISTEN, "millrace.http.tls=true", "listener.name.http.ssl.client.auth=required"];
    let (node, log) =
        site.start("SSL", &[&http[..], &[both.as_str(), REQUIRED, own.as_str()][..]].concat());
    assert_eq!(over_tls(&site, &node, Some(guest)).get("session")["principal"], "User:CN=guest");
    assert_eq!(over_tls(&site, &node, Some(staff.clone())).send("GET /api/topics", "").status, 401);
    log.wait_for("HTTP client: the listener's trust store rejects it");
    node.kill();

    let (node, _) = site.start("SSL", &http);
    assert_eq!(over_tls(&site, &node, Some(staff)).get("session")["principal"], "User:ANONYMOUS");
}

#[test]
fn a_file_and_a_text_for_the_same_trust_store_are_both_trusted_with_a_warning() {
    let site = Site::new();
    let (own, guest, staff) = partner(&site);
    let (node, log) = site.start("SSL", &[REQUIRED, own.trim_start_matches("listener.name.ssl.")]);
    log.wait_for("trusting the certificates of both keys");
    for store in [guest, staff] {
        let client = site.connect(&node, "SSL", &format!("ssl.keystore.location={store}"));
        assert!(client.is_ok_and(|mut client| client.topics().is_ok()), "{store}");
    }
}

#[test]
fn the_peer_port_admits_only_nodes_of_its_own_trust_store() {
    let (site, authority) = (Site::new(), Authority::new("nodes", VALID));
    let places = places(site.path("").as_ref(), &[1, 2, 3]);
    let hosts: Vec<String> = places.iter().map(|place| place.host.to_string()).collect();
    let hosts: Vec<&str> = hosts.iter().map(String::as_str).collect();
    let own = authority.issue("node", &hosts, VALID);
    let own = site.write("own.pem", &(own.key + &own.certificate));
    let same_name = site.issue("same-name.pem", "node", &hosts, VALID);
    let settings = |key_store: &str| {
        format!(
            "{}\nlistener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL\n{REQUIRED}\n\
             ssl.keystore.location={key_store}\nssl.truststore.location={}\n\
             listener.name.controller.ssl.truststore.certificates={}",
            servers(&[&places[0]]),
            site.path("ca.pem"),
            authority.certificate().replace('\n', " ")
        )
    };
    let (_first, log) = Node::run_listening(places[0].command(&settings(&own), &["--standalone"]));
    let _second = places[1].start(&settings(&own));
    let _stranger = places[2].spawn(&settings(&same_name));
    log.wait_for("UnknownIssuer; add its CA to the trust store");
}
