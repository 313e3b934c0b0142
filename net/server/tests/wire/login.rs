//! The login gate and TLS, with PLAIN users `ada` and `bob` whose password is `right`.

use std::{cell::RefCell, rc::Rc, sync::Arc, time::Duration};

use bytes::Bytes;
use protocol::{
    ApiRequest, ErrorCode, RequestHeader, StrBytes,
    messages::{SaslAuthenticateRequest, SaslHandshakeRequest},
};
use runtime::{block_on, time::Instant};
use sasl::{Exchange, Mechanism, plain};
use server::{Authenticator, CloseReason, ConnectionInfo, Identity, LoginLimits, Options};
use tls::{Authority, Context, Setting, Settings, rustls::ServerConfig};

use crate::harness::{Api, Client, Fixture, request, until};

const LONG: Duration = Duration::from_secs(3600);
const SHORT: Duration = Duration::from_millis(40);

struct Users {
    tls: Option<Context>,
    has_sasl: bool,
    limits: LoginLimits,
    /// The name of each login, or the reason of its failure.
    log: RefCell<Vec<String>>,
}

impl Authenticator for Users {
    fn tls(&self) -> Option<Arc<ServerConfig>> {
        self.tls.as_ref().map(|tls| tls.server().unwrap())
    }

    fn certificate_name(&self, certificate: &[u8]) -> Result<String, String> {
        Ok(tls::Certificate::parse(certificate).unwrap().subject().unwrap())
    }

    fn mapped_name(&self, _: runtime::net::LocalUser) -> Result<Option<String>, String> {
        Err("these tests have no Unix socket".to_owned())
    }

    fn mechanisms(&self) -> Vec<Mechanism> {
        self.has_sasl.then_some(Mechanism::Plain).into_iter().collect()
    }

    fn start(&self, _: Mechanism) -> Option<Box<dyn Exchange>> {
        let users = plain::Users::new([("ada", "right"), ("bob", "right")]);
        Some(Box::new(plain::Server::new(Arc::new(users))))
    }

    fn limits(&self) -> LoginLimits {
        self.limits.clone()
    }

    fn record(&self, _: &ConnectionInfo, _: &str, outcome: Result<&Identity, &str>) {
        self.log.borrow_mut().push(outcome.map_or_else(str::to_owned, |it| it.name.clone()));
    }
}

fn open(change: impl FnOnce(&mut Users, &mut Options)) -> (Fixture, Rc<Users>) {
    let limits = LoginLimits {
        timeout: LONG,
        frame_bytes_max: 100,
        sasl_frame_bytes_max: 200,
        failure_delay: Duration::ZERO,
        sessions_max: Vec::new(),
    };
    let mut users = Users { tls: None, has_sasl: true, limits, log: RefCell::default() };
    let mut options = Options::default();
    change(&mut users, &mut options);
    let users = Rc::new(users);
    (Fixture::secured(options, users.clone()), users)
}

/// Stores for both sides, with the certificate `CN=both`.
fn stores() -> Context {
    let authority = Authority::new("ca", 0..4_000_000_000);
    let own = authority.issue("both", &["127.0.0.1"], 0..4_000_000_000);
    let lookup = |key: &str| {
        let value = match key {
            "ssl.keystore.key" => format!("{}{}", own.key, own.certificate),
            "ssl.truststore.certificates" => authority.certificate().to_owned(),
            "ssl.client.auth" => "required".to_owned(),
            _ => return None,
        };
        Some(Setting { key: key.to_owned(), value })
    };
    Settings::collect(lookup).load().unwrap()
}

fn frame<T: ApiRequest>(request: &T, api_version: i16) -> Bytes {
    let header =
        RequestHeader { api_key: T::API as i16, api_version, correlation_id: 0, client_id: None };
    protocol::encode_request(&header, request).unwrap()
}

fn handshake(mechanism: &'static str, version: i16) -> Bytes {
    frame(
        &SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str(mechanism)),
        version,
    )
}

fn authenticate(message: &'static str) -> Bytes {
    frame(&SaslAuthenticateRequest::default().with_auth_bytes(message.into()), 1)
}

