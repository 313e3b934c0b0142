//! Options by name.

use millrace_c::millrace_status::*;
use millrace_c::*;

use crate::caller::*;

fn create(settings: &[(&str, &str)]) -> millrace_status {
    status(|out| millrace_client_new(Some(&options(&[&[NOWHERE], settings].concat())), out))
}

/// The names in the header's list.
fn documented() -> Vec<&'static str> {
    let header = include_str!("../include/millrace.h");
    let list = header.split("// Connections:").nth(1).unwrap().split("millrace_status").next();
    list.unwrap().split([' ', ',', '\n']).filter(|word| word.contains('_')).collect()
}

#[test]
fn every_field_of_the_rust_options_has_a_name_that_the_header_lists() {
    let shown = format!("{:#?}", ::millrace_client::Options::new(""));
    let fields = shown.lines().filter_map(|line| line.trim().split_once(": "));
    let names = documented();
    for (field, default) in fields.filter(|(field, _)| *field != "sasl") {
        let is_duration = default.starts_with(char::is_numeric) && default.ends_with("s,");
        let name = if is_duration { format!("{field}_ms") } else { field.to_owned() };
        assert!(!name.contains('_') || names.contains(&&*name), "{name}");
        if set(&mut options(&[]), &name, "1") != MILLRACE_OK {
            fails(last_error().status, MILLRACE_ERROR_INVALID, "must be one of");
        }
    }
}

#[test]
fn each_number_reaches_the_field_of_its_name() {
    let is_number = |name: &&str| name.ends_with("_ms") || name.contains("_bytes");
    let numbers: Vec<&str> = documented().into_iter().filter(is_number).collect();
    assert!(numbers.len() >= 16, "{numbers:?}");
    for name in numbers {
        let words = format!("invalid {}: must be between", name.trim_end_matches("_ms"));
        fails(create(&[(name, "0")]), MILLRACE_ERROR_INVALID, &words);
    }
}

#[test]
fn a_bad_name_or_value_is_rejected_when_it_is_set() {
    let long = "é".repeat(5000);
    for (name, value, words) in [
        ("group.id", "a", "invalid group.id: there is no such option"),
        ("fetch_wait_ms", "-1", "whole number"),
        ("fetch_wait_ms", "99999999999999999999", "whole number"),
        ("compression", "brotli", "one of none, gzip, snappy, lz4, zstd, not \"brotli\""),
        ("tls", "yes", "one of true, false"),
        (&long, "", "invalid éé"),
    ] {
        fails(set(&mut options(&[]), name, value), MILLRACE_ERROR_INVALID, words);
    }
}

#[test]
fn security_options_that_would_have_no_effect_are_rejected() {
    let (user, password) = (("sasl_user", "alice"), ("sasl_password", "secret"));
    for (settings, words) in [
        (&[("bootstrap", "")][..], "invalid bootstrap"),
        (&[user, password], "together with the credentials"),
        (&[("sasl_mechanism", "PLAIN"), user], "needs sasl_user and sasl_password"),
        (&[("sasl_mechanism", "OAUTHBEARER"), user, password], "needs sasl_token"),
        (&[("ssl.ca.location", "ca.pem"), ("tls", "false")], "ssl.* options are set"),
        (&[("ssl.ca.location", "/nonexistent/ca.pem")], "/nonexistent/ca.pem"),
        (&[("ssl.ca", "ca.pem")], "ssl.ca is not supported"),
    ] {
        fails(create(settings), MILLRACE_ERROR_INVALID, words);
    }
}

#[test]
fn a_rejected_login_can_be_replaced() {
    let jaas = "org.apache.kafka.common.security.plain.PlainLoginModule required user_a=\"right\";";
    let cluster = millrace::embedded::Cluster::builder()
        .config("listener.security.protocol.map", "CLIENT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT")
        .config("sasl.enabled.mechanisms", "PLAIN")
        .config("listener.name.client.plain.sasl.jaas.config", jaas)
        .start()
        .unwrap();
    let login = |it| [("sasl_mechanism", "PLAIN"), ("sasl_user", "a"), ("sasl_password", it)];
    let caller = Caller::of(&cluster, &login("wrong"));
    let opened = status(|out| millrace_open_topic(caller.handle(), text(c"t"), TIMEOUT_MS, out));
    fails(opened, MILLRACE_ERROR_AUTHENTICATION, "authentication failed");
    ok(millrace_set_login(caller.handle(), Some(&options(&login("right")))));
    caller.open(c"t");
}
