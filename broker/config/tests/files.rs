//! Real-world files: unknown keys, and the encodings that editors write.

use config::{Loader, NodeConfig, decode_properties};

fn load(lines: &str, strict: bool) -> Result<Vec<String>, String> {
    let loaded = Loader { strict, ..Loader::default() }.load(&format!("node.id=1\n{lines}"));
    let (_, warnings) = loaded.map_err(|error| error.to_string())?;
    Ok(warnings.iter().map(ToString::to_string).collect())
}

const HARMLESS: &[&str] = &[
    "num.partition=3",
    "advertised.listener=PLAINTEXT://a:1",
    "confluent.support.metrics.enable=false",
    "confluent.license.topic.replication.factor=1",
    "confluent.ssl.keystore.location=/k",
    "ssl.keystore.filename=k.jks",
    "security.protocol=PLAINTEXT",
    "cruise.control.metrics.topic=m",
    "log4j.root.loglevel=INFO",
    "inter.broker.protocol.version=3.9",
    "log.message.format.version=3.0",
    "zookeeper.session.timeout.ms=18000",
    "port=9092",
    "retention.ms=5",
    "[broker]",
    "=======",
];

#[test]
fn unknown_keys_are_named_in_one_warning_with_the_nearest_known_key() {
    let warnings = load(&HARMLESS.join("\n"), false).unwrap();
    let [warning] = &warnings[..] else { panic!("{warnings:?}") };
    for line in HARMLESS {
        let name = line.split('=').next().unwrap();
        assert!(warning.contains(&format!("\"{name}\"")), "{name}: {warning}");
    }
    assert!(warning.contains(r#""num.partition" (did you mean "num.partitions"?)"#), "{warning}");
    assert!(warning.contains("the broker's key is log.retention.ms"), "{warning}");
}

#[test]
fn strict_mode_rejects_every_unknown_key_and_reports_them_together() {
    let message = load(&HARMLESS.join("\n"), true).unwrap_err();
    assert!(message.starts_with(&format!("{} lines are wrong", HARMLESS.len())), "{message}");
    assert!(load("num.io.threads=4\nlog.remote.copy.lag.ms=5", true).is_ok(), "both are known");
}

#[test]
fn a_near_miss_of_a_critical_key_is_rejected() {
    for (name, meant) in [
        ("millrace.shard", "millrace.shards"),
        ("log.retention.hour", "log.retention.hours"),
        ("log.retension.ms", "log.retention.ms"),
        ("log.retention.days", "log.retention.hours"),
        ("LOG_RETENTION_BYTES", "log.retention.bytes"),
        ("offset.retention.minutes", "offsets.retention.minutes"),
        ("log.cleanup.policies", "log.cleanup.policy"),
        ("logs.dirs", "log.dirs"),
        ("log.dirs\u{a0}", "log.dirs"),
        ("log.directory", "log.dirs"),
        ("listners", "listeners"),
        ("authorizer.class", "authorizer.class.name"),
        ("authoriser.class.name", "authorizer.class.name"),
        ("listener.security.protocol.maps", "listener.security.protocol.map"),
        ("listener.name.a.ssl.client.auht", "listener.name.a.ssl.client.auth"),
    ] {
        let message = load(&format!("{name}=1"), false).unwrap_err();
        assert!(message.ends_with(&format!("did you mean \"{meant}\"?")), "{message}");
    }
    assert!(load("millrace.wibble.wobble=1", false).is_err());
}

#[test]
fn zookeeper_clusters_and_policy_classes_are_rejected() {
    for line in [
        "zookeeper.connect=zk:2181",
        "process.roles=broker\nzookeeper.connect=zk:2181",
        "controller.quorum.voters=1@a:1\nzookeeper.metadata.migration.enable=true",
        "create.topic.policy.class.name=com.example.Naming",
        "alter.config.policy.class.name=com.example.Limits",
    ] {
        assert!(load(line, false).is_err(), "{line}");
    }
    for line in [
        "controller.quorum.voters=1@a:1\nzookeeper.connect=zk:2181",
        "create.topic.policy.class.name=",
        "metric.reporters=com.example.Reporter",
    ] {
        assert!(load(line, false).is_ok(), "{line}");
    }
}

#[test]
fn a_file_loads_in_the_encodings_that_editors_save() {
    let text = "# Größe\r\nnode.id = 1 \r\nbroker.rack:Zürich\r\nmillrace.durability=memory \r\n";
    let utf16 = |unit: fn(u16) -> [u8; 2]| {
        format!("\u{feff}{text}").encode_utf16().flat_map(unit).collect::<Vec<u8>>()
    };
    let latin1: Vec<u8> = text.chars().map(|c| c as u8).collect();
    let mixed = [b"# \xa9 2020\n", text.as_bytes()].concat();
    let concatenated = format!("\u{feff}# site\n\u{feff}{text}").into_bytes();
    let (expected, _) = NodeConfig::from_properties(text).unwrap();
    assert_eq!(expected.durability, config::Durability::Memory);
    for bytes in [latin1, mixed, concatenated, utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
        let loaded = NodeConfig::from_properties(&decode_properties(&bytes)).unwrap();
        assert_eq!(loaded, (expected.clone(), Vec::new()));
    }
}

#[test]
fn an_override_wins_even_over_an_invalid_or_unfinished_last_line() {
    let overrides = &["num.partitions=3".to_owned()];
    let loader = Loader { overrides, ..Loader::default() };
    let (node, warnings) = loader.load("node.id=1\nnum.partitions=many\\").unwrap();
    assert_eq!((node.num_partitions, warnings), (3, Vec::new()));
}