/// Sends the frames at once. Returns each response's error code, which both APIs have first.
async fn codes(client: &mut Client, frames: &[Bytes]) -> Vec<ErrorCode> {
    client.send_raw(&frames.concat()).await;
    let mut codes = Vec::new();
    while codes.len() < frames.len()
        && let Some((_, body)) = client.receive().await
    {
        codes.extend(ErrorCode::from_code(i16::from_be_bytes([body[0], body[1]])));
    }
    codes
}

async fn log_in(client: &mut Client, message: &'static str) -> ErrorCode {
    codes(client, &[handshake("PLAIN", 1), authenticate(message)]).await[1]
}

#[test]
fn before_the_login_the_service_sees_only_api_versions() {
    block_on(async {
        let (fixture, users) = open(|_, _| {});
        let mut client = fixture.client().await;
        client.send(Api::Versions, 1, b"").await;
        client.expect(&[1]).await;
        client.send(Api::Echo, 2, b"").await;
        assert_eq!(client.receive().await, None);
        assert_eq!(fixture.service.started(), [1]);
        assert!(users.log.take()[0].contains("security.protocol must be SASL_"));
    });
}

#[test]
fn a_request_pipelined_after_the_login_runs_only_if_the_login_succeeds() {
    block_on(async {
        let (fixture, _) = open(|_, _| {});
        let large = Bytes::from(request(Api::Echo, 7, &[0; 1000]));
        for (password, expected) in [
            ("\0ada\0wrong", &[ErrorCode::None, ErrorCode::SaslAuthenticationFailed][..]),
            ("\0ada\0right", &[ErrorCode::None; 3]),
        ] {
            let frames = [handshake("PLAIN", 1), authenticate(password), large.clone()];
            assert_eq!(codes(&mut fixture.client().await, &frames).await, expected);
        }
        assert_eq!(fixture.service.started(), [7]);
    });
}

#[test]
fn after_handshake_version_0_messages_are_bare_frames() {
    block_on(async {
        let (fixture, users) = open(|_, _| {});
        let mut client = fixture.client().await;
        assert_eq!(codes(&mut client, &[handshake("PLAIN", 0)]).await, [ErrorCode::None]);
        client.send_raw(b"\0\0\0\x0a\0ada\0right").await;
        assert_eq!(client.receive_frame().await, Some(Bytes::new()));
        client.send(Api::Echo, 1, b"").await;
        client.expect(&[1]).await;
        assert_eq!(users.log.take(), ["ada"]);
    });
}

#[test]
fn early_and_repeated_sasl_frames_and_unknown_mechanisms_close_the_connection() {
    block_on(async {
        let (fixture, _) = open(|_, _| {});
        for (frames, last) in [
            (vec![authenticate("\0ada\0right")], ErrorCode::IllegalSaslState),
            (vec![handshake("PLAIN", 1), handshake("PLAIN", 1)], ErrorCode::IllegalSaslState),
            (vec![handshake("GSSAPI", 1)], ErrorCode::UnsupportedSaslMechanism),
        ] {
            let mut client = fixture.client().await;
            assert_eq!(codes(&mut client, &frames).await.last(), Some(&last));
            assert_eq!(client.receive().await, None);
        }
    });
}

#[test]
fn sasl_requests_on_an_open_connection_are_an_illegal_state() {
    block_on(async {
        let ((secured, _), plaintext) = (open(|_, _| {}), Fixture::open());
        let mut logged_in = secured.client().await;
        assert_eq!(log_in(&mut logged_in, "\0ada\0right").await, ErrorCode::None);
        for mut client in [logged_in, plaintext.client().await] {
            assert_eq!(log_in(&mut client, "\0bob\0right").await, ErrorCode::IllegalSaslState);
            client.send(Api::Echo, 1, b"").await;
            client.expect(&[1]).await;
        }
    });
}

#[test]
fn frames_before_the_login_have_their_own_size_limits() {
    block_on(async {
        let (fixture, _) = open(|_, _| {});
        for (frames, length) in [(vec![], 101u32), (vec![handshake("PLAIN", 1)], 201)] {
            let mut client = fixture.client().await;
            codes(&mut client, &frames).await;
            client.send_raw(&length.to_be_bytes()).await;
            assert_eq!(client.receive().await, None);
        }
        let reason = CloseReason::Frame(server::FrameError::Http);
        until("both are counted", || fixture.counters.closed(&reason) == 2).await;
    });
}

