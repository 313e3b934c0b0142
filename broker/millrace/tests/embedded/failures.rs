//! Mistakes and failures become errors. A regression exits the test binary.

use millrace::embedded::{Cluster, Error};

use super::records::{TIMEOUT, assert_holds, create, data_dir, write};

#[test]
fn invalid_options_are_errors_that_name_the_mistake() {
    for count in [0, 8, usize::MAX] {
        let error = Cluster::builder().nodes(count).start().unwrap_err();
        assert!(matches!(error, Error::NodeCount { .. }), "{error}");
    }
    let error_of = |key, value| Cluster::builder().config(key, value).start().unwrap_err();
    for (key, value) in [("num.partitions", "many"), ("no.such.key", "1")] {
        let error = error_of(key, value);
        assert!(matches!(&error, Error::InvalidConfig { message, .. } if message.contains(key)));
    }
    for name in ["log.dirs", "listeners", "millrace.registry.listen", "millrace.shards.pin"] {
        let error = error_of(name, "true");
        assert!(matches!(&error, Error::UnsupportedConfig { key, .. } if key == name), "{error}");
    }
    // Neither gets past the list of keys.
    for (key, value) in [("num.partitions", "1\nnode.id=9"), ("node.id ", "9")] {
        assert!(matches!(error_of(key, value), Error::InvalidConfig { .. }));
    }
    let mut cluster = Cluster::start().unwrap();
    for id in [i32::MIN, 0, 2] {
        assert!(matches!(cluster.stop_node(id), Err(Error::UnknownNode { .. })));
        assert!(matches!(cluster.start_node(id), Err(Error::UnknownNode { .. })));
    }
}

#[test]
fn a_node_that_loses_its_directory_fails_alone_and_starts_again_once_it_is_back() {
    let builder = Cluster::builder().nodes(3).config("millrace.shards", "2");
    let mut cluster = builder.start().unwrap();
    create(&cluster);
    write(&cluster, 0..100);
    let identity = data_dir(&cluster, 3).join("meta.properties");
    let away = identity.parent().unwrap().with_file_name("away");
    std::fs::rename(&identity, &away).unwrap();
    let error = testkit::poll(TIMEOUT, || cluster.check().err()).expect("the node fails");
    let Error::NodeFailed { node: 3, reason, .. } = &error else { panic!("{error}") };
    assert!(reason.contains("the log directory was removed or unmounted"), "{reason}");
    write(&cluster, 100..200);

    std::fs::rename(&away, &identity).unwrap();
    cluster.start_node(3).unwrap();
    cluster.check().unwrap();
    assert_holds(&cluster, 0..200);
}

#[test]
fn a_restart_on_unusable_data_returns_the_reason() {
    let mut cluster = Cluster::start().unwrap();
    let dir = data_dir(&cluster, 1);
    cluster.stop_node(1).unwrap();
    std::fs::write(dir.join("meta.properties"), "nonsense").unwrap();
    let error = cluster.start_node(1).unwrap_err();
    let Error::NodeFailed { node: 1, reason, .. } = &error else { panic!("{error}") };
    assert!(reason.contains("meta.properties"), "{reason}");
    assert!(cluster.stop_node(1).is_err(), "the failure is reported once more");
    cluster.check().unwrap();
}
