//! The exchange that opens a connection, against responses from the broker's own encoders.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use millrace_client::setup::{Profile, Setup, SetupError};
use protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, SaslAuthenticateRequest, SaslAuthenticateResponse,
    SaslHandshakeRequest, SaslHandshakeResponse,
};
use protocol::wire::Reader;
use protocol::{ApiKey, ApiRequest, ApiResponse, ErrorCode, RequestHeader, StrBytes};
use sasl::client::{Credentials, ServerError};
use sasl::scram::{self, Account, Credential, Hash};
use sasl::{Exchange, Login, Step};

const STRICT: Profile = Profile {
    software_name: "test",
    first_version: 3,
    falls_back: false,
    authenticate_version_max: 2,
};
const LENIENT: Profile = Profile { falls_back: true, ..STRICT };
const CLASSIC: Profile = Profile { first_version: 0, authenticate_version_max: 1, ..STRICT };

fn scram() -> Option<Credentials> {
    let (user, password) = ("ada".to_owned(), "right".to_owned());
    Some(Credentials::Scram { hash: Hash::Sha256, user, password, is_token: false })
}

/// The current request as a broker decodes it, with its version.
fn request<T: ApiRequest>(setup: &Setup) -> (T, i16) {
    let request = setup.request().unwrap();
    let (api_key, api_version) = (request.api as i16, request.version);
    assert_eq!(api_key, T::API as i16);
    let header = RequestHeader { api_key, api_version, correlation_id: 1, client_id: None };
    let mut frame = request.frame(&header);
    let length = frame.split_to(4);
    assert_eq!(length[..], (frame.len() as u32).to_be_bytes());
    assert_eq!(RequestHeader::parse(&mut frame).unwrap().api_version, api_version);
    (protocol::decode_request(frame, api_version).unwrap(), api_version)
}

fn encoded(response: &impl ApiResponse, version: i16) -> Bytes {
    let mut body = BytesMut::new();
    response.encode_body(&mut body, version).unwrap();
    body.freeze()
}

fn respond(setup: &mut Setup, response: &impl ApiResponse) -> Result<(), SetupError> {
    let body = encoded(response, setup.request().unwrap().version);
    setup.advance(&mut Reader::new(&body))
}

/// The versions of a broker that serves `api` only up to `version_max`.
fn versions(api: ApiKey, version_max: i16) -> ApiVersionsResponse {
    let mut response = protocol::api_versions::response(0, &[], -1);
    let limited = response.api_keys.iter_mut().find(|it| it.api_key == api as i16);
    limited.unwrap().max_version = version_max;
    response
}

fn at_mechanism(profile: &'static Profile, version_max: i16, is_on_socket: bool) -> Setup {
    let mut setup = Setup::new(profile, scram(), is_on_socket);
    respond(&mut setup, &versions(ApiKey::SaslAuthenticate, version_max)).unwrap();
    setup
}

fn at_login() -> Setup {
    let mut setup = at_mechanism(&STRICT, 2, false);
    respond(&mut setup, &SaslHandshakeResponse::default()).unwrap();
    setup
}

/// Runs SCRAM from SaslHandshake on, and returns the version of SaslAuthenticate.
fn log_in(setup: &mut Setup, lifetime_ms: i64) -> i16 {
    let (handshake, version) = request::<SaslHandshakeRequest>(setup);
    assert_eq!((handshake.mechanism.as_str(), version), ("SCRAM-SHA-256", 1));
    respond(setup, &SaslHandshakeResponse::default()).unwrap();
    let account = |name: &str, _: bool| {
        let credential = Credential::from_password(Hash::Sha256, "right");
        Some(Account { credential, login: Login::of_user(name) })
    };
    let mut server = scram::Server::new(Hash::Sha256, Box::new(account));
    loop {
        let (sent, version) = request::<SaslAuthenticateRequest>(setup);
        let (message, is_last) = match server.step(&sent.auth_bytes, 0).unwrap() {
            Step::Challenge(message) => (message, false),
            Step::Done { message, .. } => (message.unwrap(), true),
        };
        let response = SaslAuthenticateResponse::default()
            .with_auth_bytes(message.into())
            .with_session_lifetime_ms(if is_last && version > 0 { lifetime_ms } else { 0 });
        respond(setup, &response).unwrap();
        assert_eq!(setup.is_done(), is_last);
        if is_last {
            return version;
        }
    }
}

#[test]
fn a_login_uses_the_highest_version_that_the_broker_and_the_profile_allow() {
    for (profile, served, used) in
        [(&STRICT, 0, 0), (&STRICT, 1, 1), (&STRICT, 9, 2), (&CLASSIC, 2, 1)]
    {
        let mut setup = at_mechanism(profile, served, false);
        assert_eq!(log_in(&mut setup, 10_000), used);
        assert_eq!(setup.renew_after(), (used > 0).then_some(Duration::from_secs(8)));
        assert!(setup.request().is_none());
    }
}

