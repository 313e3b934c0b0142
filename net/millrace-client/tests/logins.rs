//! OAuth tokens, and their replacement.

use millrace_client::{Error, Sasl, Session};

use crate::bad_input::connection_errors;
use crate::mock::{World, options};
use crate::producing::outcomes;

fn with_token(token: &str) -> World {
    let mut options = options();
    options.sasl = Some(Sasl::oauth_bearer(token));
    let mut world = World::unconnected(options);
    world.brokers.tokens = Some(vec!["first", "second"]);
    world
}

#[test]
fn a_replaced_token_renews_the_sessions_on_the_same_connections() {
    let mut world = with_token("first");
    world.run_ms(100);
    world.send(0, 0..1);
    world.run_ms(100);
    let connections = world.connects.len();
    assert_eq!(std::mem::take(&mut world.brokers.logins), vec!["first"; connections]);

    world.session.set_sasl(Sasl::oauth_bearer("second")).unwrap();
    world.brokers.tokens = Some(vec!["second"]);
    world.run_ms(9000);
    world.send(0, 1..2);
    assert_eq!(world.brokers.logins, vec!["second"; connections]);
    assert_eq!((outcomes(&mut world), world.events()), ("WW".into(), vec![]));
    assert_eq!(world.connects.len(), connections);
}

#[test]
fn records_wait_while_the_token_is_rejected_and_leave_at_once_with_the_next() {
    let mut world = with_token("first");
    world.run_ms(100);
    world.send(0, 0..1);
    world.brokers.tokens = Some(vec!["second"]);
    world.run_ms(9000);
    world.send(0, 1..3);
    world.run_ms(5000);
    assert_eq!(outcomes(&mut world), "W");
    let errors = connection_errors(&mut world);
    assert!(errors[0].starts_with("authentication failed") && errors[0].contains("the token"));

    world.session.set_sasl(Sasl::oauth_bearer("second")).unwrap();
    world.run_ms(0);
    assert_eq!(
        (outcomes(&mut world), world.brokers.logs[0].numbers()),
        ("WW".into(), vec![0, 1, 2])
    );
}

#[test]
fn a_login_in_progress_starts_again_only_for_other_credentials() {
    let mut world = with_token("expired");
    world.latency = std::time::Duration::from_millis(1);
    world.run_ms(2);
    for _ in 0..100 {
        world.session.set_sasl(Sasl::oauth_bearer("first")).unwrap();
        world.run_ms(1);
    }
    assert_eq!(world.session.cluster().partition_count(world.topic), Ok(2));
    assert_eq!(world.events(), []);
}

#[test]
fn a_token_that_cannot_be_sent_is_rejected_and_not_shown() {
    for token in ["", "secret\n", "secret\x01key=value", "Bearer secret"] {
        let (mut options, sasl) = (options(), Sasl::oauth_bearer(token));
        let replaced = Session::new(options.clone(), 0).unwrap().set_sasl(sasl.clone());
        options.sasl = Some(sasl);
        let error = Session::new(options.clone(), 0).unwrap_err();
        assert!(matches!(error, Error::Invalid { name: "sasl", .. }), "{error}");
        assert!(!format!("{error} {options:?}").contains("secret"));
        assert_eq!(replaced, Err(error));
    }
}
