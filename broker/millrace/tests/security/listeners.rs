//! Secured client listeners, the CLI's flags, and the mistakes of clients and operators.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

use protocol::ErrorCode;

use super::site::{ADA, PLAIN, Site, USERS, VALID, millrace, stdout};
use crate::node::address::free_port;
use crate::node::process::binary;
use crate::node::{Node, eventually};

#[test]
fn the_cli_produces_and_consumes_over_sasl_ssl_with_flags_or_a_properties_file() {
    let site = Site::new();
    let jaas = "KafkaServer { a.b.PlainLoginModule required user_ada=\"right-secret\"; };";
    let jaas = format!("millrace.jaas.file={}", site.write("jaas.conf", jaas));
    let (node, log) = site.start("SASL_SSL", &[PLAIN, &jaas, "millrace.log.level=debug"]);
    let (authority, lines) = (site.path("ca.pem"), format!("{}\n", "x".repeat(999)).repeat(2000));
    let produce = |password| {
        let login =
            ["--sasl-mechanism", "PLAIN", "--sasl-user", "ada", "--sasl-password", password];
        millrace(
            &[&["produce", "t", "-b", &node.address, "--tls-ca", &authority][..], &login].concat(),
            &lines,
        )
    };
    let rejected = String::from_utf8(produce("wrong-secret").stderr).unwrap();
    assert!(rejected.contains("SASL_AUTHENTICATION_FAILED"), "{rejected}");
    stdout(produce("right-secret"));
    let file = format!(
        "security.protocol=SASL_SSL\nssl.truststore.location={authority}\nsasl.mechanism=PLAIN\n\
         sasl.jaas.config=a.b.PlainLoginModule required \\\n username=\"ada\" password=\"right-secret\";"
    );
    let file = site.write("client.properties", &file);
    let consume = ["consume", "t", "--from", "beginning", "--count", "2000", "-o", "json"];
    let consumed =
        millrace(&[&consume[..], &["-b", &node.address, "--command-config", &file]].concat(), "");
    assert_eq!(stdout(consumed).matches(&"x".repeat(999)).count(), 2000);
    log.wait_for("PLAIN authentication failed: wrong password (user \"ada\")");
    assert!(!log.so_far().contains("-secret"));
}

#[test]
fn plaintext_on_a_tls_port_and_the_reverse_each_log_one_line_that_names_the_mistake() {
    for (listener, client, mistake) in [
        ("SSL", "PLAINTEXT", "sent plaintext to a TLS listener"),
        ("SASL_PLAINTEXT", "SSL", "this is a TLS handshake; the listener is SASL_PLAINTEXT"),
        ("SASL_SSL", "SSL", "Metadata request before the SASL login"),
    ] {
        let site = Site::new();
        let (node, log) = site.start(listener, &[PLAIN, USERS]);
        let connection = client::Connection::open_with(&node.address, &site.security(client, ""));
        let request = protocol::messages::MetadataRequest::default();
        assert!(connection.and_then(|mut connection| connection.call(&request)).is_err());
        log.wait_for(mistake);
        let warnings = log.so_far();
        assert_eq!(warnings.lines().filter(|it| it.contains("closed: ")).count(), 1, "{warnings}");
    }
}

#[test]
fn frame_and_time_limits_apply_before_the_login() {
    let site = Site::new();
    let settings =
        [PLAIN, USERS, "millrace.login.timeout.ms=1000", "millrace.frame.timeout.ms=2000"];
    let (node, log) = site.start("SASL_PLAINTEXT", &settings);
    for (bytes, line) in [
        (&65_537u32.to_be_bytes()[..], "above millrace.login.frame.max.bytes = 65536"),
        (&[], "did not log in within millrace.login.timeout.ms"),
    ] {
        let mut stream = TcpStream::connect(&node.address).unwrap();
        stream.write_all(bytes).unwrap();
        assert_eq!(stream.read(&mut [0]).unwrap_or(0), 0);
        log.wait_for(line);
    }
}

