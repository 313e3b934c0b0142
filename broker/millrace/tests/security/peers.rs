//! A running cluster turns on TLS and SCRAM between its nodes, one node at a time.

use super::site::{Site, VALID};
use crate::node::Node;
use crate::node::place::{self, places, start_all, voters};

#[test]
fn a_cluster_turns_on_tls_and_scram_node_by_node_and_then_rejects_a_plaintext_node() {
    let site = Site::new();
    let places = places(site.path("").as_ref(), &[1, 2, 3, 4]);
    let (stranger, places) = places.split_last().unwrap();
    let plaintext = voters(places);
    let mut nodes = start_all(places, &plaintext);
    place::create(&places[0], "t", 1, 3);
    let hosts: Vec<String> = places.iter().map(|place| place.host.to_string()).collect();
    let hosts: Vec<&str> = hosts.iter().map(String::as_str).collect();
    let secured = format!(
        "{plaintext}\nlistener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL\n\
         ssl.keystore.location={}\nssl.truststore.location={}\n\
         listener.name.controller.ssl.client.auth=required\n\
         sasl.mechanism.controller.protocol=SCRAM-SHA-512\n\
         listener.name.controller.scram-sha-512.sasl.jaas.config=ScramLoginModule required \
         username=\"node\" password=\"secret\";",
        site.issue("peer.pem", "node", &hosts, VALID),
        site.path("ca.pem")
    );
    let mut written = 0;
    for settings in [format!("{secured}\nmillrace.peer.security.optional=true"), secured] {
        for place in places {
            assert!(nodes.remove(0).stop().success());
            nodes.push(place.start(&settings));
            place::wait_in_sync(place, "t", 3);
            place::write(place, "t", written..written + 3);
            written += 3;
        }
    }
    assert_eq!(place::read(&places[0], "t"), (0..written).collect());
    let (_starting, log) =
        Node::spawn_listening(stranger.command(&place::servers(&[&places[0]]), &[]));
    log.wait_for("only one side uses TLS or SCRAM");
}
