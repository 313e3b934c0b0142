//! Config providers: what placeholders resolve to, and that secrets stay out of messages.

use std::io;
use std::path::Path;

use config::{ConfigError, Loader, NodeConfig, ProviderSource, Warning};

const SECRET: &str = "hunter2";
const PACKAGE: &str = "org.apache.kafka.common.config.provider";

pub struct Host;

impl ProviderSource for Host {
    fn variable(&self, name: &str) -> Option<String> {
        let known = [("DATA", "/data"), ("ID", "7"), ("SECRET", SECRET), ("NESTED", "${env:ID}")];
        known.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        match path.to_str() {
            Some("/etc/site.properties") => Ok(b"rack = old\r\nrack = r\xe4ck\r\n".to_vec()),
            Some("/etc/pod/partitions" | "/etc/site/../pod/partitions") => Ok(b"12\n".to_vec()),
            _ => Err(io::ErrorKind::NotFound.into()),
        }
    }
}

fn load(lines: &str) -> Result<(NodeConfig, Vec<Warning>), ConfigError> {
    Loader { source: &Host, ..Loader::default() }.load(&format!("node.id=7\n{lines}"))
}

fn error(lines: &str) -> String {
    load(lines).unwrap_err().to_string()
}

#[test]
fn declared_providers_resolve_whole_values_and_parts() {
    let (node, warnings) = load(&format!(
        "config.providers=e, f,d\n\
         config.providers.e.class={PACKAGE}.EnvVarConfigProvider\n\
         config.providers.e.param.allowlist.pattern=DATA|I.\n\
         config.providers.f.class={PACKAGE}.FileConfigProvider\n\
         config.providers.d.class={PACKAGE}.DirectoryConfigProvider\n\
         config.providers.d.param.allowed.paths=/opt,/etc/pod\n\
         log.dirs=${{e:DATA}}/log${{e:ID}}\n\
         broker.rack=${{f:/etc/site.properties:rack}}\n\
         num.partitions=${{d:/etc/pod:partitions}}"
    ))
    .unwrap();
    assert_eq!(warnings, []);
    assert_eq!(node.data_dir, Path::new("/data/log7"));
    assert_eq!((node.rack.as_deref(), node.num_partitions), (Some("räck"), 12));
}

#[test]
fn the_built_in_names_need_no_declaration_and_values_are_resolved_once() {
    let (node, _) = load("log.dirs=${env:DATA}\nbroker.rack=${env:NESTED}").unwrap();
    assert_eq!(node.data_dir, Path::new("/data"));
    assert_eq!(node.rack.as_deref(), Some("${env:ID}"));
}

#[test]
fn a_placeholder_is_never_used_literally() {
    for (value, reason) in [
        ("${env:MISSING}", "the environment variable MISSING is not set"),
        ("${vault:/kafka:dir}", "there is no config provider vault"),
        ("${file:/nowhere:dir}", "cannot read /nowhere"),
        ("${file:/etc/site.properties:dir}", "/etc/site.properties has no key dir"),
        ("${file:dir}", "a path is missing"),
        ("/x/${DATA}", "write ${env:DATA} instead"),
    ] {
        let message = error(&format!("log.dirs={value}"));
        assert!(message.starts_with("log.dirs: ") && message.contains(reason), "{message}");
    }
    assert!(load("ssl.key.password=${env:MISSING}").is_ok(), "the key has no effect");
    assert!(load("listeners=SSL://:1\nssl.key.password=${env:MISSING}").is_err());
}

#[test]
fn a_provider_reads_only_what_its_parameter_allows() {
    let names = "config.providers.env.param.allowlist.pattern=DAT\nlog.dirs=${env:DATA}";
    assert!(error(names).contains("allowlist.pattern does not allow DATA"));
    for path in ["/etc/pod:partitions", "/etc/site:../pod/partitions"] {
        let lines = format!(
            "config.providers.directory.param.allowed.paths=/etc/site,/etc/po\n\
             num.partitions=${{directory:{path}}}"
        );
        assert!(error(&lines).contains("allowed.paths does not allow"), "{path}");
    }
}

#[test]
fn another_provider_class_is_rejected() {
    let message = error("config.providers=vault\nconfig.providers.vault.class=com.example.Vault");
    assert!(message.contains("only Kafka's env, file and directory providers"), "{message}");
}

#[test]
fn a_resolved_secret_is_in_no_error_warning_or_description() {
    for key in ["num.partitions", "listeners", "replica.selector.class", "ssl.client.auth"] {
        let message = error(&format!("{key}=${{env:SECRET}}"));
        assert!(message.contains("${env:SECRET}") && !message.contains(SECRET), "{message}");
    }
    let keys = [
        "ssl.key.password",
        "ssl.keystore.location",
        "listener.name.a.ssl.keystore.location",
        "listener.name.a.plain.sasl.jaas.config",
        "vendor.token",
    ];
    let lines = keys.map(|key| format!("{key}=${{env:SECRET}}")).join("\n");
    let (node, warnings) = load(&lines).unwrap();
    let everything = format!("{warnings:?} {node:?} {:?}", node.values.describe());
    assert!(!everything.contains(SECRET));
}

#[test]
fn a_named_group_in_a_mapping_rule_is_not_a_placeholder() {
    for key in
        ["listener.name.ssl.ssl.principal.mapping.rules", "sasl.kerberos.principal.to.local.rules"]
    {
        let lines = format!("log.dirs=/d\nlisteners=SSL://:1\n{key}=a/${{user}}-${{env:ID}}/");
        assert_eq!(load(&lines).unwrap().0.values.get(key), Some("a/${user}-7/"));
    }
}