#[test]
fn an_expired_or_unmapped_client_certificate_is_rejected() {
    let site = Site::new();
    let rules = "ssl.principal.mapping.rules=RULE:^CN=app-(.*)$/$1/U";
    let (node, log) = site.start("SSL", &["ssl.client.auth=required", rules]);
    let connect = |name, validity| {
        let file = site.issue("client.pem", name, &[], validity);
        site.connect(&node, "SSL", &format!("ssl.keystore.location={file}"))
    };
    connect("app-ada", VALID).unwrap().topics().unwrap();
    let expired = connect("app-ada", 0..1).err().unwrap().to_string();
    assert!(expired.contains("CertificateExpired"), "{expired}");
    log.wait_for("SSL authentication failed: TLS handshake failed: invalid peer certificate");
    assert!(connect("eve", VALID).is_err());
    log.wait_for("no rule of ssl.principal.mapping.rules matches \"CN=eve\"");
    assert!(site.connect(&node, "SSL", "").is_err());
}

#[test]
fn each_listener_has_its_own_keys_and_mechanisms() {
    let site = Site::new();
    let own = format!(
        "listener.name.b.ssl.keystore.location={}",
        site.issue("b.pem", "b", &["b"], VALID)
    );
    let (node, _log) = site.start(
        "SSL",
        &[
            "listeners=A://127.0.0.1:0,B://127.0.0.1:0",
            "listener.security.protocol.map=A:SASL_SSL,B:SASL_SSL",
            "sasl.enabled.mechanisms=SCRAM-SHA-256",
            "listener.name.b.sasl.enabled.mechanisms=PLAIN",
            &format!("listener.name.b.plain.{USERS}"),
            &own,
        ],
    );
    let (a, b) = node.address.split_once(',').unwrap();
    let connect =
        |address, more| client::Connection::open_with(address, &site.security("SASL_SSL", more));
    assert_eq!(connect(a, ADA).err().unwrap().code(), Some(ErrorCode::UnsupportedSaslMechanism));
    assert!(connect(b, ADA).err().unwrap().to_string().contains("not valid for name"));
    connect(b, &format!("{ADA}\nssl.endpoint.identification.algorithm=")).unwrap();
}

#[test]
fn unusable_security_settings_stop_the_start_and_name_the_key() {
    let site = Site::new();
    for (protocol, settings, words) in [
        (
            "SSL",
            &["listener.name.ssl.ssl.keystore.location=/missing"][..],
            "listener.name.ssl.ssl.keystore.location=/missing: cannot read",
        ),
        ("SSL", &["ssl.keystore.location="], "ssl.keystore.location: a TLS listener needs"),
        (
            "SSL",
            &["ssl.principal.mapping.rules=RULE:("],
            "ssl.principal.mapping.rules: invalid rule",
        ),
        (
            "SSL",
            &["principal.builder.class=com.example.Builder"],
            "principal.builder.class: Millrace does not load",
        ),
        ("SASL_SSL", &[], "listener.name.sasl_ssl.gssapi.sasl.jaas.config: GSSAPI"),
        ("SASL_SSL", &[PLAIN], "plain.sasl.jaas.config: PLAIN is enabled but has no users"),
        (
            "SASL_SSL",
            &[PLAIN, USERS.trim_end_matches(';')],
            "sasl.jaas.config: invalid JAAS syntax",
        ),
        ("SASL_SSL", &["sasl.enabled.mechanisms=MD5"], "sasl.enabled.mechanisms: \"MD5\" is not"),
        (
            "SASL_SSL",
            &["sasl.enabled.mechanisms=OAUTHBEARER"],
            "sasl.oauthbearer.jwks.endpoint.url: OAUTHBEARER",
        ),
    ] {
        let error = site.startup_error(protocol, settings);
        assert!(error.contains(words) && !error.contains("-secret"), "{error}");
    }
}

#[test]
fn dev_secure_writes_client_settings_that_work_again_after_a_restart() {
    let site = Site::new();
    let file = site.path("data/security/client.properties");
    for command in [&["topic", "create", "t"][..], &["topic", "describe", "t"]] {
        let mut dev = Command::new(binary());
        dev.args(["dev", "--secure", "--port", "0", "--shards", "1", "--data", &site.path("data")]);
        let node = Node::run(dev);
        stdout(millrace(
            &[command, &["-b", &node.address, "--command-config", &file]].concat(),
            "",
        ));
        assert!(client::Connection::open(&node.address).is_err());
        assert!(node.stop().success());
    }
}

