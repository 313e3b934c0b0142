//! GSSAPI with tickets from MIT Kerberos, which the test starts, and kcat as the client.

use testkit::{Kdc, Process};

use super::site::{Site, stdout};
use crate::node::address::{free_port, own_host};

const AES_TYPES: [&str; 4] = [
    "aes128-cts-hmac-sha1-96",
    "aes256-cts-hmac-sha1-96",
    "aes128-cts-hmac-sha256-128",
    "aes256-cts-hmac-sha384-192",
];

#[test]
fn kcat_logs_in_with_every_aes_type_but_not_without_a_rule_or_the_services_key() {
    if testkit::skip_without(&[&Kdc::PROGRAMS[..], &["kcat"]].concat()) {
        return;
    }
    let site = Site::new();
    let kdc = Kdc::start(site.path("").as_ref(), (own_host(), free_port()).into()).unwrap();
    let (services, users) = (site.path("services.keytab"), site.path("users.keytab"));
    for encryption in AES_TYPES {
        kdc.add(&format!("{encryption}/127.0.0.1"), encryption, &services).unwrap();
    }
    for name in ["ada", "eve", "other/127.0.0.1"] {
        kdc.add(name, AES_TYPES[1], &users).unwrap();
    }
    let jaas =
        format!("sasl.jaas.config=Krb5LoginModule required keyTab=\"{services}\" principal=\"*\";");
    let rules = "sasl.kerberos.principal.to.local.rules=RULE:[1:$1@$0](a.*@TEST)s/@.*///U";
    let (node, log) = site.start("SASL_PLAINTEXT", &[&jaas, rules]);
    let kcat_as = |user: &str, service: &str| {
        kdc.log_in(user, &users).unwrap();
        let mut kcat = kdc.command("kcat");
        kcat.args([
            "-L",
            "-m",
            "30",
            "-b",
            &node.address,
            "-X",
            "security.protocol=SASL_PLAINTEXT",
        ]);
        kcat.args([
            "-X",
            "sasl.kerberos.min.time.before.relogin=0",
            "-X",
            "sasl.kerberos.kinit.cmd=true",
        ]);
        kcat.args(["-X", &format!("sasl.kerberos.service.name={service}")]);
        kcat
    };
    for encryption in AES_TYPES {
        let listing = stdout(kcat_as("ada", encryption).output().unwrap());
        assert!(listing.contains("1 brokers"), "{listing}");
    }
    for (user, service, line) in [
        ("eve", AES_TYPES[1], "local.rules yields a name (user \"eve@TEST\")"),
        ("ada", "other", "for another service principal"),
    ] {
        let _kcat = Process::spawn(&mut kcat_as(user, service)).unwrap();
        log.wait_for(line);
    }
}