#[test]
fn a_client_that_does_not_log_in_or_shake_hands_in_time_is_closed() {
    block_on(async {
        for tls in [None, Some(stores())] {
            let (fixture, _) = open(|users, options| {
                (users.tls, users.limits.timeout, options.partial_frame_timeout) =
                    (tls, SHORT, SHORT);
            });
            assert_eq!(fixture.client().await.receive().await, None);
            until("it is counted", || fixture.counters.closed(&CloseReason::LoginTimeout) == 1)
                .await;
        }
    });
}

#[test]
fn a_failed_login_is_reported_only_after_the_delay() {
    block_on(async {
        let (fixture, _) = open(|users, _| users.limits.failure_delay = SHORT);
        let (mut client, began) = (fixture.client().await, Instant::now());
        assert_eq!(log_in(&mut client, "\0eve\0right").await, ErrorCode::SaslAuthenticationFailed);
        assert!(began.elapsed() >= SHORT, "a lower bound holds on any machine");
        assert_eq!(client.receive().await, None);
    });
}

#[test]
fn re_authentication_works_as_the_same_user_and_fails_as_another() {
    block_on(async {
        let (fixture, users) =
            open(|users, _| users.limits.sessions_max = vec![(Mechanism::Plain, LONG)]);
        let mut client = fixture.client().await;
        for id in [1, 2] {
            assert_eq!(log_in(&mut client, "\0ada\0right").await, ErrorCode::None);
            client.send(Api::Echo, id, b"").await;
            client.expect(&[id]).await;
        }
        assert_eq!(log_in(&mut client, "\0bob\0right").await, ErrorCode::SaslAuthenticationFailed);
        assert_eq!(client.receive().await, None);
        assert_eq!(users.log.take(), ["ada", "ada", "re-authentication of \"ada\" as \"bob\""]);
    });
}

#[test]
fn a_request_after_the_session_has_expired_closes_the_connection() {
    block_on(async {
        let (fixture, _) =
            open(|users, _| users.limits.sessions_max = vec![(Mechanism::Plain, SHORT)]);
        let mut client = fixture.client().await;
        assert_eq!(log_in(&mut client, "\0ada\0right").await, ErrorCode::None);
        let began = Instant::now();
        until("the session has expired", || began.elapsed() > SHORT).await;
        client.send(Api::Echo, 1, b"").await;
        assert_eq!(client.receive().await, None);
        until("it is counted", || fixture.counters.closed(&CloseReason::SessionExpired) == 1).await;
    });
}

#[test]
fn tls_carries_requests_of_any_size_and_survives_a_stalled_reader() {
    block_on(async {
        let (fixture, users) =
            open(|users, _| (users.tls, users.has_sasl) = (Some(stores()), false));
        let config = users.tls.as_ref().unwrap().client().unwrap();
        let mut client = fixture.client().await;
        client.start_tls(config).await;
        for size in [0, 1, 16_370, 16_384, 131_072, 3 << 20] {
            let body: Vec<u8> = (0..size).map(|at| (at % 251) as u8).collect();
            client
                .send_raw(&[request(Api::Overlap, 1, &body), request(Api::Echo, 2, b"x")].concat())
                .await;
            assert!(client.receive().await == Some((1, body.into())), "{size} bytes");
            client.expect(&[2]).await;
        }
        assert_eq!(users.log.take(), ["CN=both"]);

        let (fixture, users) = open(|users, options| {
            (users.tls, users.has_sasl) = (Some(stores()), false);
            options.partial_frame_timeout = Duration::from_secs(4);
        });
        let mut client = fixture.client().await;
        client.start_tls(users.tls.as_ref().unwrap().client().unwrap()).await;
        client.send(Api::Large, 3, &(32u32 << 20).to_be_bytes()).await;
        until("the write is restarted from copies", || {
            let cache = fixture.service.cache.borrow();
            !cache.is_empty() && cache.is_unique()
        })
        .await;
        assert!(client.receive().await == Some((3, vec![7; 32 << 20].into())));
    });
}