#[test]
fn a_renewal_only_logs_in_and_any_lifetime_gives_a_deadline_in_range() {
    let known = at_mechanism(&STRICT, 1, false).versions().clone();
    let days = |days: u64| Some(Duration::from_secs(days * 86_400));
    for (lifetime_ms, renew_after) in [(i64::MAX, days(24)), (0, None), (-1, None)] {
        let mut setup = Setup::renewal(&STRICT, scram(), known.clone());
        assert_eq!((log_in(&mut setup, lifetime_ms), setup.renew_after()), (1, renew_after));
    }
}

#[test]
fn version_0_follows_a_rejected_request_once_and_only_if_the_profile_says_so() {
    let code = ErrorCode::UnsupportedVersion.code();
    let rejection = encoded(&ApiVersionsResponse::default().with_error_code(code), 0);
    let reject = |setup: &mut Setup| {
        setup.advance(&mut Reader::new(&rejection)).map_err(|error| error.to_string())
    };
    let failure = Err("ApiVersions failed with UNSUPPORTED_VERSION".to_owned());
    assert_eq!(reject(&mut Setup::new(&STRICT, None, false)), failure);

    let mut setup = Setup::new(&LENIENT, None, false);
    let (first, version) = request::<ApiVersionsRequest>(&setup);
    assert_eq!((first.client_software_name.as_str(), version), ("test", 3));
    assert_eq!(reject(&mut setup), Ok(()));
    assert_eq!(request::<ApiVersionsRequest>(&setup).1, 0);
    respond(&mut setup, &versions(ApiKey::Fetch, 10)).unwrap();
    assert!(setup.is_done());
    let highest = |known| setup.versions().highest(ApiKey::Fetch, known);
    assert_eq!([4..=12, 4..=7, 13..=16].map(highest), [Some(10), Some(7), None]);

    let mut setup = Setup::new(&LENIENT, None, false);
    assert_eq!([reject(&mut setup), reject(&mut setup)], [Ok(()), failure]);
}

#[test]
fn each_way_in_which_a_login_fails_has_its_error() {
    let mut setup = Setup::new(&STRICT, scram(), false);
    let outcome = respond(&mut setup, &versions(ApiKey::SaslHandshake, 0));
    assert_eq!(outcome, Err(SetupError::Unsupported(ApiKey::SaslHandshake)));

    let handshake = |code: ErrorCode| SaslHandshakeResponse::default().with_error_code(code.code());
    let no_sasl = handshake(ErrorCode::IllegalSaslState);
    let outcome = respond(&mut at_mechanism(&STRICT, 2, false), &no_sasl);
    assert!(matches!(outcome, Err(SetupError::NoSasl { .. })), "{outcome:?}");
    let mut on_socket = at_mechanism(&STRICT, 2, true);
    assert!(respond(&mut on_socket, &no_sasl).is_ok() && on_socket.is_done());

    let others = handshake(ErrorCode::UnsupportedSaslMechanism)
        .with_mechanisms(vec![StrBytes::from_static_str("PLAIN"); 1000]);
    match respond(&mut at_mechanism(&STRICT, 2, true), &others) {
        Err(SetupError::Mechanism { offered, .. }) => assert_eq!(offered, ["PLAIN"; 16]),
        other => panic!("{other:?}"),
    }

    let rejection = SaslAuthenticateResponse::default()
        .with_error_code(ErrorCode::SaslAuthenticationFailed.code());
    for (message, text) in [(Some("expired"), "expired"), (None, "SASL_AUTHENTICATION_FAILED")] {
        let message = message.map(StrBytes::from_static_str);
        let outcome = respond(&mut at_login(), &rejection.clone().with_error_message(message));
        assert_eq!(outcome.unwrap_err().to_string(), text);
    }

    let outcome = respond(&mut at_login(), &SaslAuthenticateResponse::default());
    assert_eq!(outcome, Err(SetupError::Server(ServerError::Challenge)));
}

#[test]
fn a_truncated_response_or_a_count_beyond_its_end_is_malformed() {
    let assert_malformed = |mut setup: Setup, body: &[u8]| {
        let outcome = setup.advance(&mut Reader::new(body));
        assert!(matches!(outcome, Err(SetupError::Malformed(_))), "{body:?}: {outcome:?}");
    };
    for profile in [&STRICT, &CLASSIC] {
        let body = encoded(&versions(ApiKey::Fetch, 10), profile.first_version);
        (0..body.len())
            .for_each(|end| assert_malformed(Setup::new(profile, None, false), &body[..end]));
    }
    assert_malformed(Setup::new(&CLASSIC, None, false), b"\0\0\x7f\xff\xff\xff");
    assert_malformed(at_mechanism(&STRICT, 2, false), b"\0\x21\x7f\xff\xff\xff");
    assert_malformed(at_login(), b"\0\0\0\xff\xff\xff\xff\x07");
}
