//! A running cluster turns on TLS and SCRAM between its nodes, and renews certificates.

use super::site::{Site, VALID, millrace};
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

#[test]
fn a_renewal_that_would_keep_a_node_out_is_a_warning_and_prevents_its_maintenance() {
    let sites = [Site::new(), Site::new()];
    let [common, own] = &sites;
    let places = places(common.path("").as_ref(), &[1, 2, 3]);
    let hosts = Vec::from_iter(places.iter().map(|place| place.host.to_string()));
    let hosts = Vec::from_iter(hosts.iter().map(String::as_str));
    // Only the third node reads the files of `own`.
    let install = |issuer: &Site, hosts: &[&str]| {
        let issued = issuer.authority.issue("node", hosts, VALID);
        own.write("node.pem", &(issued.key + &issued.certificate));
    };
    let restore = || {
        own.write("ca.pem", common.authority.certificate());
        install(common, &hosts);
    };
    common.issue("node.pem", "node", &hosts, VALID);
    restore();
    let _nodes = place::start_each(&places, |index| {
        format!(
            "{}\nlistener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL\n\
             ssl.keystore.location={}\nssl.truststore.location={}\nssl.client.auth=required",
            voters(&places),
            sites[index / 2].path("node.pem"),
            sites[index / 2].path("ca.pem")
        )
    });
    let enable =
        || millrace(&["cluster", "maintenance", "enable", "3", "-b", &places[0].address()], "");
    let expect = |kind, reason| {
        let error = String::from_utf8(enable().stderr).unwrap();
        assert!(error.contains("cannot restart safely") && error.contains(reason), "{error}");
        place::wait_for_warnings(&places[0], &[kind]);
        place::wait_for_problems(&places[0], &[]);
    };
    place::wait_for_problems(&places[0], &[]);
    own.write("node.pem", "broken");
    expect("reload-rejected", "ssl.keystore.location cannot be loaded");
    install(common, &["elsewhere"]);
    expect("reload-rejected", "other nodes would reject");
    install(own, &hosts);
    expect("reload-rejected", "its CA is not in the trust store");
    own.write("ca.pem", &[common, own].map(|site| site.authority.certificate()).concat());
    expect("cannot-reconnect", "to node 3 fails");
    restore();
    place::wait_for_warnings(&places[0], &[]);
    crate::node::eventually("maintenance", || enable().status.success().then_some(()));
}