#[test]
fn the_first_login_on_a_new_cluster_finds_the_bootstrap_user() {
    let site = Site::new();
    let [address, peer] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
    let settings = format!(
        "process.roles=broker,controller\ncontroller.quorum.voters=1@{peer}\n\
         listeners=SASL_SSL://{address},CONTROLLER://{peer}\ncontroller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=CONTROLLER:SSL,SASL_SSL:SASL_SSL\n\
         sasl.enabled.mechanisms=SCRAM-SHA-256\n\
         millrace.bootstrap.scram.users=SCRAM-SHA-256=[name=ada,password=right-secret]"
    );
    let security = site.security("SASL_SSL", &ADA.replace("PLAIN", "SCRAM-SHA-256"));
    std::thread::scope(|scope| {
        let starting = scope.spawn(|| site.start("SASL_SSL", &[&settings]));
        let rejection = eventually("a login is accepted or rejected", || {
            match client::Connection::open_with(&address, &security) {
                Ok(_) => Some(None),
                Err(error) => error.code().map(Some),
            }
        });
        let _node = starting.join().unwrap();
        assert_eq!(rejection, None);
    });
}

#[test]
fn a_login_before_the_first_users_exist_fails_as_a_connection_that_clients_retry() {
    let site = Site::new();
    let settings = [
        "millrace.format.auto.finalize=false",
        "sasl.enabled.mechanisms=SCRAM-SHA-256",
        "millrace.bootstrap.scram.users=SCRAM-SHA-256=[name=ada,password=right-secret]",
    ];
    let (node, _log) = site.start("SASL_SSL", &settings);
    let login = ADA.replace("PLAIN", "SCRAM-SHA-256");
    let error = site.connect(&node, "SASL_SSL", &login).err().unwrap();
    assert!(error.is_transient() && error.code().is_none(), "{error}");
}

#[test]
fn health_neither_waits_for_a_wrong_password_or_a_missing_acl_nor_calls_them_unhealthy() {
    let site = Site::new();
    let (node, log) = site.start("SASL_SSL", &[PLAIN, USERS, crate::access::guarded::AUTHORIZER]);
    let line = "cluster health --wait 60 -o json --sasl-mechanism PLAIN --sasl-user ada";
    let authority = site.path("ca.pem");
    for (password, kind, words) in [
        ("wrong-secret", "login-failed", "the login failed"),
        ("right-secret", "not-authorized", "Describe on the cluster"),
    ] {
        let more = ["--sasl-password", password, "-b", &node.address, "--tls-ca", &authority];
        let output = millrace(&Vec::from_iter(line.split(' ').chain(more)), "");
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(1) && errors.contains("health is unknown"),
            "{errors}"
        );
        let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        assert!(report["healthy"].is_null() && report["service"]["state"] == "unknown", "{report}");
        let problem = &report["problems"][0];
        assert!(problem["kind"] == kind && problem.to_string().contains(words), "{report}");
    }
    log.wait_for("wrong password");
    assert_eq!(log.so_far().matches("wrong password").count(), 1);
}

#[test]
fn scram_users_log_in_with_kcat_and_the_client_and_acls_apply_to_their_principal() {
    let site = Site::new();
    let (node, log) = site.start(
        "SASL_SSL",
        &[
            "sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512",
            "millrace.bootstrap.scram.users=SCRAM-SHA-512=[name=ada,password=a];\
             SCRAM-SHA-256=[name=bob,password=b]",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:ada",
        ],
    );
    let login = |bits: u16, user: &str, password: &str| {
        format!("sasl.mechanism=SCRAM-SHA-{bits}\nsasl.username={user}\nsasl.password={password}")
    };
    let authority = site.path("ca.pem");
    let flags = ["--tls-ca", &authority, "--sasl-user", "ada", "--sasl-password", "a"];
    stdout(millrace(&[&["topic", "create", "t", "-b", &node.address][..], &flags].concat(), ""));
    let mut bob = site.connect(&node, "SASL_SSL", &login(256, "bob", "b")).unwrap();
    assert!(bob.topics().unwrap().is_empty());
    for invalid in [login(256, "bob", "a"), login(512, "bob", "b")] {
        let error = site.connect(&node, "SASL_SSL", &invalid).err().unwrap();
        assert_eq!(error.code(), Some(ErrorCode::SaslAuthenticationFailed));
    }
    log.wait_for("wrong password (user \"bob\")");

    if testkit::skip_without(&["kcat"]) {
        return;
    }
    // Before 2.6.1, librdkafka repeats its nonce.
    let file = format!("security.protocol=SASL_SSL\nssl.ca.location={authority}\n");
    let file = site.write("kcat.properties", &(file + &login(512, "ada", "a")));
    let kcat = ["-F", &file, "-L", "-m", "30", "-b", &node.address];
    assert!(stdout(Command::new("kcat").args(kcat).output().unwrap()).contains("topic \"t\""));
}
