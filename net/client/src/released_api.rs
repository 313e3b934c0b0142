//! Code as a user of the first release may have written it. A new variant or field breaks its build.

use crate::{ClientError, ErrorCode, Group, GroupDescription};

fn concerns_the_connection(error: &ClientError) -> bool {
    use ClientError::*;
    match error {
        Address { .. } | Connect { .. } | Broken { .. } | Silent { .. } | Closed { .. } => true,
        NoBroker { .. } | AnswerSize { .. } | AnswerOrder { .. } | NotServed { .. } => true,
        Refused { .. } | UnknownCode { .. } | NoTopic { .. } | NoPartition { .. } => false,
        NoGroup { .. } | NoLeader { .. } | Records { .. } => false,
        Build(_) | Decode(_) | Encode(_) => false,
    }
}

#[test]
fn a_tls_failure_is_a_permanent_failure_to_connect() {
    let error = crate::advertised::tls_failure("a:1".into(), std::io::Error::other("expired"));
    assert!(concerns_the_connection(&error) && !error.is_transient());
    assert!(error.to_string().contains("(TLS failed: expired); check the certificates"), "{error}");
}

#[test]
fn groups_have_the_released_fields() {
    let [id, state, protocol_type, protocol] = ["g", "Empty", "consumer", ""].map(str::to_owned);
    let (members, offsets) = (Vec::new(), Vec::new());
    let it = GroupDescription { id, state, protocol_type, protocol, members, offsets };
    assert_eq!(Group { id: it.id, protocol_type: it.protocol_type, state: it.state }.id, "g");
}

/// `ALL` lists every variant, so this stands for a `match` without a wildcard.
#[test]
fn error_codes_have_the_released_variants() {
    assert!(ErrorCode::ALL.iter().map(|it| it.code()).eq(-1..=133));
}