#[test]
fn a_move_keeps_the_tls_session_and_the_login_and_allows_re_authentication() {
    block_on(async {
        let (from, users) = open(|users, _| {
            users.tls = Some(stores());
            users.limits.sessions_max = vec![(Mechanism::Plain, LONG)];
        });
        let to = Fixture::secured(Options::default(), users.clone());
        from.service.moves_at.borrow_mut().insert(1);
        let mut client = from.client().await;
        client.start_tls(users.tls.as_ref().unwrap().client().unwrap()).await;
        assert_eq!(log_in(&mut client, "\0ada\0right").await, ErrorCode::None);
        let body = vec![7; 40_000];
        client.send_raw(&[request(Api::Echo, 1, b""), request(Api::Echo, 2, &body)].concat()).await;
        from.pass_to(&to).await;
        client.expect(&[1]).await;
        assert!(client.receive().await == Some((2, body.into())));
        assert_eq!(to.service.principal.take(), Some(Rc::new("ada".to_owned())));
        assert_eq!(log_in(&mut client, "\0ada\0right").await, ErrorCode::None);
        assert_eq!(log_in(&mut client, "\0bob\0right").await, ErrorCode::SaslAuthenticationFailed);
    });
}

#[test]
fn a_session_expires_after_a_move_too() {
    block_on(async {
        let lifetime = 10 * SHORT;
        let (from, users) =
            open(|users, _| users.limits.sessions_max = vec![(Mechanism::Plain, lifetime)]);
        let to = Fixture::secured(Options::default(), users);
        from.service.moves_at.borrow_mut().insert(1);
        let mut client = from.client().await;
        // Received together with the login, so that it is within the session on any machine.
        let echo = request(Api::Echo, 1, b"").into();
        client
            .send_raw(&[handshake("PLAIN", 1), authenticate("\0ada\0right"), echo].concat())
            .await;
        from.pass_to(&to).await;
        let moved = Instant::now();
        client.expect(&[0, 0, 1]).await;
        until("the session has expired", || moved.elapsed() > lifetime).await;
        client.send(Api::Echo, 2, b"").await;
        assert_eq!(client.receive().await, None);
        assert_eq!(to.counters.closed(&CloseReason::SessionExpired), 1);
    });
}

#[test]
fn stalled_logins_share_a_limit_and_make_room_for_one_that_completes() {
    const LIMIT: usize = 256 << 10;
    const STALLED: u64 = 20;
    // 40,000 bytes of a frame, and two full records of a TLS ClientHello of 60,000 bytes.
    let partial_frame = [&60_000u32.to_be_bytes()[..], &[0, 18], &[0; 40_000]].concat();
    let record = [0x16, 3, 1, 0x40, 0];
    let partial_hello =
        [&record[..], &[1, 0, 0xea, 0x60], &[0; 16_380], &record, &[0; 16_384]].concat();
    block_on(async {
        for (tls, stall) in [(None, partial_frame), (Some(stores()), partial_hello)] {
            let (fixture, users) = open(|users, options| {
                (users.tls, users.limits.frame_bytes_max) = (tls, 64 << 10);
                options.login_bytes_max = LIMIT;
            });
            let mut stalled = Vec::new();
            for _ in 0..STALLED {
                let client = fixture.client().await;
                client.send_raw(&stall).await;
                stalled.push(client);
            }
            let closed = || fixture.counters.closed(&CloseReason::LoginMemory);
            until("most are closed", || closed() >= STALLED - 6).await;
            assert!(fixture.counters.login_bytes.get() <= LIMIT as u64);
            let mut client = fixture.client().await;
            if let Some(tls) = &users.tls {
                client.start_tls(tls.client().unwrap()).await;
            }
            assert_eq!(log_in(&mut client, "\0ada\0right").await, ErrorCode::None);
            drop(stalled);
            until("nothing is charged", || fixture.counters.login_bytes.get() == 0).await;
        }
    });
}

#[test]
fn ordinary_logins_do_not_close_each_other_however_many_are_in_progress() {
    block_on(async {
        let (fixture, users) = open(|users, options| {
            (users.tls, options.login_bytes_max) = (Some(stores()), 16 << 10);
        });
        let mut clients = Vec::new();
        for _ in 0..10 {
            let mut client = fixture.client().await;
            client.start_tls(users.tls.as_ref().unwrap().client().unwrap()).await;
            clients.push(client);
        }
        for client in &mut clients {
            assert_eq!(log_in(client, "\0ada\0right").await, ErrorCode::None);
        }
    });
}
