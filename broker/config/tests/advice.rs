//! The advice in an error message, followed to the letter, leads to a configuration that loads.

use config::{Loader, parse_properties};

use crate::providers::Host;

fn error(file: &str) -> Option<String> {
    let loader = Loader { strict: true, source: &Host, ..Loader::default() };
    loader.load(file).err().map(|error| error.to_string())
}

/// The text between `before` and the next `after`.
fn between<'a>(text: &'a str, before: &str, after: &str) -> Option<&'a str> {
    Some(text.split_once(before)?.1.split_once(after)?.0)
}

/// Edits the file as the message says, knowing nothing but the message.
fn follow(file: &str, message: &str) -> String {
    let mut properties = parse_properties(file).unwrap();
    if let Some(meant) = between(message, "did you mean \"", "\"") {
        return file.replace(between(message, "unknown key \"", "\"").unwrap(), meant);
    }
    if let Some(placeholder) = between(message, "; write ", " instead") {
        return file.replace(between(message, ": ", " names").unwrap(), placeholder);
    }
    let added = between(message, "set `", "`").unwrap_or_default();
    let removed = between(message, "remove `", "`");
    assert!(!added.is_empty() || removed.is_some(), "no advice in: {message}");
    properties.retain(|property| Some(property.key.as_str()) != removed);
    let lines = properties.iter().map(|p| format!("{}={}\n", p.key, p.value));
    lines.collect::<String>() + added
}

#[test]
fn an_instruction_that_names_a_line_fixes_the_file() {
    for file in [
        "",
        "nodeid=1",
        "broker.id=-1",
        "node.id=1\nbroker.id=2",
        "broker.id=0\nzookeeper.connect=zk:2181",
        "node.id=1\nzookeeper.session.timeout.ms=5",
        "node.id=1\nwibble=1",
        "node.id=1\nlisteners=PLAINTEXT://:1,PEERS://:2\ncontroller.quorum.voters=1@a:2,2@b:2\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,PEERS:PLAINTEXT",
        "node.id=1\nlog.retention.hour=5",
        "node.id=1\nauthorizer.class.name=kafka.security.authorizer.AclAuthorizer",
        "node.id=1\ncreate.topic.policy.class.name=com.example.Naming",
        "node.id=1\nreplica.selector.class=com.example.Selector",
        "node.id=1\nlog.dirs=${DATA}",
        "node.id=1\nconfig.providers=v\nconfig.providers.v.class=com.example.Vault",
        "node.id=${e:ID}\nconfig.providers=e\n\
         config.providers.e.class=io.strimzi.kafka.EnvVarConfigProvider",
    ] {
        let message = error(file).unwrap_or_else(|| panic!("it loads: {file}"));
        assert_eq!(error(&follow(file, &message)), None, "{file}\n{message}");
    }
}

#[test]
fn the_example_in_a_message_is_a_valid_value() {
    let cluster = "controller.quorum.bootstrap.servers=a:1\n";
    for (more, key) in [
        ("", "listeners"),
        ("", "advertised.listeners"),
        ("", "max.connections.per.ip.overrides"),
        ("", "controller.quorum.voters"),
        ("", "controller.quorum.bootstrap.servers"),
        (cluster, "millrace.peer.listener"),
    ] {
        let message = error(&format!("node.id=1\n{more}{key}=nonsense")).expect(key);
        let (_, example) = message.split_once("as in ").expect(&message);
        assert_eq!(error(&format!("node.id=1\n{more}{key}={example}")), None, "{message}");
    }
    let message = error("broker.id=2\nzookeeper.connect=zk:2181").unwrap();
    let (_, voters) = message.split_once("as in ").expect(&message);
    assert_eq!(error(&format!("broker.id=2\n{voters}")), None, "{message}");
}

#[test]
fn a_described_remedy_fixes_the_file() {
    let cluster = "controller.quorum.bootstrap.servers=a:1\ncontroller.listener.names=C\n\
                   listeners=PLAINTEXT://:9092,C://:9093\n";
    let map = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,C";
    for (file, advice, (old, new)) in [
        (format!("{cluster}{map}").as_str(), "write NAME:PROTOCOL", ("TEXT,C", "TEXT,C:PLAINTEXT")),
        (&cluster.replace("9093", "0"), "choose one", (":0", ":9093")),
        ("advertised.listeners=PLAINTEXT://0.0.0.0:9092", "name a host", ("0.0.0.0", "a")),
        ("log.retention.hours=0", "at least 1, or -1", ("=0", "=-1")),
        ("replica.lag.time.max.ms=400", "max.ms=500 must be less than or equal", ("400", "500")),
    ] {
        let file = format!("node.id=1\n{file}");
        let message = error(&file).expect(&file);
        assert!(message.contains(advice), "{message}");
        assert_eq!(error(&file.replace(old, new)), None, "{message}");
    }
}

#[test]
fn every_replication_factor_of_2_is_warned_about() {
    for topics in ["default", "offsets.topic", "transaction.state.log"] {
        let key = format!("{topics}.replication.factor");
        let is_warned = |factor: i32| {
            let (_, warnings) =
                Loader::default().load(&format!("node.id=1\n{key}={factor}")).unwrap();
            warnings.iter().any(|it| it.to_string().starts_with(&format!("{key} is 2: ")))
        };
        assert_eq!([1, 2, 3].map(is_warned), [false, true, false], "{key}");
    }
}
